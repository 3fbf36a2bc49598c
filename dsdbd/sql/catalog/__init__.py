"""What clients ask of PostgreSQL's catalogs, answered by DuckDB.

psql, drivers and BI tools list databases, tables, columns and types with statements over ``pg_catalog`` and
``information_schema``. DuckDB reads most of their grammar, has a part of these relations, and cannot be given more::

    if is_catalog_statement(text):
        view = session_view(session, policies, default_policy)
        translation = translate(text, database, user, view)
        for name, table in relations(translation.relations, database, databases, tables, users, view).items():
            connection.register(name, table)  # until the statement has run
        text = translation.text

``relations.txt`` has all relations of PostgreSQL 15 with their columns. ``contents`` and ``fixed`` fill those that DSDB
can say something about; the others are empty. ``functions`` has an expression for each function DuckDB does not have.
"""

from dsdbd.sql.catalog.contents import TableInfo
from dsdbd.sql.catalog.relations import relations
from dsdbd.sql.catalog.translation import Translation, is_catalog_statement, translate
from dsdbd.sql.catalog.view import SessionView, session_view

__all__ = ["SessionView", "TableInfo", "Translation", "is_catalog_statement", "relations", "session_view", "translate"]
