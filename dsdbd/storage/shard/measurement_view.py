"""The view of one measurement in a loaded shard, through which scans, digests and the schema read its rows."""

from __future__ import annotations

import contextlib
from collections.abc import Callable, Iterator, Sequence
from typing import TypeVar

import msgspec

from dsdbd.model.field_type import FieldType
from dsdbd.model.predicate import EVERY_SERIES
from dsdbd.model.scan import ScanRequest
from dsdbd.storage.blocks.block import Block
from dsdbd.storage.blocks.rows import Rows, join_fields
from dsdbd.storage.blocks.tombstone import MeasurementTombstones
from dsdbd.storage.measurement.head_table import MAX_READER_MERGE_ROWS, HeadTable, is_sparse
from dsdbd.storage.measurement.measurement import Measurement
from dsdbd.storage.measurement.memory_block import MemoryBlock
from dsdbd.storage.measurement.shared_rows import SharedRows, sorted_blocks
from dsdbd.storage.nonblocking import check_may_read, locked
from dsdbd.storage.scan.block_reader import ScanSource
from dsdbd.storage.segment.corruption import CorruptFile
from dsdbd.storage.segment.reader import Segment
from dsdbd.storage.shard.state import ShardState

_T = TypeVar("_T")
_MAX_TABLE_ROWS_FOR_COMBINED_SORT = 1_024
_MIN_SHARED_ROWS_TO_SELECT = 4_096
"""The number of rows in a shared segment from which a scan looks up its series first, to read only their rows."""


class MeasurementView(msgspec.Struct):
    """The parts and tombstones of a measurement at one moment. Its segments are pinned, so that they are not deleted.

    Attributes:
        types: The types of the fields to read.
        loose: Unsorted rows, which are combined with the unsorted rows of other shards.
        values: In-memory values that are not yet in a per-measurement table. Only the compiled scan reads them.
        shared_blocks: The blocks among ``sources`` that were copied from shared segments for this scan.
        joined_values: The number of copied values in ``loose``, not counting the first value of each row.
        changed: The measurement's change counter if the view has all of its rows, and otherwise None.
    """

    state: ShardState
    measurement: Measurement
    types: dict[str, FieldType]
    segments: list[Segment]
    sources: list[ScanSource]
    loose: list[Rows]
    tombstones: MeasurementTombstones
    values: list[dict[int, bytes]]
    shared_blocks: Sequence[MemoryBlock]
    joined_values: int
    changed: int | None


def pin_view(
    state: ShardState,
    name: str,
    request: ScanRequest | None = None,
    *,
    among_many: bool = False,
    with_backlog: bool = False,
    below: int | None = None,
) -> MeasurementView | None:
    """Return a view with every acknowledged write, or None if it has no rows. The caller must unpin its segments.

    Without a ``request``, the view has all rows as sorted blocks, except that it may omit the versions from ``below``.
    """
    if not state.loaded:
        check_may_read()
        state.load()
    is_sorted = False
    while not state.dropped:
        tombstones = state.tombstones.of(name)
        shared, blocks, loose, joined = _shared_rows(state, name, request) if state.shared else ((), (), [], 0)
        with locked(state.lock):
            measurement = state.find(name)
            if measurement is None:
                return None
            if state.shared_rows_of(name) is not shared or state.tombstones.of(name) is not tombstones:
                continue
            numbered, known = not state.has_unnumbered_series(name), measurement.types
            if request is None:
                tables, values, types = state.head_tables(name), list[dict[int, bytes]](), dict(known)
            else:
                # Later readers reuse sorted blocks, but with many shards it is faster to sort all rows together.
                join_small = among_many and not tombstones
                tables, values = _in_memory(state, measurement, request, loose, join_small, with_backlog)
                types = {key: known[key] for key in request.fields if key in known}
            in_memory: list[MemoryBlock] = []
            is_whole = True
            for table in tables:
                in_memory += table.snapshot()
                is_whole = is_whole and not table.has_new_rows
            # Rows that arrived after the first sort started were not acknowledged before the call, so skip them.
            if numbered and (is_whole or is_sorted):
                segments = list(measurement.segments)
                files: list[Block] = [*segments, *blocks] if request is None else [*blocks, *segments]
                sources = list(map(ScanSource.of, [*files, *in_memory]))
                if not (sources or loose or values) or (not types and request is not None and request.only_with_values):
                    return None
                if segments:
                    state.pin(segments)
                changed = state.last_change(measurement) if request is None and is_whole else None
                return MeasurementView(
                    state, measurement, types, segments, sources, loose, tombstones, values, blocks, joined, changed
                )
        if not numbered:
            check_may_read()
            state.number_series(name)
        if not is_sorted:
            state.sort_new_rows(name, MAX_READER_MERGE_ROWS, below)
            is_sorted = True
    return None


@contextlib.contextmanager
def open_view(state: ShardState, name: str, below: int | None = None) -> Iterator[MeasurementView | None]:
    """Yield a view of all rows (see ``pin_view``), which is readable until the ``with`` block exits. Raises OSError."""
    view = None
    try:
        yield (view := pin_view(state, name, below=below))
    except FileNotFoundError:
        state.quarantine_missing()  # so that the next attempt succeeds
        raise
    finally:
        state.unpin(view.segments if view else ())


def read_view(
    state: ShardState, name: str, read: Callable[[MeasurementView], _T], below: int | None = None
) -> _T | None:
    """Call ``read`` on a view of all rows, starting again without any corrupt file. Return None if there are none."""
    while True:
        with open_view(state, name, below) as view:
            try:
                return None if view is None else read(view)
            except CorruptFile as error:
                state.quarantine(error)
            except FileNotFoundError:
                if not state.dropped:
                    raise


def _shared_rows(
    state: ShardState, name: str, request: ScanRequest | None
) -> tuple[tuple[SharedRows, ...], Sequence[MemoryBlock], list[Rows], int]:
    """Read the shared segments, and return their rows, ``shared_blocks``, ``loose`` and ``joined_values``."""
    if request is None:
        return *state.shared_blocks(name), [], 0
    wanted = frozenset(request.fields) if request.only_with_values else None

    def read(rows: SharedRows) -> list[Rows]:
        if rows.min_ns > request.max_ns or rows.max_ns < request.min_ns:
            return []
        if request.predicate == EVERY_SERIES or rows.rows < _MIN_SHARED_ROWS_TO_SELECT:
            return rows.rows_of(wanted)
        index = state.catalog.entry(request.measurement).index
        return rows.rows_of(wanted, index.select(request.predicate) if len(index) <= rows.rows else None)

    shared, parts = state.read_shared(request.measurement, read)
    loose = [rows for part in parts for rows in part]
    if loose and _is_worth_sorting(state, request, len(shared), loose):
        return shared, sorted_blocks(loose), [], 0
    if len(loose) > 1 and len(loose) == len({key for rows in loose for key in rows.fields}):
        loose = join_fields(loose)  # Fields that were written together are then sorted only once.
        return shared, (), loose, sum(len(rows) * (len(rows.fields) - 1) for rows in loose)
    return shared, (), loose, 0


def _is_worth_sorting(state: ShardState, request: ScanRequest, files: int, parts: Sequence[Rows]) -> bool:
    """Return whether the rows from a shard's shared segments should be read as sorted blocks.

    Otherwise, the scan sorts them value by value, together with the rows that their series have in dedicated segments.
    """
    measurement = state.made.get(request.measurement)
    if measurement is not None and any(one.max_ns >= request.min_ns for one in tuple(measurement.segments)):
        return True
    return files > 1 and sum(map(len, parts)) >= _MIN_SHARED_ROWS_TO_SELECT * len(request.fields)


def _in_memory(
    state: ShardState,
    measurement: Measurement,
    request: ScanRequest,
    loose: list[Rows],
    join_small: bool,
    with_backlog: bool,
) -> tuple[list[HeadTable], list[dict[int, bytes]]]:
    """Collect a measurement's unflushed rows for a scan, after ``ShardState.find`` and under the same lock.

    Return the in-memory tables to read as sorted blocks, and the new values that are still in the store that all small
    measurements share. All other in-memory rows are appended to ``loose``, to be sorted later.
    """
    name, min_ns, max_ns = request.measurement, request.min_ns, request.max_ns
    tables: list[HeadTable] = []
    values: list[dict[int, bytes]] = []
    for head in state.heads():
        if with_backlog and (backlog := head.uncopied(name)):
            values.append(backlog)
        for table in head.existing_tables(name) if with_backlog else head.tables(name, measurement.series):
            if table.min_ns > max_ns or table.max_ns < min_ns:
                continue
            # Rows with thousands of different fields are never sorted, because a query reads only a few of them.
            if (join_small and table.rows <= _MAX_TABLE_ROWS_FOR_COMBINED_SORT) or is_sparse(
                table.rows, len(measurement.types), table.values
            ):
                loose += table.all_rows()
            else:
                tables.append(table)
    return tables, values
