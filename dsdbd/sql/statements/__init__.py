"""Analyses and rewrites statements based on DuckDB's syntax tree: tokens, names and parameters.

This package performs no I/O.
"""
