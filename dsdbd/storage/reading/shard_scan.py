"""Scans a measurement across several shards in one pass, which keeps the overhead per small shard low."""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence
from functools import partial

from msgspec.structs import replace

from dsdbd.errors import ShardUnavailable
from dsdbd.model.columns import Int64s
from dsdbd.model.field_type import FieldType
from dsdbd.model.predicate import TagPredicate
from dsdbd.model.scan import ScanChunk, ScanRequest
from dsdbd.storage.blocks.rows import Rows, concat_rows, held_types
from dsdbd.storage.blocks.tombstone import DeletionMask, MeasurementTombstones, affected_series, deletion_masks
from dsdbd.storage.index.series_index import SeriesIndex
from dsdbd.storage.measurement.memory_block import MemoryBlock
from dsdbd.storage.nonblocking import check_may_scan, check_may_wait
from dsdbd.storage.scan.block_reader import BlockReader, ScanSource
from dsdbd.storage.scan.kernel import IS_COMPILED, compiled_scan
from dsdbd.storage.scan.run_selection import WantedSeries
from dsdbd.storage.scan.scan import Scan, buffer_batches
from dsdbd.storage.segment.corruption import CorruptFile
from dsdbd.storage.settings import StoreSettings
from dsdbd.storage.shard.measurement_view import MeasurementView, pin_view
from dsdbd.storage.shard.state import ShardState
from dsdbd.system.memory import query_memory

_MIN_SHARDS_FOR_COMBINED_SORT = 4
_UNSORTED_ROW_BYTES = 32
_MAX_COMPILED_SCAN_VALUES = 600_000
"""The maximum number of values that a scan may read with the compiled fast path, which copies the data.

The NumPy implementation, which handles larger scans, returns views.
"""
SHARD_COST = 400
"""The cost of finding a measurement's rows in one shard, expressed as an equivalent number of values read."""
_SERIES_PER_VALUE = 2
"""The number of series that can be tested against a predicate for the cost of reading one value."""


def scan_shards(states: Sequence[ShardState], request: ScanRequest) -> Iterator[ScanChunk]:
    """Yield the requested rows in batches, with one row per series and timestamp.

    The result includes every write that was acknowledged before the call. The shards must share a series catalog.

    If a file is corrupt, it is quarantined and the scan restarts without it. The scan also restarts if a shard is
    removed. If either happens after rows have been yielded, ShardUnavailable is raised, except that a single-shard scan
    simply ends when its shard is removed. Also raises OSError.
    """
    may_be_small = IS_COMPILED and request.only_with_values
    while True:
        has_yielded = False
        pinned = _pin(states, request, with_backlog=may_be_small)
        try:
            if may_be_small:
                small = _compiled_scan_batches(pinned, request)
                if small is None:
                    may_be_small = False
                    continue
                yield from small
                return
            piece_bytes = pinned[0].state.settings.piece_bytes if pinned else 0
            for batches in buffer_batches(_general_scan_batches(pinned, request), piece_bytes):
                has_yielded = True
                yield from batches
            return
        except CorruptFile as error:
            of = next(one for one in pinned if any(file.path == error.path for file in one.segments))
            of.state.quarantine(error)
            if has_yielded:
                raise ShardUnavailable(
                    f"{error.message}; the corruption was detected while reading shard {of.state.shard_id}; retry "
                    "the query"
                ) from error
        except FileNotFoundError as error:
            removed = [one.state.shard_id for one in pinned if one.state.dropped]
            if not removed:
                raise
            if has_yielded and len(pinned) > 1:
                raise ShardUnavailable(
                    f"shard {removed[0]} was removed while it was being read; retry the query"
                ) from error
            if has_yielded:
                return
        finally:
            _unpin(pinned)


def _pin(states: Sequence[ShardState], request: ScanRequest, *, with_backlog: bool) -> list[MeasurementView]:
    pinned: list[MeasurementView] = []
    loose_rows, among_many = 0, len(states) >= _MIN_SHARDS_FOR_COMBINED_SORT
    check_may_scan(len(states) * SHARD_COST)
    try:
        for state in states:
            found = pin_view(state, request.measurement, request, among_many=among_many, with_backlog=with_backlog)
            if found is not None:
                pinned.append(found)
                if found.loose or found.shared_blocks:
                    loose_rows += sum(map(len, found.loose)) + sum(block.rows for block in found.shared_blocks)
                    loose_rows += found.joined_values
                    query_memory.reserve(loose_rows * _UNSORTED_ROW_BYTES)
    except BaseException:
        _unpin(pinned)
        raise
    return pinned


def _unpin(pinned: Sequence[MeasurementView]) -> None:
    for one in pinned:
        if one.segments:
            one.state.unpin(one.segments)


def _compiled_scan_batches(pinned: Sequence[MeasurementView], request: ScanRequest) -> list[ScanChunk] | None:
    """Scan the rows with the compiled fast path, or return None if the NumPy implementation is required."""
    if not pinned:
        return []
    first = pinned[0]
    chosen = SelectedSeries(first.measurement.index, request)
    sources, loose, values, types = first.sources, first.loose, first.values, first.types
    for one in pinned:
        if one.tombstones and chosen.is_affected(one.tombstones):
            return None
        if one is not first:  # The general scan pins the rows again, so the first shard's lists may be extended.
            if one.types != types and any(types.setdefault(key, kind) is not kind for key, kind in one.types.items()):
                return None
            sources += one.sources
            loose += one.loose
            values += one.values
    state = first.state
    fields = list(map(partial(state.catalog.fields.find, request.measurement), types, types.values())) if values else []
    return chosen.scan_small(sources, types, state.settings, loose, values, fields)


def _general_scan_batches(pinned: Sequence[MeasurementView], request: ScanRequest) -> Iterator[ScanChunk]:
    if not pinned:
        return
    chosen = SelectedSeries(pinned[0].measurement.index, request)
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
    """Sort the unsorted in-memory rows of any number of shards into at most one block for a scan to read."""
    if not loose:
        return []
    check_may_scan(sum(map(len, loose)) * (1 + len(types)))
    block = MemoryBlock.from_unsorted(concat_rows(loose, held_types(types, [rows.fields for rows in loose])))
    return [ScanSource.of(block)]


class SelectedSeries:
    """The series selected by a scan request, with methods to read their rows from a list of blocks."""

    def __init__(self, index: SeriesIndex, request: ScanRequest) -> None:
        self._index = index
        self._request = request
        self._series = index.selection(request.measurement, request.predicate, self._select)
        self._numbers = self._series.numbers

    def deletions(self, tombstones: MeasurementTombstones) -> tuple[DeletionMask, ...]:
        """Return the deletion masks that the tombstones produce for the selected series and time range."""
        request = self._request
        masks = deletion_masks(tombstones, self._numbers, self._select, request.min_ns, request.max_ns, self._series)
        if masks:
            check_may_wait()
        return masks

    def is_affected(self, tombstones: MeasurementTombstones) -> bool:
        """Return True if any tombstone applies to the selected series and time range."""
        predicates = tombstones.predicates(self._request.min_ns, self._request.max_ns, self._series)
        return any(affected_series(predicates, self._numbers, self._select))

    def _select(self, predicate: TagPredicate) -> Int64s:
        check_may_scan(len(self._index) // _SERIES_PER_VALUE)
        return self._index.select(predicate)

    def scan_small(
        self,
        sources: list[ScanSource],
        types: dict[str, FieldType],
        settings: StoreSettings,
        loose: list[Rows],
        values: list[dict[int, bytes]],
        fields: list[int],
    ) -> list[ScanChunk] | None:
        """Read the rows with the compiled scan, or return None if it cannot be used. Tombstones are not applied."""
        request, numbers = self._request, self._numbers
        if not len(numbers):
            return []
        if not IS_COMPILED or not request.only_with_values or FieldType.STRING in types.values():
            return None
        max_values = min(_MAX_COMPILED_SCAN_VALUES, settings.piece_bytes // 8)
        if len(numbers) * len(sources) > max_values:
            return None
        found = compiled_scan.read(request, types, numbers, sources, loose, values, fields, max_values)
        return None if found is None else [ScanChunk(self._series, *found)] if found else []

    def scan(self, sources: Sequence[ScanSource], types: Mapping[str, FieldType]) -> Iterator[ScanChunk]:
        """Yield batches of the selected series' rows from ``sources``, reading the fields in ``types``."""
        request = self._request
        if len(self._numbers):
            reader = BlockReader(sources, types, request.min_ns, request.max_ns)
            # The blocks were collected earlier, so all of their series IDs are below the current size of the index.
            wanted = WantedSeries(self._numbers, len(self._index))
            scan = Scan(self._series, wanted, reader, request.only_with_values, request.edge, request.whole_runs)
            yield from scan.pieces()


def _by_types(pinned: Sequence[MeasurementView]) -> list[tuple[dict[str, FieldType], list[MeasurementView]]]:
    """Group shards so that no field has conflicting types within a group."""
    groups: list[tuple[dict[str, FieldType], list[MeasurementView]]] = []
    for one in pinned:
        for types, shards in groups:
            if types == one.types or all(types.get(key, kind) is kind for key, kind in one.types.items()):
                types.update(one.types)
                shards.append(one)
                break
        else:
            groups.append((dict(one.types), [one]))
    return groups
