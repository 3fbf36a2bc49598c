"""Execution: one statement on one DuckDB instance, from the names in it to its last row."""

from __future__ import annotations

import contextlib
import functools
import threading
from collections import deque
from typing import TYPE_CHECKING, Any, Concatenate, ParamSpec, TypeVar

import duckdb
import pyarrow as pa
import structlog

from dsdbd.errors import DSDBError
from dsdbd.query import QueryCancelled
from dsdbd.sql.answer import Description
from dsdbd.sql.execution.advice import table_advice
from dsdbd.sql.execution.duckdb_errors import to_sql_error
from dsdbd.sql.execution.instance import View, quoted
from dsdbd.sql.statements.names import name_edit
from dsdbd.sql.statements.near_aggregates import column_names, near_aggregates
from dsdbd.sql.statements.parameters import parameter_types, sample_value
from dsdbd.sql.statements.statement import edited, written_place
from dsdbd.sql.tables.aggregate_table import AggregateTable
from dsdbd.sql.tables.table import MeasurementTable

if TYPE_CHECKING:
    from collections.abc import Callable, Mapping, Sequence

    from dsdbd.coordinator.reads.cancellation import Cancellation
    from dsdbd.sql.answer import SqlSession
    from dsdbd.sql.execution.binding import Binder, BoundStatement
    from dsdbd.sql.execution.instance import Instance
    from dsdbd.sql.execution.reads import Reads

log = structlog.get_logger("sql")
BATCH_ROWS = 65_536
_SMALL_ROWS = 1_024

_Args = ParamSpec("_Args")
_Result = TypeVar("_Result")


def _alone(
    method: Callable[Concatenate[Execution, _Args], _Result],
) -> Callable[Concatenate[Execution, _Args], _Result]:
    """Let a method wait until another one that is so marked has ended."""

    @functools.wraps(method)
    def locked(self: Execution, /, *args: _Args.args, **kwargs: _Args.kwargs) -> _Result:
        with self.lock:
            return method(self, *args, **kwargs)

    return locked


class Execution:
    """Its methods block, for a worker thread; one that nobody waits for any more may still be at work at the next."""

    def __init__(
        self, binder: Binder, reads: Reads, instance: Instance, session: SqlSession, cancelled: Cancellation
    ) -> None:
        self.lock = threading.Lock()
        self._binder = binder
        self._reads = reads
        self._instance = instance
        self._session = session
        self._cancelled = cancelled
        self._bound: BoundStatement | None = None
        self._reader: Any = None
        self._ahead: deque[Any] = deque()
        self._names: list[str] | None = None
        self.is_finished = False
        """Whether the client has all rows, or those that are left are in memory."""
        self.is_instance_broken = False
        """Whether no other statement can run on the instance."""

    @_alone
    def start(self, text: str, parameters: Sequence[object] | Mapping[str, object]) -> Any:
        """Begin to run a statement; returns the Arrow schema of its rows. Raises SqlError and what a read raises."""
        self._cancelled.check()
        bound = self._bind(text)
        try:
            schema = self._start_near(bound, parameters)
            if schema is None:
                schema = self._start(self._instance.run(bound.text, parameters, BATCH_ROWS))
            return schema
        except (duckdb.Error, OSError, ValueError) as error:
            raise self._error(error) from error

    def _bind(self, text: str) -> BoundStatement:
        """Find what a statement names, and make its tables."""
        instance, session = self._instance, self._session
        bound = self._bound = self._binder.bind(text, instance)
        instance.serve(session.user)
        instance.source = self._reads
        instance.use(session.database, bound.default_schema)
        for name, relation in bound.relations.items():
            instance.register(name, relation)
        for place, rows in bound.system_tables:
            view = View({name: name for name in rows.column_names}, rows)
            instance.add_table(place.database, place.schema, place.name, view, rows)
        for one in bound.tables:
            place, names = one.place, {f"c{number}": column.name for number, column in enumerate(one.columns)}
            table = MeasurementTable(instance.read_rows, instance.note_failure, one.measurement, one.columns)
            instance.add_table(
                place.database, place.schema, place.name, View(names, (one.measurement, one.columns)), table
            )
        return bound

    def _start(self, reader: Any) -> Any:
        self._reader = reader
        self._ahead.clear()
        # A small answer is complete with its first rows, so that nobody has to ask for more.
        self._fetch()
        if self._ahead and self._ahead[0].num_rows < _SMALL_ROWS:
            self._fetch()
        return self._reader.schema

    def _fetch(self) -> None:
        try:
            self._ahead.append(self._reader.read_next_batch())
        except StopIteration:
            self.is_finished = True

    def _start_near(self, bound: BoundStatement, parameters: Sequence[object] | Mapping[str, object]) -> Any:
        """As ``start``, with aggregates that the owners of the shards compute; None where they cannot."""
        tables = {one.name.start: one for one in bound.tables}
        found = near_aggregates(
            bound.statement.tree,
            {at: one.schema.fields for at, one in tables.items()},
            {at: one.tags for at, one in tables.items()},
            is_utc=self._instance.time_zone == "UTC",
        )
        if not found:
            return None
        edits = dict(bound.edits)
        for wanted in found:
            table = tables[wanted.table_start]
            # DuckDB looks at every column once more for each condition.
            columns = [column for column in table.columns if column.name.lower() in bound.statement.columns]
            parts = AggregateTable(
                self._instance.read_aggregates, self._instance.note_failure, table.measurement, columns, wanted
            )
            view = View(parts.names, (table.measurement, *columns, wanted.shape))
            name = self._instance.add_parts(view, parts)
            alias = "" if wanted.has_alias else f" AS {quoted(table.name.path[-1])}"
            edits[table.name.start] = name_edit(bound.written.encode(), table.name, name + alias)
            edits |= {edit.start: edit for edit in wanted.edits}
        names = column_names(bound.statement.tree) or self._instance.column_names(bound.text, parameters)
        try:
            near = edited(bound.written, list(edits.values()))
            schema = self._start(self._instance.run_small(near, parameters, BATCH_ROWS))
        except (duckdb.Error, OSError, ValueError):
            # Also for a failed read, which the scan repeats with other owners.
            if self._cancelled():
                raise
            self._reads.failure = None
            return None
        self._names = names
        return pa.schema([field.with_name(name) for field, name in zip(schema, names, strict=True)])

    @_alone
    def describe(self, text: str) -> Description:
        """The parameters and columns of a statement, which does not run. Raises SqlError."""
        bound = self._bind(text)
        columns = {column.name: column.type for relation in bound.relations.values() for column in relation.schema}
        columns |= {column.name.lower(): column.value_type for one in bound.tables for column in one.columns}
        types = parameter_types(bound.statement.tree, columns)
        samples = {name: sample_value(kind) for name, kind in types.items()}
        try:
            schema = self._instance.describe(bound.text, samples)
        except duckdb.Error as error:
            raise self._error(error) from error
        self.is_finished = True
        return Description(tuple(types.values()), schema)

    def take_ready(self) -> Any:
        """The next rows if they are in memory, else None; this alone may be called on the event loop."""
        return self._named(self._ahead.popleft()) if self._ahead else None

    @_alone
    def next_batch(self) -> Any:
        """The next rows; None after the last. Raises as ``start`` does."""
        try:
            if not self._ahead and not self.is_finished:
                self._fetch()
        except (duckdb.Error, OSError, ValueError) as error:
            raise self._error(error) from error
        return self.take_ready()

    def _named(self, batch: Any) -> Any:
        return batch if self._names is None else batch.rename_columns(self._names)

    def _error(self, error: Exception) -> BaseException:
        """What happened: a failed read and a cancellation come back from DuckDB as errors of its own."""
        self.is_instance_broken = isinstance(error, duckdb.FatalException | duckdb.InternalException)
        failure = self._reads.failure
        if isinstance(failure, DSDBError):
            return failure
        if self._cancelled():
            return QueryCancelled(self._cancelled.reason)
        if failure is not None:
            log.error("internal error in a statement", exc_info=failure)
            return DSDBError("internal error; the daemon's log has the details")
        bound = self._bound
        assert bound is not None, "only a statement that is bound can fail so"
        told = to_sql_error(str(error), bound.text)
        if told.is_missing_table and not self._session.database:
            told.args = (f'{told.message} No database is chosen: choose one, or write "database"."public"."table"',)
        elif told.is_missing_table:
            with contextlib.suppress(DSDBError):  # the error is known, and a node may be away
                name = told.message.removeprefix("Table with name ").partition(" does not exist")[0]
                told.args = (f"{told.message}\n{table_advice(name, self._binder.table_names())}",)
        if (problem := self._instance.functions.problem) and "Function with name" in told.message:
            told.args = (f"{told.message}\nThere is a mistake in [sql] functions-file = {problem}",)
        if told.position:
            edits, is_translated = list(bound.edits.values()), bound.written != bound.asked
            told.position = 0 if is_translated else written_place(bound.written, edits, told.position)
        return told

    @_alone
    def end(self) -> None:
        """Free what the statement holds."""
        if self._reader is not None:
            self._reader.close()
            self._reader = None
        self._instance.source = None
        for name in () if self._bound is None else self._bound.relations:
            self._instance.unregister(name)
