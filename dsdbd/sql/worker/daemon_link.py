"""Sends a worker's requests to the daemon while a statement runs."""

from __future__ import annotations

import itertools
import threading
from typing import TYPE_CHECKING, Any, TypeVar

from msgspec.structs import replace

from dsdbd.query import decode_partial, encode_plan
from dsdbd.query.summaries.influxql import selects_newest_row
from dsdbd.sql import protocol

if TYPE_CHECKING:
    from collections.abc import Callable, Iterator, Sequence

    from dsdbd.query import PartialResult, SelectPlan
    from dsdbd.query.logical_plan import Demands
    from dsdbd.sql.pushdown.limit_pushdown import LimitPushdown

_Response = TypeVar("_Response")


class RequestFailed(Exception):
    """The daemon could not serve a request. The daemon retains the error and reports it to the client."""


class DaemonLink:
    """A worker's connection to the daemon. Methods block, and any DuckDB thread may call them."""

    def __init__(self, channel: protocol.Channel) -> None:
        self._channel = channel
        self._lock = threading.Lock()
        self._scans = itertools.count()
        self._is_open = False
        self._tables: dict[tuple[str, ...], protocol.FoundTable | None] = {}
        """The tables that the current statement has looked up."""
        self._awaited: list[tuple[str, ...]] = []
        self.use: protocol.ColumnUse | None = None
        """The columns that the statement needs from its table, or None if it needs complete schemas."""
        self.limit: LimitPushdown | None = None
        """The row limit to push down if the statement reads a single table, or None."""
        self.demands: Demands | None = None
        """How the statement uses its rows, if it may read summaries."""
        self.on_read: Callable[[SelectPlan], None] | None = None
        """If set, it is called before each plan is read."""
        self.aggregated: list[tuple[SelectPlan, int]] = []
        """The plans whose partial aggregates the statement has received, each with its number of rows."""
        self.has_scanned = False
        self.failure: Exception | None = None
        """The first exception raised by a scan. It is saved because DuckDB reports it only as a string."""

    def begin_statement(self) -> None:
        """Reset the per-statement state and start accepting requests."""
        self.limit, self.failure, self._is_open = None, None, True
        self._tables, self.demands, self.use = {}, None, None
        self.on_read, self.aggregated, self.has_scanned = None, [], False

    def end_statement(self) -> None:
        """Wait for a request in progress and reject further requests, which the daemon would no longer read."""
        with self._lock:
            self._is_open = False
            self._receive_awaited()

    def prefetch_tables(self, paths: Sequence[tuple[str, ...]]) -> None:
        """Ask the daemon to look up tables while the worker parses. Errors are ignored until a table is needed."""
        if paths:
            with self._lock:
                self._awaited = list(paths)
                self._channel.send(protocol.FindTables(self._awaited))

    def find_tables(self, paths: Sequence[tuple[str, ...]]) -> list[protocol.FoundTable | None]:
        """Return the table for each name, or None if it does not exist."""
        with self._lock:
            self._receive_awaited()
        if missing := [path for path in dict.fromkeys(paths) if path not in self._tables]:
            found = self._request(protocol.FindTables(missing, self.use), protocol.Tables)[0].tables
            self._tables.update(zip(missing, found, strict=True))
        return [self._tables[path] for path in paths]

    def may_read_downsampled(self) -> bool:
        """Return True if a table that the statement has looked up may have downsampled data."""
        return any(table is not None and table.may_be_downsampled for table in self._tables.values())

    def catalog(self, *, with_tables: bool) -> protocol.Catalog:
        """Request the databases, users and tables that the current user may see from the daemon."""
        return self._request(protocol.ListCatalog(with_tables), protocol.Catalog)[0]

    def read_rows(self, plan: SelectPlan) -> Iterator[Any]:
        """Execute a query plan and yield its rows as record batches."""
        if self.on_read:
            self.on_read(plan)
        self.has_scanned = True
        scan, plan = next(self._scans), self.limit.apply(plan) if self.limit else plan
        if (demands := self.demands) is not None:
            demands = replace(demands, bounds_ns=(plan.min_ns, plan.max_ns))
            demands = replace(demands, reads_points=True, filters_states=False) if selects_newest_row(plan) else demands
        request: protocol.Request = protocol.OpenScan(scan, encode_plan(replace(plan, demands=demands)))
        while True:
            rows, payload = self._request(request, protocol.Rows)
            if payload:
                yield from protocol.decode_rows(payload)[1]
            if rows.is_last:
                return
            request = protocol.ContinueScan(scan)

    def read_aggregates(self, plan: SelectPlan, bucket_ns: int, zones: Sequence[str]) -> PartialResult | None:
        """Return the partial aggregates for a query plan, or None if the shard owners cannot compute them."""
        if self.on_read:
            self.on_read(plan)
        if self.demands is not None:
            plan = replace(plan, demands=replace(self.demands, bucket_ns=bucket_ns, zones=list(zones)))
        response, payload = self._request(protocol.ReadAggregates(encode_plan(plan)), protocol.Aggregates)
        if not response.has_result:
            return None
        partial = decode_partial(plan, bytes(payload))
        self.aggregated.append((plan, len(partial.states or ())))
        return partial

    def explain(self, plan: SelectPlan) -> str:
        """Describe the shards that a query plan reads."""
        return self._request(protocol.ExplainScan(encode_plan(plan)), protocol.Explained)[0].text

    def note_failure(self, error: Exception) -> None:
        """Record why a scan failed."""
        self.failure = self.failure or error

    def send_rows(self, payload: Any, warning: str) -> None:
        """Send a chunk of result rows other than the final chunk."""
        with self._lock:
            self._channel.send(protocol.Rows(is_last=False, warning=warning), payload)

    def _request(self, request: protocol.Request, kind: type[_Response]) -> tuple[_Response, Any]:
        with self._lock:
            if not self._is_open:
                raise RequestFailed
            self._receive_awaited()
            self._channel.send(request)
            response, payload = self._channel.receive()
        if not isinstance(response, kind):
            raise RequestFailed
        return response, payload

    def _receive_awaited(self) -> None:
        if self._awaited:
            paths, self._awaited = self._awaited, []
            response, _ = self._channel.receive()
            if isinstance(response, protocol.Tables):
                self._tables.update(zip(paths, response.tables, strict=True))
