"""PostgreSQL's input syntax for dates, times and intervals, which DuckDB only partly supports."""
