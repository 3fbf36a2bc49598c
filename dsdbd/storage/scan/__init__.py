"""Scans that read a query's rows from several blocks and return one row per series and timestamp.

``run_selection`` selects runs (all rows of one series in a block) before any row is read, and ``block_reader`` trims
them to the time range and reads them. Runs that do not overlap another block are returned as stored; ``scan`` merges
only overlapping runs row by row. ``live_content`` finds the series and fields that remain after deletes.
"""
