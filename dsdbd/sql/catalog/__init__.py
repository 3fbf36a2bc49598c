"""Emulates PostgreSQL's system catalogs on top of DuckDB.

psql, drivers and BI tools list databases, tables, columns and types by querying ``pg_catalog`` and
``information_schema``. DuckDB parses most of these queries, but it has only some of the relations and cannot be
extended with more, so the queries are translated::

    if is_catalog_statement(text):
        view = session_view(session, policies, default_policy)
        translation = translate(text, database, user, view)
        for name, table in relations(translation.relations, database, databases, tables, users, view).items():
            connection.register(name, table)  # until the statement has run
        text = translation.text

``relations.txt`` lists all relations of PostgreSQL 15 with their columns. ``contents`` and ``fixed`` populate the
relations that apply to DSDB; the remaining relations are empty. ``functions`` defines an expression for each function
that DuckDB lacks.
"""

from dsdbd.sql.catalog.contents import TableInfo
from dsdbd.sql.catalog.relations import relations
from dsdbd.sql.catalog.translation import is_catalog_statement, translate
from dsdbd.sql.catalog.view import SessionView, session_view

__all__ = ["SessionView", "TableInfo", "is_catalog_statement", "relations", "session_view", "translate"]
