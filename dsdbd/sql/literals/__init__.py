"""PostgreSQL's input syntax for dates, times and intervals, of which DuckDB accepts only a part."""
