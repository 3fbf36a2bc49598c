"""Remembers the panels that workers have described, and answers their refreshes (see ``dsdbd.sql.panels``)."""

from __future__ import annotations

import time
from typing import TYPE_CHECKING, Any

import msgspec
from msgspec.structs import replace

from dsdbd.model.sized_cache import SizedCache
from dsdbd.query import decode_plan, decode_schema
from dsdbd.query.logical_plan import MeasurementPlan, SourcePlan, predicate_to_wire
from dsdbd.sql import protocol
from dsdbd.sql.panels.panel import MAX_CELLS
from dsdbd.sql.panels.rows import result_rows
from dsdbd.sql.panels.shape import shape_of
from dsdbd.sql.pushdown.exact_states import are_exact

if TYPE_CHECKING:
    from collections.abc import Hashable

    from dsdbd.config import Config
    from dsdbd.query import SelectPlan
    from dsdbd.sql.execution.lookup import TableLookup
    from dsdbd.sql.execution.reads import Reads
    from dsdbd.sql.interface import SqlSession

_MAX_BYTES = 8 << 20
_MIN_ENTRIES = 16
_ENTRY_BYTES, _BYTES_PER_ENCODED_BYTE = 4_096, 4


class PanelRequest(msgspec.Struct, frozen=True):
    """A statement that may be a panel. ``key`` holds everything that affects its translation, except its table."""

    key: Hashable
    literals: list[str]
    config: Config
    """The configuration when the statement arrived, which determines the user-defined functions."""


def panel_request(text: str, session: SqlSession, config: Config, *, is_partitioned: bool) -> PanelRequest | None:
    """Return the request for a statement without parameters, or None if it cannot be a panel."""
    if session.time_zone != "UTC" or session.parameter_types or (shape := shape_of(text)) is None:
        return None
    # Workers are not trusted, so one user's worker must not describe the statements of another user.
    key = shape.text, session.user, session.database, session.search_path, session.dialect, is_partitioned
    return PanelRequest(key, shape.literals, config)


class KnownPanel:
    """The decoded description of a panel."""

    def __init__(self, found: protocol.FoundPanel, config: Config) -> None:
        self.config = config
        self.schema = protocol.decode_rows(found.panel.schema)[0]
        self._found = found
        self._plan: SelectPlan = decode_plan(found.panel.plan)
        self._columns = _columns(found.table)
        self._last_table = found.table

    async def rows(self, literals: list[str], session: SqlSession, lookup: TableLookup, reads: Reads) -> Any:
        """Return the result as a record batch, or None if a worker has to run the statement. Raises DSDBError."""
        found, panel = self._found, self._found.panel
        times = panel.time_range(literals, time.time_ns() // 1_000)
        if times is None or times[0] > times[1] or (session.transaction_start_us and panel.reads_clock):
            return None
        use = found.use
        if use is not None:
            values = {one.key: [literals[at] for at in one.literals] for one in panel.tests if not one.is_negated}
            use = protocol.ColumnUse(use.names, values)
        table = await lookup.find_measurement(found.path, use)
        if table is None or (table != self._last_table and _columns(table) != self._columns):
            return None
        self._last_table = table
        part = MeasurementPlan(table.name, predicate_to_wire(panel.predicate(literals)))
        sources = [SourcePlan(table.database, table.policy, [part])]
        plan = replace(self._plan, min_ns=times[0], max_ns=times[1], sources=sources)
        if (partial := await reads.aggregate(plan)) is None:
            return None
        states = partial.states
        if states is not None and (len(states) * len(panel.outputs) > MAX_CELLS or not are_exact(states, ())):
            return None
        return result_rows(panel, self.schema, states, is_grouped=bool(plan.interval_ns or plan.dimensions))


def _columns(table: protocol.FoundTable) -> object:
    """Return everything about a table except its extents, which change with each write."""
    (schema,) = decode_schema(table.content).values()
    return replace(table, content=b""), schema.fields, schema.tags, dict(schema.mixed_fields)


class KnownPanels:
    """The most recently used panels of a node."""

    def __init__(self) -> None:
        self._panels = SizedCache(_MAX_BYTES, _MIN_ENTRIES)

    def get(self, request: PanelRequest) -> KnownPanel | None:
        """Return the panel of a statement's shape, or None if it is unknown."""
        known: KnownPanel | None = self._panels.get(request.key)
        return known if known is not None and known.config is request.config else None

    def note(self, request: PanelRequest, found: protocol.FoundPanel | None) -> None:
        """Record a worker's verdict on a statement, which replaces any earlier one for the same shape."""
        if found is not None:
            size_bytes = _ENTRY_BYTES + _BYTES_PER_ENCODED_BYTE * len(msgspec.msgpack.encode((request.key, found)))
            self._panels.put(request.key, KnownPanel(found, request.config), size_bytes)
        elif self._panels.get(request.key) is not None:
            self._panels.discard(lambda key: key == request.key)
