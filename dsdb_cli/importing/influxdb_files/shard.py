"""Merges the files of an InfluxDB shard and yields its points as line protocol, in batches of bounded size.

Each TSM file and each group of WAL entries is a layer. If two layers have a value for the same field and timestamp, the
later layer wins. Keys are sorted within a layer, so merging the layers by key brings the fields of a series together. A
series that is too large for one batch is split by time.
"""

from __future__ import annotations

import heapq
from collections.abc import Callable, Iterator, Sequence
from itertools import groupby
from typing import Any, NamedTuple

import numpy as np
import pyarrow as pa
from numpy.typing import NDArray

from dsdb_cli.importing.influxdb_files.layers import Layer
from dsdb_cli.importing.influxdb_files.lines import Cells, MergedCells
from dsdb_cli.importing.influxdb_files.number_blocks import decode_integers, decode_times
from dsdb_cli.importing.influxdb_files.tombstones import FIRST_NS
from dsdb_cli.importing.influxdb_files.tsm_file import FIELD_SEPARATOR, Block, BlockLocation, BlockType, CorruptTsmFile
from dsdb_cli.importing.influxdb_files.value_blocks import decode_booleans, decode_floats, decode_strings
from dsdb_cli.importing.influxdb_files.write_ahead_log import Report, decode_wal_blocks
from dsdb_cli.importing.wire import CorruptBlock
from dsdbd.model.timestamps import format_rfc3339nano

BATCH_POINTS = 500_000
"""The number of values decoded per batch. A batch and its line protocol use about 200 MB."""

_STRING_BYTES_PER_VALUE = 16  # for the batch size, this many compressed string bytes count as one value


class Start(NamedTuple):
    """The position in an InfluxDB shard at which a batch of points starts.

    It consists of the number of series that were read completely, and the first timestamp to read in the next series.
    """

    series: int = 0
    first_ns: int = FIRST_NS


class Batch(NamedTuple):
    """A batch of points from an InfluxDB shard. Reading the shard from ``start`` reproduces the same batch."""

    start: Start
    cells: MergedCells


class _Run(NamedTuple):
    """An encoded TSM or WAL block, of which only the values from ``first_ns`` to ``last_ns`` are needed."""

    layer: int
    key: bytes
    place: BlockLocation
    block: Block
    first_ns: int
    last_ns: int


class _Part(NamedTuple):
    """The encoded TSM and WAL blocks of one series, or of one time range of a series that is too large for a batch."""

    start: Start
    runs: list[_Run]


class ShardReader:
    """Reads the points of an InfluxDB shard in a time range, by merging its TSM files and WAL entries.

    ``layers`` must be ordered oldest first. Corrupt blocks are reported and skipped. ``has_older`` becomes true if the
    shard has points before ``first_ns``.
    """

    def __init__(self, layers: Sequence[Layer], first_ns: int, last_ns: int, report: Report) -> None:
        self._layers = layers
        self._first_ns = first_ns
        self._last_ns = last_ns
        self._report = report
        self.has_older = False
        self._read_bytes = 0

    @property
    def share_read(self) -> float:
        """The fraction of the shard's block data that has been read, from 0 to 1."""
        return min(1.0, self._read_bytes / (sum(layer.size_bytes for layer in self._layers) or 1))

    def batches(self, start: Start) -> Iterator[Batch]:
        """Yield all points from position ``start`` onwards, in batches of about ``BATCH_POINTS`` values."""
        parts: list[_Part] = []
        weight = 0
        for part in self._parts(start):
            added = sum(map(_weight, part.runs))
            if parts and weight + added > BATCH_POINTS:
                yield self._batch(parts)
                parts, weight = [], 0
            parts.append(part)
            weight += added
        if parts:
            yield self._batch(parts)

    # --- reading

    def _parts(self, start: Start) -> Iterator[_Part]:
        merged = heapq.merge(*(self._fields(number) for number in range(len(self._layers))))
        for number, (_, fields) in enumerate(groupby(merged, lambda field: field[0].partition(FIELD_SEPARATOR)[0])):
            if number < start.series:
                continue
            first_ns = max(self._first_ns, start.first_ns) if number == start.series else self._first_ns
            places = sorted((place, layer, key) for key, layer, found in fields for place in found)
            self.has_older |= any(place.first_ns < self._first_ns for place, _, _ in places)
            wanted = [each for each in places if each[0].last_ns >= first_ns and each[0].first_ns <= self._last_ns]
            yield from self._split_series(number, first_ns, wanted)

    def _fields(self, layer: int) -> Iterator[tuple[bytes, int, list[BlockLocation]]]:
        try:
            for key, _, places in self._layers[layer].fields():
                yield key, layer, places
        except CorruptTsmFile as error:
            self._report(self._layers[layer].name, error.offset, str(error))

    def _split_series(
        self, series: int, first_ns: int, places: list[tuple[BlockLocation, int, bytes]]
    ) -> Iterator[_Part]:
        """Yield the blocks of a series, split into time ranges of about ``BATCH_POINTS`` values, oldest first."""
        runs: list[_Run] = []
        following = 0
        while following < len(places):
            weight, first_index = sum(map(_weight, runs)), following
            while following < len(places) and (
                following == first_index or weight < BATCH_POINTS or places[following][0].first_ns <= first_ns
            ):
                place, layer, key = places[following]
                following += 1
                if (block := self._block(layer, key, place)) is not None:
                    runs.append(_Run(layer, key, place, block, first_ns, self._last_ns))
                    weight += _weight(runs[-1])
            last_ns = places[following][0].first_ns - 1 if following < len(places) else self._last_ns
            if runs:
                yield _Part(Start(series, first_ns), [run._replace(first_ns=first_ns, last_ns=last_ns) for run in runs])
            first_ns = last_ns + 1
            runs = [run for run in runs if run.place.last_ns >= first_ns]

    def _block(self, layer: int, key: bytes, place: BlockLocation) -> Block | None:
        self._read_bytes += place.size_bytes
        try:
            return self._layers[layer].block(place)
        except CorruptTsmFile as error:
            self._report_block(layer, key, place, str(error))
            return None

    def _report_block(self, layer: int, key: bytes, place: BlockLocation, cause: str) -> None:
        series, _, field = key.partition(FIELD_SEPARATOR)
        first, last = (format_rfc3339nano(time_ns - time_ns % 10**9) for time_ns in (place.first_ns, place.last_ns))
        lost = f"{field.decode(errors='replace')} of {series.decode(errors='replace')} from {first} to {last}"
        self._report(self._layers[layer].name, place.offset, f"a block is corrupt: {cause}. It contained {lost}")

    # --- decoding

    def _batch(self, parts: Sequence[_Part]) -> Batch:
        runs = [run for part in parts for run in part.runs]
        keys = sorted({run.key for run in runs}, key=lambda key: key.partition(FIELD_SEPARATOR))
        numbers = {key: number for number, key in enumerate(keys)}
        runs.sort(key=lambda run: run.layer)
        groups: dict[tuple[BlockType, bool], list[_Run]] = {}
        for run in runs:
            groups.setdefault((run.block.type, run.block.times is None), []).append(run)
        cells = [found for group in groups.values() for found in self._decode(group, numbers)]
        return Batch(parts[0].start, MergedCells(cells, keys))

    def _decode(self, runs: list[_Run], numbers: dict[bytes, int]) -> list[Cells]:
        """Decode blocks of one type. If decoding fails, bisect the blocks to find and report the corrupt ones."""
        try:
            return [self._decoded(runs, numbers)]
        except CorruptBlock as error:
            if len(runs) > 1:
                half = len(runs) // 2
                return self._decode(runs[:half], numbers) + self._decode(runs[half:], numbers)
            self._report_block(runs[0].layer, runs[0].key, runs[0].place, str(error))
            return []

    def _decoded(self, runs: list[_Run], numbers: dict[bytes, int]) -> Cells:
        kind = runs[0].block.type
        counts = np.array([run.block.length for run in runs])
        times_ns, values = _decode_blocks([run.block for run in runs], counts)
        keys = np.repeat([numbers[run.key] for run in runs], counts)
        wanted = np.repeat([run.first_ns for run in runs], counts) <= times_ns
        wanted &= np.repeat([run.last_ns for run in runs], counts) >= times_ns
        for run, stop in zip(runs, np.cumsum(counts).tolist(), strict=True):
            for first_ns, last_ns in self._layers[run.layer].deleted.get(run.key, ()):
                found = times_ns[stop - run.block.length : stop]
                wanted[stop - run.block.length : stop] &= (found < first_ns) | (found > last_ns)
        if wanted.all():
            return Cells(kind, keys, times_ns, values)
        kept = values.filter(pa.array(wanted)) if kind is BlockType.STRING else values[wanted]
        return Cells(kind, keys[wanted], times_ns[wanted], kept)


def _weight(run: _Run) -> int:
    return run.block.length + len(run.block.values) // _STRING_BYTES_PER_VALUE


_VALUE_DECODERS: dict[BlockType, Callable[[Sequence[bytes], NDArray[np.int64]], Any]] = {
    BlockType.FLOAT: decode_floats,
    BlockType.INTEGER: decode_integers,
    BlockType.BOOLEAN: decode_booleans,
    BlockType.STRING: decode_strings,
    BlockType.UNSIGNED: decode_integers,
}


def _decode_blocks(blocks: Sequence[Block], counts: NDArray[np.int64]) -> tuple[NDArray[np.int64], Any]:
    """Return the timestamps and values of blocks of one type, which are either all TSM blocks or all WAL blocks."""
    kind, values = blocks[0].type, [block.values for block in blocks]
    times = [block.times for block in blocks if block.times is not None]
    if not times:
        return decode_wal_blocks(kind, values, counts)
    return decode_times(times, counts), _VALUE_DECODERS[kind](values, counts)
