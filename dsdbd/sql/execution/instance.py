"""Instance: one DuckDB database in memory, without files, network and settings that a statement could change."""

from __future__ import annotations

import functools
import itertools
import re
import warnings
from collections.abc import Iterator, Mapping, Sequence
from typing import Any

import duckdb
import msgspec

from dsdbd.query import PartialResult
from dsdbd.query.logical_plan import SelectPlan
from dsdbd.sql.answer import SqlError
from dsdbd.sql.catalog.functions import DEFINITIONS
from dsdbd.sql.execution.duckdb_errors import sql_error
from dsdbd.sql.functions import Functions, add_functions
from dsdbd.sql.statements.statement import Statement, read_statement
from dsdbd.sql.tables.dataset import Measurement
from dsdbd.sql.tables.table import RowSource

warnings.filterwarnings("ignore", "Arrow output on a DB-API result makes an extra copy")
_KNOWN_STATEMENTS = 256
_MOST_VIEWS = 256
_PARTS = "parts"
_EXPLAIN = re.compile(r"^(?:\s|--[^\n]*\n|/\*.*?\*/)*EXPLAIN(?:\s+ANALYZE)?\b", re.IGNORECASE | re.DOTALL)
_RESERVED = frozenset(("memory", "system", "temp"))
"""Names of DuckDB's own catalogs."""
_READING = frozenset((duckdb.StatementType.SELECT, duckdb.StatementType.EXPLAIN))


class InstanceLimits(msgspec.Struct, frozen=True):
    """What one instance may use; ``temp_dir`` is empty where it may not write to the disk."""

    memory_bytes: int
    threads: int
    temp_dir: str
    temp_bytes: int


class View(msgspec.Struct, frozen=True):
    """How users see a table. ``columns``: their names by those of the table. ``key``: equal for equal tables."""

    columns: Mapping[str, str]
    key: object


class Instance:
    """Runs one statement at a time. Every method blocks, for a worker thread."""

    def __init__(self, limits: InstanceLimits, time_zone: str, functions: Functions) -> None:
        self.time_zone = time_zone
        self.functions = functions
        self.source: RowSource | None = None
        self._user: str | None = None
        self._numbers = itertools.count()
        settings: dict[str, str | bool | int | float | list[str]] = {
            "threads": str(limits.threads),
            "memory_limit": f"{limits.memory_bytes}B",
            "temp_directory": limits.temp_dir,
            "autoinstall_known_extensions": "false",
            "autoload_known_extensions": "false",
            "python_enable_replacements": "false",
            "preserve_insertion_order": "false",
        }
        # DuckDB takes each table for a tiny one, because it cannot ask how many rows there are, and would compare every
        # row with every other one.
        settings |= {f"{join}_join_threshold": "0" for join in ("asof_loop", "nested_loop", "merge")}
        self._connection = duckdb.connect(":memory:", config=settings)
        # DuckDB shows this setting, too, when it begins with it, and does not keep to it.
        self._connection.execute(f"SET max_temp_directory_size = '{limits.temp_bytes}B'")
        with sql_error(""):
            self._connection.execute("SET TimeZone = " + _text(time_zone))
        for definition in DEFINITIONS:
            self._connection.execute(f"CREATE TEMP {definition}")
        add_functions(self._connection, functions.found)
        self._connection.execute("SET enable_external_access = false")
        self._connection.execute("SET lock_configuration = true")
        self._parser = self._connection.cursor()
        self._schemas: set[tuple[str, str]] = set()
        self._views: dict[tuple[str, str, str], tuple[str, object]] = {}
        self._path = ""
        self._read = functools.lru_cache(_KNOWN_STATEMENTS)(self._read_statement)

    def read(self, text: str) -> Statement:
        """What a statement names. Raises SqlError for one that does more than read."""
        return self._read(text)

    def _read_statement(self, text: str) -> Statement:
        tree = self._tree(text)
        if tree.get("error"):
            tree = self._tree(self._explained(text))
        if tree.get("error"):
            raise SqlError(tree["error_message"], tree["error_type"].capitalize())
        if len(tree["statements"]) != 1:
            is_empty = not tree["statements"]
            raise SqlError("there is no statement" if is_empty else "one statement at a time can be run", "Parser")
        return read_statement(tree)

    def _tree(self, text: str) -> dict[str, Any]:
        found = self._parser.execute("SELECT json_serialize_sql(?)", [text]).fetchone()
        tree: dict[str, Any] = msgspec.json.decode(found[0]) if found else {}
        return tree

    def _explained(self, text: str) -> str:
        """The question behind EXPLAIN, for the parser gives a tree of questions only. Raises SqlError for all else.

        Spaces keep the places of what follows.
        """
        with sql_error(text):
            statements = self._parser.extract_statements(text)
        for statement in statements:
            if statement.type is duckdb.StatementType.MULTI:
                raise SqlError("PIVOT has to name the values of its column, as in ON host IN ('a', 'b')", "Permission")
            if statement.type not in _READING:
                name = statement.type.name
                raise SqlError(f"{name} is refused: SQL only reads; write points through the API", "Permission")
        return _EXPLAIN.sub(lambda found: " " * len(found[0].encode()), text, count=1)

    def use(self, database: str, schema: str) -> None:
        """Let names without a database mean this one; empty for none."""
        path = f"{quoted(self.catalog(database))}.{quoted(schema)}" if database else "memory.main"
        if path != self._path:
            if database:
                self._make_schema(self.catalog(database), schema)
            self._connection.execute("SET schema = " + _text(path))
            self._path = path

    def serve(self, user: str | None) -> None:
        """Forget the tables of another user, who may see other names, and those that are too many."""
        if user != self._user or len(self._views) > _MOST_VIEWS:
            self._forget_tables()
        self._user = user

    def _forget_tables(self) -> None:
        self.use("", "")
        for place in list(self._views):
            self._remove(place)
        for catalog in {catalog for catalog, _ in self._schemas} - {"memory"}:
            self._connection.execute(f"DETACH {quoted(catalog)}")
        self._schemas.clear()

    def _remove(self, place: tuple[str, str, str]) -> None:
        source, _ = self._views.pop(place)
        self._connection.execute("DROP VIEW " + ".".join(map(quoted, place)))
        self._connection.unregister(source)

    @staticmethod
    def catalog(database: str) -> str:
        """DuckDB's name for a database."""
        if not database:
            return "memory"
        return database + "_" if database.lower() in _RESERVED else database

    def whole_name(self, database: str, schema: str, name: str) -> str:
        """The name of a table that DuckDB cannot take for another one."""
        return ".".join(map(quoted, (self.catalog(database), schema, name)))

    def read_rows(self, measurement: Measurement, plan: SelectPlan) -> Iterator[Any]:
        """The rows that the statement reads that runs now."""
        return self._running().read(measurement, plan)

    def read_aggregates(self, measurement: Measurement, plan: SelectPlan) -> PartialResult:
        """The partial result that the statement reads that runs now."""
        return self._running().aggregate(measurement, plan)

    def note_failure(self, error: Exception) -> None:
        """Record why a scan of the running statement failed."""
        if self.source is not None:
            self.source.note_failure(error)

    def _running(self) -> RowSource:
        if self.source is None:
            raise SqlError("no statement runs")
        return self.source

    def add_table(self, database: str, schema: str, name: str, view: View, table: Any) -> None:
        """Make a table from an Arrow table or dataset, or replace the one of that name if it is another."""
        catalog = self.catalog(database)
        place = catalog, schema, name.lower()
        former, key = self._views.get(place, ("", None))
        if key == view.key:
            return
        self._make_schema(catalog, schema)
        source = f"t{next(self._numbers)}"
        self._connection.register(source, table)
        columns = ", ".join(f"{own} AS {quoted(name)}" for own, name in view.columns.items())
        target = f"{quoted(catalog)}.{quoted(schema)}.{quoted(name)}"
        self._connection.execute(f"CREATE OR REPLACE VIEW {target} AS SELECT {columns} FROM {source}")  # noqa: S608
        self._views[place] = source, view.key
        if former:
            self._connection.unregister(former)

    def remove_table(self, database: str, schema: str, name: str) -> None:
        """Take a table away, if an earlier statement had one of that name."""
        place = self.catalog(database), schema, name.lower()
        if place in self._views:
            self._remove(place)

    def register(self, name: str, table: Any) -> None:
        """Make an Arrow table a table for one statement."""
        self._connection.register(name, table)

    def unregister(self, name: str) -> None:
        """Take it away."""
        self._connection.unregister(name)

    def add_parts(self, view: View, table: Any) -> str:
        """Make a table for one kind of statement; returns its whole name."""
        name = f"parts{hash(view.key)}"
        self.add_table("", _PARTS, name, view, table)
        return self.whole_name("", _PARTS, name)

    def _make_schema(self, catalog: str, schema: str) -> None:
        if (catalog, schema) in self._schemas:
            return
        if catalog != "memory" and not any(known == catalog for known, _ in self._schemas):
            self._connection.execute(f"ATTACH IF NOT EXISTS ':memory:' AS {quoted(catalog)}")
        self._connection.execute(f"CREATE SCHEMA IF NOT EXISTS {quoted(catalog)}.{quoted(schema)}")
        self._schemas.add((catalog, schema))

    def run(self, text: str, parameters: Sequence[object] | Mapping[str, object], batch_rows: int) -> Any:
        """The rows of a statement as an Arrow reader, which makes them while they are read. Raises DuckDB's errors."""
        try:
            relation = self._connection.sql(text, params=parameters or None)
        except (duckdb.BinderException, duckdb.CatalogException):
            # The same again, with the place in the statement, which is left out above.
            self._connection.execute(text, parameters or None)
            raise
        return relation.to_arrow_reader(batch_rows)

    def run_small(self, text: str, parameters: Sequence[object] | Mapping[str, object], batch_rows: int) -> Any:
        """As ``run``, a third quicker to begin, but the rows are copied once more."""
        return self._connection.execute(text, parameters or None).to_arrow_reader(batch_rows)

    def column_names(self, text: str, parameters: Sequence[object] | Mapping[str, object]) -> list[str]:
        """The names of a statement's columns. Raises DuckDB's errors."""
        names: list[str] = self._connection.sql(text, params=parameters or None).columns
        return names

    def describe(self, text: str, samples: Mapping[str, object]) -> Any:
        """The Arrow schema of a statement's rows. ``samples``: a value for each parameter. Raises DuckDB's errors."""
        parameters: Any = list(samples.values()) if all(map(str.isdecimal, samples)) else dict(samples)
        return self._connection.sql(text, params=parameters or None).limit(0).to_arrow_table().schema

    def interrupt(self) -> None:
        """End the statement that runs; any thread may call this."""
        self._connection.interrupt()

    def close(self) -> None:
        """Free its memory."""
        self._parser.close()
        self._connection.close()


def quoted(name: str) -> str:
    """A name as it can stand in a statement."""
    return '"' + name.replace('"', '""') + '"'


def _text(text: str) -> str:
    return "'" + text.replace("'", "''") + "'"
