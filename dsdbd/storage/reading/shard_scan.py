"""Scans the rows of a measurement in several shards at once: a shard that has few of them costs little."""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence
from typing import NamedTuple

from msgspec.structs import replace

from dsdbd.errors import ShardUnavailable
from dsdbd.model.field_type import FieldType
from dsdbd.model.predicate import EVERY_SERIES
from dsdbd.model.scan import Piece, ScanRequest
from dsdbd.storage.blocks.block import DamagedBlock
from dsdbd.storage.blocks.rows import Rows, concat_rows
from dsdbd.storage.blocks.tombstone import DeletionMask, MeasurementTombstones, deletion_masks
from dsdbd.storage.index.series_index import SeriesIndex
from dsdbd.storage.measurement.head_table import READER_ROWS, is_sparse
from dsdbd.storage.measurement.measurement import Measurement
from dsdbd.storage.measurement.memory_block import MemoryBlock
from dsdbd.storage.nonblocking import check_may_read, check_may_scan, locked
from dsdbd.storage.reading.settled_rows import SettledRows
from dsdbd.storage.scan.block_reader import BlockReader, ScanSource
from dsdbd.storage.scan.run_selection import MAX_NS, MIN_NS, RunLookup, WantedSeries
from dsdbd.storage.scan.scan import Scan, with_first_pieces_together
from dsdbd.storage.segment.reader import Segment
from dsdbd.storage.shard.state import ShardState
from dsdbd.system import query_memory

_MANY_SHARDS = 4
_SMALL_ROWS = 1_024
_LOOSE_ROW_BYTES = 32


class _PinnedRows(NamedTuple):
    """Rows of a measurement in one shard; its segments are pinned.

    ``types``: of the fields to read. ``loose``: rows in any order, to be joined.
    """

    state: ShardState
    measurement: Measurement
    types: dict[str, FieldType]
    segments: list[Segment]
    sources: list[ScanSource]
    loose: list[Rows]
    tombstones: MeasurementTombstones


def scan_shards(states: Sequence[ShardState], request: ScanRequest) -> Iterator[Piece]:
    """Rows in pieces, each series and time once, of every write that was acknowledged before the call.

    The shards must share a catalog of series. A damaged file is quarantined and the scan begins again without it, and
    likewise without a shard that was removed. Raises OSError, and ShardUnavailable when either is found after the first
    pieces were given; of a single shard that was removed the rest is left out.
    """
    while True:
        given = False
        pinned = _pin(states, request)
        try:
            piece_bytes = pinned[0].state.settings.piece_bytes if pinned else 0
            for pieces in with_first_pieces_together(_pieces(pinned, request), piece_bytes):
                given = True
                yield from pieces
            return
        except DamagedBlock as error:
            of = next(one for one in pinned if error.block in one.segments)
            of.state.quarantine(of.measurement, error)
            if given:
                raise ShardUnavailable(
                    f"{error.message}; it was found while shard {of.state.shard_id} was read; read again"
                ) from error
        except FileNotFoundError as error:
            removed = [one.state.shard_id for one in pinned if one.state.dropped]
            if not removed:
                raise
            if given and len(pinned) > 1:
                raise ShardUnavailable(f"shard {removed[0]} was removed while it was read; read again") from error
            if given:
                return
        finally:
            _unpin(pinned)


def settled_rows(states: Sequence[ShardState], measurement: str) -> SettledRows | None:
    """The rows of a measurement in blocks that need no merging; None where a scan has to find out. Raises OSError."""
    request = ScanRequest(measurement=measurement, predicate=EVERY_SERIES, min_ns=MIN_NS, max_ns=MAX_NS, fields=())
    pinned = _pin(states, request)
    # Nobody reads their files through these blocks when they are replaced: then they are found again.
    _unpin(pinned)
    loose = [rows for one in pinned for rows in one.loose]
    if any(one.tombstones for one in pinned) or not pinned or sum(map(len, loose)) > _SMALL_ROWS:
        return None
    types = pinned[0].measurement.types
    sources = [*_joined(loose, types), *(source for one in pinned for source in one.sources)]
    if not all(source.block.unique and source.block.fields == types for source in sources):
        return None
    return SettledRows(measurement, pinned[0].measurement.series.entry, sources, dict(types))


def _pin(states: Sequence[ShardState], request: ScanRequest) -> list[_PinnedRows]:
    pinned: list[_PinnedRows] = []
    loose_rows = 0
    try:
        for state in states:
            found = _pin_shard(state, request, among_many=len(states) >= _MANY_SHARDS)
            if found is not None:
                pinned.append(found)
                loose_rows += sum(map(len, found.loose))
                query_memory.reserve(loose_rows * _LOOSE_ROW_BYTES)
    except BaseException:
        _unpin(pinned)
        raise
    return pinned


def _unpin(pinned: Sequence[_PinnedRows]) -> None:
    for one in pinned:
        if one.segments:
            one.state.unpin(one.segments)


def _pin_shard(state: ShardState, request: ScanRequest, *, among_many: bool) -> _PinnedRows | None:
    """Find the rows of a shard to read, and pin the segments; None when it has none."""
    name, min_ns, max_ns = request.measurement, request.min_ns, request.max_ns
    wanted = frozenset(request.fields) if request.only_with_values else None
    state.load()
    is_sorted = False
    while not state.dropped:
        tombstones = state.tombstones.of(name)
        # Sorted blocks are kept for the next reader. Where there are many, to make each takes longer than to sort all.
        join_small = among_many and not tombstones
        shared, parts = state.read_shared(name, lambda rows: rows.rows_of(wanted))
        with locked(state.lock):
            measurement = state.find(name)
            if measurement is None:
                return None
            if state.shared_rows_of(name) is not shared or state.tombstones.of(name) != tombstones:
                continue
            numbered = all(segment.run_series is not None for segment in measurement.segments)
            # Rows of other times need not be sorted for this scan.
            tables = [one for one in state.head_tables(name) if one.min_ns <= max_ns and one.max_ns >= min_ns]
            # Rows with thousands of different fields are never sorted: a query reads a few of these.
            fields = len(measurement.types)
            unsorted = [
                table
                for table in tables
                if (join_small and table.rows <= _SMALL_ROWS) or is_sparse(table.rows, fields, table.values)
            ]
            loose = [rows for part in parts for rows in part]
            loose += [rows for table in unsorted for rows in table.all_rows()]
            tables = [table for table in tables if table not in unsorted]
            # Rows that came since the first sorting began were not acknowledged before the scan.
            is_sorted = is_sorted or not any(table.has_new_rows for table in tables)
            if numbered and is_sorted:
                types = {key: measurement.types[key] for key in request.fields if key in measurement.types}
                segments = list(measurement.segments)
                sources = measurement.sources([block for table in tables for block in table.snapshot()])
                if not (sources or loose) or (request.only_with_values and not types):
                    return None
                state.pin(segments)
                return _PinnedRows(state, measurement, types, segments, sources, loose, tombstones)
        if not numbered:
            check_may_read()
            state.number_series(name)
        if not is_sorted:
            state.sort_new_rows(name, READER_ROWS)
            is_sorted = True
    return None


def _pieces(pinned: Sequence[_PinnedRows], request: ScanRequest) -> Iterator[Piece]:
    if not pinned:
        return
    chosen = ChosenSeries(pinned[0].measurement.index, request)
    for types, shards in _by_types(pinned):
        sources: list[ScanSource] = []
        loose: list[Rows] = []
        for one in shards:
            masks = chosen.deletions(one.tombstones) if one.tombstones else ()
            if masks:
                found = [*_joined(one.loose, types), *one.sources]
                sources += [replace(source, deletions=masks) for source in found]
            else:
                sources += one.sources
                loose += one.loose
        yield from chosen.scan([*_joined(loose, types), *sources], types)


def _joined(loose: Sequence[Rows], types: Mapping[str, FieldType]) -> list[ScanSource]:
    """One source of rows from many shards."""
    if not loose:
        return []
    check_may_scan(sum(map(len, loose)) * (1 + len(types)))
    held = {key for rows in loose for key in rows.fields}
    block = MemoryBlock.from_unsorted(concat_rows(loose, {key: types[key] for key in types if key in held}))
    return [ScanSource(block, RunLookup(block.runs()))]


class ChosenSeries:
    """The series that a request selects, to scan blocks that were found before."""

    def __init__(self, index: SeriesIndex, request: ScanRequest) -> None:
        self._index = index
        self._request = request
        self._numbers = index.select(request.predicate)
        # After the blocks were found, so each of their series has a number below this.
        self._wanted = WantedSeries(self._numbers, len(index))
        self._series = index.subset(request.measurement, self._numbers)

    def deletions(self, tombstones: MeasurementTombstones) -> tuple[DeletionMask, ...]:
        """Masks for the rows that tombstones hide."""
        return deletion_masks(tombstones, self._numbers, self._index.select, self._request.min_ns, self._request.max_ns)

    def scan(self, sources: Sequence[ScanSource], types: Mapping[str, FieldType]) -> Iterator[Piece]:
        """Their rows in some blocks, in pieces; ``types``: of the fields to read."""
        request = self._request
        if len(self._numbers):
            reader = BlockReader(sources, types, request.min_ns, request.max_ns)
            yield from Scan(self._series, self._wanted, reader, request.only_with_values, request.edge).pieces()


def _by_types(pinned: Sequence[_PinnedRows]) -> list[tuple[dict[str, FieldType], list[_PinnedRows]]]:
    """Group shards in which no field has two types."""
    groups: list[tuple[dict[str, FieldType], list[_PinnedRows]]] = []
    for one in pinned:
        for types, shards in groups:
            if types == one.types or all(types.get(key, kind) is kind for key, kind in one.types.items()):
                types.update(one.types)
                shards.append(one)
                break
        else:
            groups.append((dict(one.types), [one]))
    return groups
