"""The ``postgresql`` dialect: translates PostgreSQL 15 statements into DuckDB statements with the same result.

PostgreSQL's own parser reads the statement (``parser``). ``queries`` and ``expressions`` resolve every name and type by
PostgreSQL's rules and write the DuckDB text. Operators, functions and casts come from tables of signatures, which are
the allow-list: anything else is rejected. ``runtime`` has the settings and functions that the translated text needs.
``translation.translate`` is the entry point. All modules are pure.

To add a function, define its signature and add statements to ``tests/live/sql/postgresql/statements/``.
"""
