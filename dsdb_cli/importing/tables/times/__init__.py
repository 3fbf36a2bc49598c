"""Detects and converts the timestamps in a table.

``column_finder`` selects the timestamp columns, ``strings`` and ``epochs`` convert their cells, ``patterns`` defines
the recognized formats, and ``zones`` converts local times to UTC.
"""
