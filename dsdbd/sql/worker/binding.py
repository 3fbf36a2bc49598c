"""Binds a statement: translates it, looks up its tables, and rewrites their names to views of the DuckDB instance."""

from __future__ import annotations

import contextlib
import functools
import re
from collections import Counter
from typing import TYPE_CHECKING, Any

import duckdb
import msgspec
import pyarrow as pa

from dsdbd.query import MeasurementSchema, decode_schema
from dsdbd.sql import protocol
from dsdbd.sql.answer import SqlError
from dsdbd.sql.pushdown.limit_pushdown import find_limit
from dsdbd.sql.statements.exact_names import rename_identifiers
from dsdbd.sql.statements.explain import split_explain
from dsdbd.sql.statements.first_last import has_unordered_call, may_need_order, order_by_time, restore_name
from dsdbd.sql.statements.source import Source
from dsdbd.sql.statements.statement import Edit, Statement, TableName, edited, folded, quoted
from dsdbd.sql.statements.tokens import Kind
from dsdbd.sql.tables.dataset import Measurement
from dsdbd.sql.tables.table import Column, MeasurementTable, columns_of, omitted_columns, renamed_columns
from dsdbd.sql.worker.advice import table_advice
from dsdbd.sql.worker.catalog_access import table_names, translate_catalog_statement
from dsdbd.sql.worker.daemon_link import RequestFailed
from dsdbd.sql.worker.dialect import translate_query
from dsdbd.sql.worker.instance import SCHEMA_PREFIX
from dsdbd.sql.worker.parameter_values import wider_casts
from dsdbd.sql.worker.temporal_literals import literal_edits

if TYPE_CHECKING:
    from collections.abc import Collection, Iterator, Mapping, Sequence

    from dsdbd.sql.postgresql.translation import Translation
    from dsdbd.sql.worker.daemon_link import DaemonLink
    from dsdbd.sql.worker.instance import Instance, Parameters

_FIRST_TABLE = re.compile(r'\b(?:FROM|from) "?((?!time\b)\w++)"?+(?![.()])')
"""Guesses the first table name, so that its lookup can overlap with parsing. A wrong guess is harmless."""
_MAX_GUESSED_CHARS = 2_000
_VIEW_SCHEMA = re.compile(rf"\b{SCHEMA_PREFIX}\d+\.")


class BoundTable(msgspec.Struct, frozen=True):
    """A measurement that a statement references."""

    name: TableName
    measurement: Measurement
    schema: MeasurementSchema
    columns: tuple[Column, ...]


class BoundStatement(msgspec.Struct, kw_only=True):
    """A statement whose table names have been resolved, with the edits that turn it into a DuckDB query."""

    explain: str
    """EXPLAIN with its options, or an empty string."""
    written: str
    """The query after all translations. The offsets of ``statement`` and ``edits`` refer to this text."""
    is_translated: bool
    """Whether ``written`` differs from the client's text, so that error positions do not apply."""
    statement: Statement
    relations: Mapping[str, Any]
    """The relations of PostgreSQL's catalogs that the statement references, by name."""
    tables: list[BoundTable]
    edits: dict[int, Edit]
    """The edits that replace table names with views, by offset."""
    order_edits: list[Edit] = []
    """The edits that order ``first`` and ``last``."""
    renamed: Mapping[str, str] = {}
    """The replacements of identifiers and literals, by their original text."""
    translation: Translation | None = None
    """The translation from the postgresql dialect, which determines the names and types of the result columns."""

    @property
    def all_edits(self) -> list[Edit]:
        """The edits that turn ``written`` into the query for DuckDB."""
        return [*self.edits.values(), *self.order_edits]

    @property
    def query(self) -> str:
        """The query for DuckDB, without EXPLAIN."""
        return edited(self.written, self.all_edits)

    @property
    def text(self) -> str:
        """The complete statement for DuckDB, including any EXPLAIN prefix."""
        return self.explain + self.query

    def warning(self) -> str:
        """Return a warning if the statement reads a field without the columns for its other types."""
        used = self.statement.columns
        for table in self.tables:
            if table.schema.mixed_fields and (omitted := omitted_columns(table.columns, used)):
                return (
                    f'a field of "{table.measurement.name}" has had several types, and its column is NULL for values '
                    f"of another type; these values are in {', '.join(map(quoted, omitted))}"
                )
        return ""

    def shown_column(self, name: str) -> str:
        """Return the name that a result column would have without the edits."""
        return self.shown(restore_name(name) if self.order_edits else name)

    def shown(self, text: str) -> str:
        """Return a column name or an error message without the names that binding has introduced."""
        for written, name in self.renamed.items():
            text = re.sub(rf"(?<!\w){re.escape(name)}(?!\w)", written.replace("\\", r"\\"), text)
        return _VIEW_SCHEMA.sub("", text) if SCHEMA_PREFIX in text else text


class Binder:
    """Binds one statement. Its methods raise SqlError, RequestFailed and DuckDB's errors."""

    def __init__(self, instance: Instance, daemon: DaemonLink, client: protocol.Client) -> None:
        self._instance = instance
        self._daemon = daemon
        self._client = client

    def bind(self, text: str, parameters: Parameters = ()) -> BoundStatement:
        """Return the statement with views for its tables, and with casts that are wide enough for the parameters."""
        guess = _FIRST_TABLE.search(text, 0, _MAX_GUESSED_CHARS)
        self._daemon.prefetch_tables([(guess[1],)] if guess and self._instance.has_view(guess[1]) else [])
        explain, query = split_explain(text)
        translation = None
        if self._client.dialect == "postgresql":
            translation = translate_query(query, self._client, self._instance.functions, self._find_one)
        written = query if translation is None else translation.text
        written, relations = translate_catalog_statement(written, self._client, self._daemon)
        bound = self._bind_tables(explain, written, relations, {}, is_translated=written != query)
        bound, literals = self._with_exact_values(bound, parameters) if translation is None else (bound, {})
        bound = self._with_exact_names(bound)
        bound.renamed = {**bound.renamed, **literals}
        if may_need_order(bound.statement):
            time_columns = {table.name.start: _precise_time(table.columns) for table in bound.tables}
            bound.order_edits = order_by_time(bound.statement, Source(bound.written), time_columns)
        if len(bound.statement.tables) == len(bound.tables) == 1:
            self._daemon.limit = find_limit(bound.statement.tree, {one.name.start: one.columns for one in bound.tables})
        bound.translation = translation
        return bound

    def _find_one(self, path: tuple[str, ...]) -> protocol.FoundTable:
        (found,) = self._daemon.find_tables([path])
        if found is None:
            raise self._missing(TableName(path, 0), 0)
        return found

    def _with_exact_names(self, bound: BoundStatement) -> BoundStatement:
        """Rewrite the statement so that column names match case-sensitively.

        If the rewritten statement is invalid, the original relies on case-insensitive matching, as in a UNION of
        ``temp`` and ``Temp``. In that case, only columns within the same table are distinguished by case.
        """
        tables = [table.columns for table in bound.tables]
        within, across = (renamed_columns(tables, across_tables=flag) for flag in (False, True))
        if across != within:
            with contextlib.suppress(SqlError, duckdb.BinderException):
                exact = self._renamed(bound, across, within)
                if exact is not bound and not bound.relations:
                    self._instance.parameter_types(exact.query)
                    return exact
        return self._renamed(bound, within, within) if within else bound

    def _renamed(
        self, bound: BoundStatement, new_names: Mapping[str, str], numbered: Collection[str]
    ) -> BoundStatement:
        """Apply the column renames that the statement uses. ``numbered`` has the names that collide in a table."""
        edits, used = rename_identifiers(Source(bound.written), new_names, bound.edits.values())
        # If the statement also uses a numbered name itself, both spellings mean the same column.
        restored = {old: new for old, new in used.items() if new.lower() not in bound.statement.columns}
        if any(map(_matches_by_name, bound.statement.typed_nodes)):
            used |= {name: new_names[name] for name in numbered}
        if not used:
            return bound
        text = edited(bound.written, edits)
        bound = self._bind_tables(bound.explain, text, bound.relations, used, is_translated=True)
        bound.renamed = restored
        return bound

    def _with_exact_values(
        self, bound: BoundStatement, parameters: Parameters
    ) -> tuple[BoundStatement, dict[str, str]]:
        """Rewrite literals that DuckDB would reject and casts that would round.

        Return the rebound statement, and the replacement for each original spelling.
        """
        edits = literal_edits(bound, self._instance, self._client.literal_context)
        if self._client.dialect == "duckdb":
            edits |= wider_casts(bound, parameters)
        if edits:
            text = edited(bound.written, list(edits))
            bound = self._bind_tables(bound.explain, text, bound.relations, {}, is_translated=True)
        return bound, {old: edit.text for edit, old in edits.items()}

    def _bind_tables(
        self, explain: str, text: str, relations: Mapping[str, Any], renamed: Mapping[str, str], *, is_translated: bool
    ) -> BoundStatement:
        statement, source = self._instance.parse(text), Source(text)
        names = [name for name in statement.tables if len(name.path) > 1 or name.path[0].lower() not in relations]
        names += self._exactly_quoted(statement.cte_lookalikes, source)
        wanted = statement.columns
        if has_unordered_call(statement) and not any(node.get("class") == "STAR" for node in statement.typed_nodes):
            wanted |= {"time_ns"}
        tables: list[BoundTable] = []
        edits: list[Edit] = []
        views: dict[tuple[str, ...], str] = {}
        for name, found in zip(names, self._daemon.find_tables([name.path for name in names]), strict=True):
            if found is None and name.may_be_setting:
                continue
            if found is None:
                raise self._missing(name, 0 if is_translated else source.position(name.start))
            if found.policy:
                (schema,) = decode_schema(found.content).values()
                measurement = Measurement(found.database, found.policy, found.name)
                tables.append(BoundTable(name, measurement, schema, columns_of(schema, wanted, renamed)))
            view = self._measurement_view(tables[-1]) if found.policy else self._system_view(name, found, renamed)
            edits += source.replace(name, view)
            for qualifier in (name.path[:-1], *found.qualifiers):
                views.setdefault((*qualifier, name.path[-1]), view)
        edits += _qualified_column_edits(statement, source, views)
        return BoundStatement(
            explain=explain,
            written=text,
            is_translated=is_translated,
            statement=statement,
            relations=relations,
            tables=tables,
            edits={edit.start: edit for edit in edits},
        )

    def _exactly_quoted(self, names: Sequence[TableName], source: Source) -> Iterator[TableName]:
        """Yield the quoted names for which a measurement has exactly that spelling."""
        for name in names:
            token = next(source.tokens(name.start), None)
            # PostgreSQL folds the unquoted name of a CTE, so a quoted lowercase name is likely to mean the CTE.
            if token is not None and token.kind is Kind.NAME and name.path[0] != name.path[0].lower():
                (found,) = self._daemon.find_tables([name.path])
                if found is not None and found.name == name.path[0]:
                    yield name

    def _measurement_view(self, table: BoundTable) -> str:
        daemon, key = self._daemon, (table.measurement, table.columns)
        columns = {f"c{number}": column.name for number, column in enumerate(table.columns)}
        dataset = functools.partial(MeasurementTable, daemon.read_rows, daemon.note_failure, *key)
        return self._instance.view(table.name.path[-1], key, columns, dataset)

    def _system_view(self, name: TableName, found: protocol.FoundTable, renamed: Mapping[str, str]) -> str:
        schema, batches = protocol.decode_rows(found.content)
        columns = {column: renamed.get(column, column) for column in schema.names}
        return self._instance.view(
            name.path[-1], found.content, columns, lambda: pa.Table.from_batches(batches, schema)
        )

    def _missing(self, name: TableName, position: int) -> SqlError:
        message = f"Table with name {name.path[-1]} does not exist!"
        if not self._client.database:
            message += ' No database is selected: select one, or write "database"."public"."table"'
        else:
            with contextlib.suppress(RequestFailed):  # the error is certain even if a node is down
                message += "\n" + table_advice(name.path[-1], table_names(self._daemon))
        return SqlError(message, "Catalog", position)


def _matches_by_name(node: Mapping[str, Any]) -> bool:
    return node.get("setop_type") == "UNION_BY_NAME" or node.get("ref_type") == "NATURAL"


def _precise_time(columns: Sequence[Column]) -> str:
    return next((column.name for column in columns if column.role.role == "time_ns"), "time")


def _qualified_column_edits(statement: Statement, source: Source, views: Mapping[tuple[str, ...], str]) -> list[Edit]:
    """Return the edits for references such as ``public.cpu.time``, whose table is now in another schema."""
    similar = {tuple(map(folded, path)): view for path, view in views.items()}
    homonyms = Counter(folded(view.partition(".")[2]) for view in set(views.values()))
    edits = []
    for column in _qualified_columns(statement, source):
        for length in range(min(len(column.path) - 1, 3), 1, -1):
            path = column.path[:length]
            if view := views.get(path) or similar.get(tuple(map(folded, path))):
                table = view.partition(".")[2]
                edits += source.replace(TableName(path, column.start), table if homonyms[folded(table)] == 1 else view)
                break
    return edits


def _qualified_columns(statement: Statement, source: Source) -> Iterator[TableName]:
    """Yield every occurrence of a qualified column. The tree has only the first of equal GROUP BY expressions."""
    known = {tuple(map(folded, column.path)) for column in statement.qualified_columns}
    return (name for name in source.dotted_names() if tuple(map(folded, name.path)) in known) if known else iter(())
