"""Finds and converts the times of a table.

``column_finder`` selects the columns that contain the time, ``strings`` and ``epochs`` convert their cells,
``patterns`` has the recognized formats, and ``zones`` converts local times to UTC.
"""
