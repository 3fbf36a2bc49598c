"""Catalog queries as PostgreSQL clients send them, and a harness that runs them on DuckDB.

``questions/*.txt`` contains the statements, each below a ``#`` line that describes its purpose. The notation is:

- ``$1 = …`` sets a parameter, and ``OID(schema.table)`` is a table's OID.
- ``columns: …`` lists the columns to compare; the default is all columns.
- ``-> …`` is a row as PostgreSQL returns it; ``python -m tests.sql.catalog.record`` regenerates these rows.
- ``differs: …`` explains why DSDB intentionally returns a different result.
"""

from __future__ import annotations

import re
from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager
from pathlib import Path
from typing import TypeAlias

import duckdb
import msgspec
import pyarrow as pa

from dsdbd.sql.catalog import TableInfo, is_catalog_statement, relations, translate

TIME, TAG, FLOAT = pa.timestamp("us", "UTC"), pa.dictionary(pa.int32(), pa.string()), pa.float64()
TABLES = (
    TableInfo("public", "cpu", (("time", TIME), ("host", TAG), ("n", pa.int64()), ("ok", pa.bool_()), ("v", FLOAT))),
    TableInfo("public", 'Odd "name".x é', (("time", TIME), ("Tag one", TAG), ("v", FLOAT))),
    TableInfo("one_week", "cpu", (("time", TIME), ("note", pa.string()))),
)
DATABASE, USER = "telegraf", "dsdb"


class Question(msgspec.Struct):
    """A statement with its parameters. ``columns`` lists the columns to compare, or is empty for all columns."""

    title: str
    text: str
    parameters: list[str]
    columns: list[str]
    answer: list[str]
    difference: str = ""


def read_questions(path: Path) -> list[Question]:
    found = []
    for block in re.split(r"^# ", path.read_text(), flags=re.MULTILINE)[1:]:
        question = Question("", "", [], [], [])
        question.title, *lines = block.rstrip("\n").split("\n")
        for line in lines:
            if line.startswith("-> "):
                question.answer.append(line[3:])
            elif found_value := re.match(r"\$\d+ = (.*)", line):
                question.parameters.append(found_value[1])
            elif line.startswith("columns: "):
                question.columns = line[9:].split(", ")
            elif line.startswith("differs: "):
                question.difference = line[9:]
            else:
                question.text += line + "\n"
        found.append(question)
    return found


def row_text(values: Sequence[object], oids: dict[str, str]) -> str:
    """Format a row as it appears after ``->``."""
    texts = [str(value) for value in values]
    return " | ".join(oids.get(text, text).replace("\n", "\\n") for text in texts)


def postgres_text(value: object) -> str:
    """Format a value in PostgreSQL's text format."""
    match value:
        case None:
            return "NULL"
        case bytes():
            return value.decode()
        case bool():
            return "t" if value else "f"
        case float():
            return f"{value:g}"
        case list():
            return "{" + ",".join(map(postgres_text, value)) + "}"
    return str(value)


Rows: TypeAlias = tuple[list[str], list[Sequence[object]]]
"""The names of the columns, and the values of each row."""


class Asker:
    """Runs catalog queries through ``ask``, which takes a statement and its parameters."""

    def __init__(self, ask: Callable[[str, Sequence[object]], Rows]) -> None:
        self.ask = ask
        _, rows = ask(
            "SELECT n.nspname, c.relname, c.oid FROM pg_class c JOIN pg_namespace n ON n.oid = relnamespace", ()
        )
        self._oids = {f"OID({schema}.{name})": str(oid) for schema, name, oid in rows}

    def answer(self, question: Question) -> list[str]:
        """Run a query and return its rows in the format of the recorded PostgreSQL rows."""
        text, *parameters = [
            re.sub(r"OID\([^)]+\)", lambda name: self._oids[name[0]], one)
            for one in (question.text, *question.parameters)
        ]
        names, rows = self.ask(text, [one[1:-1].split(",") if one.startswith("{") else one for one in parameters])
        places = [names.index(name) for name in question.columns] or range(len(names))
        oids = {oid: name for name, oid in self._oids.items() if int(oid) > 16_384}
        return [row_text([postgres_text(row[place]) for place in places], oids) for row in rows]


@contextmanager
def duckdb_alone() -> Iterator[Asker]:
    """Yield an ``Asker`` for a DuckDB instance with the database ``telegraf`` and TABLES, set up as in the engine."""
    with duckdb.connect(":memory:", config={"autoload_known_extensions": "false"}) as connection:
        connection.execute("ATTACH ':memory:' AS telegraf")
        connection.execute("CREATE SCHEMA telegraf.public")
        connection.execute("SET schema = 'telegraf.public'")

        def ask(text: str, parameters: Sequence[object]) -> Rows:
            assert is_catalog_statement(text), text
            translation = translate(text, DATABASE, USER)
            found = relations(translation.relations, DATABASE, [DATABASE], TABLES, [])
            for name, table in found.items():
                connection.register(name, table)
            try:
                cursor = connection.execute(translation.text, list(parameters) or None)
                return [column[0] for column in cursor.description], cursor.fetchall()
            finally:
                for name in found:
                    connection.unregister(name)

        yield Asker(ask)
