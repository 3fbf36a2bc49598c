"""Reads CSV files.

``layout`` finds the delimiter and the header, ``reader`` splits the file into blocks of string columns, ``plan``
determines the role and the type of each column from all of its cells, and ``source`` converts the blocks into rows.
"""
