"""The columnar data structures for grouped rows that functions, execution and output share.

A GROUP BY with a million groups is represented by a few arrays (``groups``); measurement names and tags only become
strings when the result is written. ``table`` holds the rows of a partial result, and ``series_rows`` holds the rows of
a final result. ``column_ops``, ``sorting`` and ``long_strings`` operate on columns and integer keys.
"""
