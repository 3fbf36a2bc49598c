"""Replaces DuckDB's SHOW statements with catalog queries, because DuckDB knows only the recently read tables."""

from __future__ import annotations

from dsdbd.sql.catalog.names import PUBLIC, string_literal
from dsdbd.sql.catalog.tokens import tokens_of

_TABLES = "SELECT DISTINCT tablename AS name FROM pg_catalog.pg_tables WHERE schemaname = {} ORDER BY name"
_ALL_TABLES = """
    SELECT table_catalog AS "database", table_schema AS "schema", table_name AS "name",
        list(column_name ORDER BY ordinal_position) AS column_names,
        list(
            CASE data_type WHEN 'text' THEN 'VARCHAR' WHEN 'double precision' THEN 'DOUBLE' ELSE upper(data_type) END
            ORDER BY ordinal_position
        ) AS column_types,
        false AS "temporary"
    FROM information_schema.columns WHERE table_schema NOT IN ('information_schema', 'pg_catalog', 'system')
    GROUP BY 1, 2, 3 ORDER BY 1, 2, 3
"""
_MAX_TOKENS = 7


def rewrite_show(text: str, database: str, public_policy: str) -> str:
    """Replace each SHOW of databases, schemas or tables, which can be the whole statement or a subquery."""
    if "show" not in text.lower():
        return text
    tokens = list(tokens_of(text))
    parts = [token.space + token.text for token in tokens]
    for at, token in enumerate(tokens):
        if token.text.lower() == "show" and (at == 0 or tokens[at - 1].text == "("):
            words = []
            for one in tokens[at + 1 : at + _MAX_TOKENS]:
                if one.text in ("", ";", ")"):
                    break
                words.append(one.name or one.text)
            if words and not tokens[at + 1].text.startswith('"') and (query := _query(words, database, public_policy)):
                parts[at : at + len(words) + 1] = [query] + [""] * len(words)
    return "".join(parts)


def _query(words: list[str], database: str, public_policy: str) -> str:
    match words:
        case ["databases"]:
            return "SELECT datname AS name FROM pg_catalog.pg_database ORDER BY name"
        case ["schemas"]:
            return "SELECT nspname AS name FROM pg_catalog.pg_namespace ORDER BY name"
        case ["all", "tables"] | ["all"]:
            return _ALL_TABLES
        case ["tables", *rest] if rest in ([], ["from", database]):
            return _TABLES.format("ANY(current_schemas(false))")
        case ["tables", "from", *qualifier, schema] if qualifier in ([], [database, "."]):
            name = string_literal(PUBLIC if schema == public_policy else schema)
            error = string_literal(f'the current database has no schema "{schema}"; SHOW SCHEMAS lists the schemas')
            exists = (
                f"SELECT coalesce(max(nspname), error({error})) FROM pg_catalog.pg_namespace WHERE nspname = {name}"  # noqa: S608
            )
            return _TABLES.format(f"({exists})")
    return ""
