"""Scan: reads the rows of a query from several blocks, each series and time once.

``run_selection`` chooses runs (all rows of one series in a block) before any row is read, ``block_reader`` cuts them by
time and reads them. Rows of a series that only one block has at those times are given as they are stored; ``scan``
merges only the others row by row. ``live_content`` finds the series and fields that deletes have left.
"""
