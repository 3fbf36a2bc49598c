"""Exposes measurements as DuckDB tables, and translates the filters that DuckDB pushes down to them."""
