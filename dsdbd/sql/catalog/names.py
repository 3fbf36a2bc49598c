"""Identifier quoting, and the names and OIDs under which PostgreSQL clients see tables."""

from __future__ import annotations

import hashlib
import re
from collections.abc import Iterable

from dsdbd.sql.statements import statement

PUBLIC, PG_CATALOG, INFORMATION_SCHEMA = "public", "pg_catalog", "information_schema"
OWNER = "dsdb"
"""The role that owns all databases, schemas and tables. No client logs in as this role."""
OWNER_OID = 10
FIRST_OID = 16_384
"""The lowest OID for DSDB's objects. Lower OIDs are reserved for PostgreSQL's built-in objects."""
_OID_COUNT = 2**31 - FIRST_OID

_PLAIN = re.compile(r"[a-z_][a-z0-9_$]*")
_KEYWORDS = (
    "all analyse analyze and any array as asc asymmetric authorization between bigint binary bit boolean both case "
    "cast char character check coalesce collate collation column concurrently constraint create cross current_catalog "
    "current_date current_role current_schema current_time current_timestamp current_user dec decimal default "
    "deferrable desc distinct do else end except exists extract false fetch float for foreign freeze from full grant "
    "greatest group grouping having ilike in initially inner inout int integer intersect interval into is isnull join "
    "lateral leading least left like limit localtime localtimestamp national natural nchar none normalize not notnull "
    "null nullif numeric offset on only or order out outer overlaps overlay placing position precision primary real "
    "references returning right row select session_user setof similar smallint some substring symmetric table "
    "tablesample then time timestamp to trailing treat trim true union unique user using values varchar variadic "
    "verbose when where window with xmlattributes xmlconcat xmlelement xmlexists xmlforest xmlnamespaces xmlparse "
    "xmlpi xmlroot xmlserialize xmltable"
)
KEYWORDS = frozenset(_KEYWORDS.split())
"""The keywords that PostgreSQL quotes when they are used as identifiers."""


def quoted(name: str) -> str:
    """Return ``name`` as a SQL identifier, in double quotes if necessary."""
    return name if _PLAIN.fullmatch(name) and name not in KEYWORDS else statement.quoted(name)


def string_literal(text: str) -> str:
    """Return a string as an SQL literal."""
    return "'" + text.replace("'", "''") + "'"


def display_name(schema: str, name: str, *, is_visible: bool) -> str:
    """Return a table name as PostgreSQL displays it, omitting the schema if it is on the search path."""
    return quoted(name) if is_visible else f"{quoted(schema)}.{quoted(name)}"


def written_names(schema: str, name: str, *, is_visible: bool) -> set[str]:
    """Return every way to write a table's name: quoted or unquoted, and without its schema if on the search path."""
    names, schemas = {quoted(name), statement.quoted(name)}, {quoted(schema), statement.quoted(schema)}
    found = {f"{parent}.{child}" for parent in schemas for child in names}
    return found | names if is_visible else found


def object_oids(keys: Iterable[tuple[str, str, str]]) -> dict[tuple[str, str, str], int]:
    """Return an OID for each (database, schema, name) key. The OIDs are the same on every node.

    An OID is a hash of its key, and is adjusted only after a collision. OIDs must not change between versions, because
    clients can look them up on one node and use them on another.
    """
    found: dict[tuple[str, str, str], int] = {}
    taken: set[int] = set()
    for key in sorted(set(keys)):
        digest = hashlib.blake2b("\0".join(key).encode(), digest_size=8).digest()
        number = int.from_bytes(digest, "big") % _OID_COUNT & ~1 | (key[1] != PUBLIC)
        while number in taken:
            number = (number + 2) % _OID_COUNT
        taken.add(number)
        found[key] = FIRST_OID + number
    return found
