"""Reads Parquet files that other programs have written."""
