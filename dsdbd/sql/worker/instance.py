"""An in-memory DuckDB database that cannot access files or the network, or change its own settings."""

from __future__ import annotations

import functools
import itertools
import re
import warnings
from collections.abc import Callable, Collection, Hashable, Mapping, Sequence
from datetime import timedelta
from typing import TYPE_CHECKING, Any, TypeAlias

import duckdb
import msgspec

from dsdbd.sql.catalog.formatting.macros import add_formatting_functions
from dsdbd.sql.catalog.functions import DEFINITIONS
from dsdbd.sql.catalog.names import string_literal
from dsdbd.sql.influxdb3 import gap_filling
from dsdbd.sql.influxdb3.dialect import SETTINGS
from dsdbd.sql.influxdb3.functions import macros
from dsdbd.sql.interface import SqlError
from dsdbd.sql.statements import first_last
from dsdbd.sql.statements.statement import quoted
from dsdbd.sql.worker.aggregate_calls import aggregate_names
from dsdbd.sql.worker.dialect import prepare_connection
from dsdbd.sql.worker.duckdb_errors import sql_error
from dsdbd.sql.worker.functions import Functions, add_functions
from dsdbd.sql.worker.parsing import parse

if TYPE_CHECKING:
    from dsdbd.sql.interface import Dialect
    from dsdbd.sql.protocol import InstanceLimits
    from dsdbd.sql.statements.statement import Statement

warnings.filterwarnings("ignore", "Arrow output on a DB-API result makes an extra copy")
Parameters: TypeAlias = Sequence[object] | Mapping[str, object]
SCHEMA_PREFIX = "dsdb_table_"
_UNCOUNTED_BYTES_PER_THREAD = 16 << 20
"""The memory per DuckDB thread for scanned rows and result rows, which DuckDB does not count toward its limit."""
_MAX_CACHED_STATEMENTS = 256
_MAX_CACHED_CHARS = 4_096
_MAX_CACHED_VIEWS = 256
_READS_CLOCK = re.compile(rb'"arguments":\[\]|"age"')
"""Matches the syntax tree of an expression that calls a function such as ``now()``."""
_INTERVAL_PARTS = (
    "SELECT typeof(v), year(i) * 12 + month(i), day(i), (hour(i) * 60 + minute(i)) * 60000000 + microsecond(i) "
    "FROM (SELECT v, TRY_CAST(v AS INTERVAL) AS i FROM (SELECT {} AS v))"
)


class Instance:
    """A sandboxed DuckDB database that runs one statement at a time for one user."""

    def __init__(self, limits: InstanceLimits, temp_dir: str, dialect: Dialect, functions: Functions) -> None:
        self.dialect = dialect
        self.functions = functions
        self.time_zone = "UTC"
        self.is_modified = False
        """Whether a statement has changed state in the DuckDB instance that the next statement could observe."""
        settings: dict[str, str | bool | int | float | list[str]] = {
            "threads": str(limits.threads),
            "memory_limit": f"{limits.memory_bytes - (limits.threads - 1) * _UNCOUNTED_BYTES_PER_THREAD}B",
            "temp_directory": temp_dir if limits.temp_bytes else "",
            "autoinstall_known_extensions": "false",
            "autoload_known_extensions": "false",
            "python_enable_replacements": "false",
            "preserve_insertion_order": "false",
        }
        # DuckDB assumes that each table is tiny, because it cannot get a row count, and would choose nested loop joins.
        settings |= {f"{join}_join_threshold": "0" for join in ("asof_loop", "nested_loop", "merge")}
        self._connection = duckdb.connect(":memory:", config=settings)
        # DuckDB reports this setting but ignores it when it is passed to connect().
        self._connection.execute(f"SET max_temp_directory_size = '{limits.temp_bytes}B'")
        self._connection.execute("SET TimeZone = 'UTC'")
        for definition in (*DEFINITIONS, *first_last.MACROS, *gap_filling.MACROS):
            self._connection.execute(f"CREATE TEMP {definition}")
        add_formatting_functions(self._connection, accepts_strftime=dialect != "postgresql")
        add_functions(self._connection, functions.found)
        if dialect == "postgresql":
            prepare_connection(self._connection)
        elif dialect == "influxdb3":
            self._connection.execute("; ".join([*SETTINGS, *macros(functions.names)]))
        self._connection.execute("SET enable_external_access = false")
        self._connection.execute("SET allowed_configs = ['TimeZone']")
        self._connection.execute("SET lock_configuration = true")
        self._parser = self._connection.cursor()
        self._parse_cached = functools.lru_cache(_MAX_CACHED_STATEMENTS)(functools.partial(parse, self._parser))
        self._interval_cached = functools.lru_cache(_MAX_CACHED_STATEMENTS)(self._interval_value)
        self._numbers = itertools.count()
        self._views: dict[tuple[Hashable, ...], str] = {}
        """Maps each cached DuckDB view to the name of the schema created for it, least recently used first."""

    def parse(self, text: str) -> Statement:
        """Return a parsed statement, which the caller must not modify. Raises SqlError unless it is read-only."""
        return self._parse_cached(text) if len(text) <= _MAX_CACHED_CHARS else parse(self._parser, text)

    def generated_name(self, expression: Mapping[str, Any]) -> str:
        """Return the name that DuckDB gives to the result column of a parsed expression without an alias."""
        (statement,) = self.parse("SELECT 1").tree["statements"]
        tree = {"statements": [{**statement, "node": {**statement["node"], "select_list": [expression]}}]}
        return self.unparse(tree).removeprefix("SELECT ")

    def set_time_zone(self, name: str) -> None:
        """Set the time zone for subsequent statements. Raises SqlError."""
        if name != self.time_zone:
            with sql_error(""):
                self._connection.execute(f"SET TimeZone = {string_literal(name)}")
            self.time_zone = name
            self._interval_cached.cache_clear()

    def view(self, name: str, key: Hashable, columns: Mapping[str, str], table: Callable[[], Any]) -> str:
        """Return the qualified name of a view of an Arrow table or dataset, and create the view if it is not cached.

        Each view is created in its own DuckDB schema, so that it can have the same ``name`` as the table in the
        statement without conflicts. ``columns`` maps the column names of the table to the column names of the view.
        """
        full_key = name, key, *columns.items()
        schema = self._views.pop(full_key, None)
        if schema is None:
            schema = f"{SCHEMA_PREFIX}{next(self._numbers)}"
            self._connection.register(schema, table())
            selected = ", ".join(f"{quoted(own)} AS {quoted(shown)}" for own, shown in columns.items())
            self._connection.execute(
                f"CREATE SCHEMA {schema}; "  # noqa: S608 - all names are quoted
                f"CREATE VIEW {schema}.{quoted(name)} AS SELECT {selected} FROM temp.main.{schema}"
            )
        self._views[full_key] = schema
        return f"{schema}.{quoted(name)}"

    def has_view(self, name: str) -> bool:
        """Return True if a view is cached for the named table, because a recent statement has read it."""
        return any(key[0] == name for key in reversed(self._views))

    def drop_old_views(self) -> None:
        """Drop the least recently used views that exceed the cache limit. Call this between statements."""
        while len(self._views) > _MAX_CACHED_VIEWS:
            schema = self._views.pop(next(iter(self._views)))
            self._connection.execute(f"DROP SCHEMA {schema} CASCADE")
            self._connection.unregister(schema)

    def register(self, name: str, table: Any) -> None:
        """Make an Arrow table available under a name until ``unregister`` is called."""
        self._connection.register(name, table)

    def unregister(self, name: str) -> None:
        """Remove a registered table."""
        self._connection.unregister(name)

    def run(self, text: str, parameters: Parameters, batch_rows: int) -> Any:
        """Return an Arrow reader that computes a statement's rows lazily. Raises duckdb.Error."""
        statement = self._read_only_statement(text)
        try:
            relation = self._connection.sql(statement, params=parameters or None)
        except (duckdb.BinderException, duckdb.CatalogException):
            # This raises the same error again, but includes its position in the statement.
            self._connection.execute(statement, parameters or None)
            raise
        return relation.to_arrow_reader(batch_rows)

    def run_small(self, text: str, parameters: Parameters, batch_rows: int) -> Any:
        """Run a statement like ``run``, but start faster at the cost of one extra copy of the rows."""
        return self._connection.execute(self._read_only_statement(text), parameters or None).to_arrow_reader(batch_rows)

    @functools.cached_property
    def aggregates(self) -> frozenset[str]:
        """The names of all aggregate functions, including macros."""
        listing = "SELECT DISTINCT function_name, function_type, macro_definition FROM duckdb_functions()"
        return aggregate_names(self._connection.execute(listing).fetchall())

    def column_names(self, text: str, parameters: Parameters) -> list[str]:
        """Return the names of a statement's columns. Raises duckdb.Error."""
        names: list[str] = self._connection.sql(self._read_only_statement(text), params=parameters or None).columns
        return names

    def column_types(self, text: str, parameters: Parameters) -> list[str]:
        """Return the types of a statement's columns. Raises duckdb.Error."""
        return list(map(str, self._connection.sql(self._read_only_statement(text), params=parameters or None).types))

    def interval_value(self, expression: Mapping[str, Any], parameters: Mapping[str, object]) -> tuple[str, Any]:
        """Return the type of a parsed constant, and its months, days and microseconds if it converts to an interval."""
        encoded = msgspec.json.encode(expression)
        is_cached = len(encoded) <= _MAX_CACHED_CHARS and not _READS_CLOCK.search(encoded)
        is_cached = is_cached and all(isinstance(value, str | int | float | timedelta) for value in parameters.values())
        return (self._interval_cached if is_cached else self._interval_value)(encoded, **parameters)

    def _interval_value(self, encoded: bytes, **parameters: Any) -> tuple[str, Any]:
        try:
            text = self.generated_name(msgspec.json.decode(encoded))
            ((kind, *parts),) = self._connection.execute(_INTERVAL_PARTS.format(text), parameters or None).fetchall()
        except (duckdb.DataError, duckdb.ProgrammingError):
            return "", None  # the statement itself reports the error if it evaluates the expression
        return kind, None if None in parts else tuple(parts)

    def describe(self, text: str, samples: Mapping[str, object]) -> Any:
        """Return the Arrow schema of a statement's rows, given a value for each parameter. Raises duckdb.Error."""
        parameters: Any = list(samples.values()) if all(map(str.isdecimal, samples)) else dict(samples)
        return (
            self._connection.sql(self._read_only_statement(text), params=parameters or None)
            .limit(0)
            .to_arrow_table()
            .schema
        )

    def parameter_types(self, text: str) -> dict[str, str]:
        """Return the types of the parameters that the binder resolves. Raises duckdb.Error."""
        # The public API does not expose these types: duckdb_prepared_statements() reports UNKNOWN for every parameter,
        # and json_serialize_plan() rejects Arrow scans.
        parameters = self._connection._bind(self._read_only_statement(text))[2]
        return {name: str(kind) for name, kind in parameters if str(kind) not in ("UNKNOWN", "INVALID", '"NULL"')}

    def parse_tree(self, text: str) -> Any:
        """Return a syntax tree that the caller may modify."""
        return msgspec.json.decode(msgspec.json.encode(self.parse(text).tree))

    def parse_query(self, text: str) -> Any:
        """Return the query node of ``parse_tree``."""
        return self.parse_tree(text)["statements"][0]["node"]

    def unparse(self, tree: object) -> str:
        """Convert a syntax tree back to SQL text. Raises duckdb.Error."""
        found = self._parser.execute("SELECT json_deserialize_sql(?)", [msgspec.json.encode(tree).decode()]).fetchall()
        return str(found[0][0])

    def rejected_literals(self, literals: Collection[tuple[str, str]]) -> set[tuple[str, str]]:
        """Return the given (string, type name) pairs for which DuckDB cannot cast the string to the type."""
        rejected = set()
        for type_name in {type_name for _, type_name in literals}:
            query = f"SELECT text FROM unnest(?) AS texts (text) WHERE TRY_CAST(text AS {type_name}) IS NULL"  # noqa: S608
            texts = [text for text, kind in literals if kind == type_name]
            rejected |= {(text, type_name) for (text,) in self._parser.execute(query, [texts]).fetchall()}
        return rejected

    def close(self) -> None:
        """Free the instance's memory and temporary files."""
        self._parser.close()
        self._connection.close()

    def _read_only_statement(self, text: str) -> Any:
        """Parse a statement for execution, and verify again that it is read-only, because it has been rewritten."""
        match self._connection.extract_statements(text):
            case [statement] if statement.type in (duckdb.StatementType.SELECT, duckdb.StatementType.EXPLAIN):
                return statement
        raise SqlError("the statement is not allowed: SQL is read-only", "Read Only")
