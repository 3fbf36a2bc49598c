"""PostgreSQL's formatting functions: ``to_char``, ``to_timestamp`` and ``to_date``.

They return PostgreSQL's result in the C locale, or an error for a pattern that is not implemented. ``templates`` splits
a format into patterns, the other modules apply them, and ``macros`` adds the functions to DuckDB.
"""
