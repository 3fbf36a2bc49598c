"""Parses a query string into queries for the SQL engine and other PostgreSQL commands. This package performs no I/O.

``tokens`` tokenizes the string and skips comments, ``parser`` classifies each statement by its first keywords, and
``commands`` defines the parsed commands.
"""

from dsdbd.pgsql.statements.parser import parse

__all__ = ["parse"]
