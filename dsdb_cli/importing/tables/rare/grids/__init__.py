"""Unpivots grids: tables in which the time, or a part of it, runs across the columns.

``periods`` reads one heading, ``header`` reads the header of one table, and ``scan`` finds the tables of a file.
``reader`` gives each cell its own row, and ``table`` passes these rows to the usual detection of types and times.
"""
