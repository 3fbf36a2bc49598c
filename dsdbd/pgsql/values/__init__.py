"""Converts Arrow columns to PostgreSQL result rows, and PostgreSQL parameters to Python values.

``types`` looks up types, ``text`` and ``binary`` encode columns in PostgreSQL's two formats, ``rows`` assembles the
columns into messages, and ``parameters`` decodes the values that clients bind to placeholders such as ``$1``.

This package performs no I/O.
"""
