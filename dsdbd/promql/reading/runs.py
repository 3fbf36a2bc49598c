"""The unordered samples that a shard owner has read for a selection, and their encoding between nodes."""

from __future__ import annotations

from collections.abc import Iterable, Mapping, Sequence
from itertools import compress
from typing import NamedTuple

import msgspec
import numpy as np
import numpy.typing as npt

from dsdbd.decoding import decode_msgpack
from dsdbd.errors import CorruptData
from dsdbd.model.columns import Bools, Column, Int64s
from dsdbd.model.field_type import FieldType
from dsdbd.model.metric_storage import (
    CLASSIC_STALE,
    FIXED_BOUNDS,
    NATIVE,
    SPARSE_BOUNDS,
    STALE,
    STALE_NAN_BITS,
    nonfinite_field,
    nonfinite_values,
)
from dsdbd.promql.histograms.decoding import Packed
from dsdbd.promql.histograms.references import is_histogram, references, rows_of
from dsdbd.promql.histograms.table import Table
from dsdbd.promql.labels import Labels, Matcher, label_value
from dsdbd.promql.reading.stretches import STRETCH_COST, Stretches
from dsdbd.system.memory.large_buffers import copied, packed

Floats = npt.NDArray[np.float64]
SAMPLE_BYTES = 16
SERIES_COST = 32
"""The number of samples that take as much memory and time as the labels of a series."""
SEPARATE_BOUNDS = 0.5
"""What an owner returns for ``SPARSE_BOUNDS`` if the finite buckets are not fields of the point, and so may be classic.

Version 0.4.0 treats it like ``SPARSE_BOUNDS``, and never returns it.
"""


class Runs(NamedTuple):
    """Samples in runs, each of which has one series and ascending timestamps.

    Run i has the labels ``labels[i]`` and the samples from ``starts[i]`` up to ``ends[i]``, of which there is at least
    one. A stale marker is the NaN with ``STALE_NAN_BITS``.
    """

    labels: list[Labels]
    starts: Int64s
    ends: Int64s
    time_ns: Int64s
    values: Floats

    def matching(self, matchers: Sequence[Matcher]) -> Runs:
        """Return the runs whose labels satisfy the matchers."""
        kept = [all(one.matches(label_value(labels, one.name)) for one in matchers) for labels in self.labels]
        return self._replace(labels=list(compress(self.labels, kept)), starts=self.starts[kept], ends=self.ends[kept])


class Outages(NamedTuple):
    """The series of a pair in which the first replica has gaps, without the replica label.

    ``substitutes`` has the samples in these gaps, and ``replicas`` all samples of each replica in order of preference.
    """

    substitutes: list[Runs]
    replicas: list[Runs]


class FoundSamples(msgspec.Struct):
    """The response of a shard owner to a selection.

    Attributes:
        histograms: The values of the marker field ``HISTOGRAM``, with the labels of the bucket ``le="+Inf"``.
        native_histograms: The selected names that lack samples because they are stored as classic histograms.
        downsampled_ns: The longest downsampling interval among the samples, or 0.
        discarded: The cost of the samples that the coordinator has read, but removed as duplicates.
        packed: Runs whose values may refer to the native histograms beside them. ``unpacked`` moves them to ``runs``.
        table: The histograms to which ``runs`` refer. Their size, as a number of samples, is ``table_cost``.
        stretches: Further samples in reduced form, if the selection has a grid.
    """

    runs: list[Runs] = msgspec.field(default_factory=list)
    histograms: list[Runs] = msgspec.field(default_factory=list)
    native_histograms: list[str] = msgspec.field(default_factory=list)
    downsampled_ns: int = 0
    discarded: int = 0
    outages: Outages | None = None
    packed: list[tuple[Runs, Packed]] = msgspec.field(default_factory=list)
    table: Table | None = None
    table_cost: int = 0
    stretches: list[Stretches] = msgspec.field(default_factory=list)

    def has_packed_histograms(self) -> bool:
        """Return False if ``packed`` has only stale markers, which then have no histogram to end."""
        return any(packed.histograms for _, packed in self.packed)

    def cost(self) -> int:
        """Return the number of samples, plus an allowance for the labels."""
        cost, parts = self.table_cost + self.discarded, self.runs + self.histograms
        for runs, histograms in self.packed:
            cost += histograms.cost()
            parts.append(runs)
        for some in self.stretches:
            cost += STRETCH_COST * len(some.series) + SERIES_COST * len(some.labels)
        return cost + sum([len(one.values) + SERIES_COST * len(one.labels) for one in parts])

    def has_sparse_buckets(self) -> bool:
        """Return True if the buckets of a histogram must be completed."""
        return any((one.values != FIXED_BOUNDS).any() for one in self.histograms)

    def size_bytes(self) -> int:
        """Return the approximate size in memory."""
        return self.cost() * SAMPLE_BYTES

    @staticmethod
    def joined(parts: Iterable[FoundSamples]) -> FoundSamples:
        """Combine the responses of several owners."""
        found = FoundSamples()
        for part in parts:
            found.runs += part.runs
            found.packed += part.packed
            found.stretches += part.stretches
            found.histograms += part.histograms
            found.native_histograms += part.native_histograms
            found.downsampled_ns = max(found.downsampled_ns, part.downsampled_ns)
        return found

    def encode(self) -> bytes:
        """Encode the samples for the coordinator."""
        runs, histograms = list(map(_encode_runs, self.runs)), list(map(_encode_runs, self.histograms))
        native = [(_encode_runs(one), offsets.data, data.data) for one, (offsets, data) in self.packed]
        message = runs, histograms, self.native_histograms, self.downsampled_ns, native
        if self.stretches:
            stretches = [
                (one.labels, [np.ascontiguousarray(array).data for array in one[1:]]) for one in self.stretches
            ]
            return packed((*message, stretches), self.size_bytes())
        return packed(message if native else message[:-1], self.size_bytes())  # Version 0.3.0 expects four elements.

    @staticmethod
    def decode(data: bytes) -> FoundSamples:
        """Decode the response of an owner. Raises CorruptData."""
        try:
            runs, histograms, names, interval_ns, native, stretches = decode_msgpack(data, _Encoded)
            decoded = list(map(_decode_runs, runs)), list(map(_decode_runs, histograms))
            found = FoundSamples(*decoded, names, interval_ns, packed=[_decode_packed(*one) for one in native])
            found.stretches = [Stretches.decode(*one) for one in stretches]
        except (msgspec.MsgspecError, ValueError) as error:
            raise CorruptData(f"samples of {len(data)} bytes cannot be decoded: {error}") from error
        return found


_EncodedRuns = tuple[list[Labels], memoryview, memoryview, memoryview, memoryview]


class _Encoded(NamedTuple):
    runs: list[_EncodedRuns]
    histograms: list[_EncodedRuns]
    native_histograms: list[str]
    downsampled_ns: int
    packed: tuple[tuple[_EncodedRuns, memoryview, memoryview], ...] = ()
    stretches: tuple[tuple[list[Labels], list[memoryview]], ...] = ()


def _encode_runs(runs: Runs) -> tuple[object, ...]:
    return msgspec.Raw(msgspec.msgpack.encode(runs.labels)), *[np.ascontiguousarray(array).data for array in runs[1:]]


def _decode_packed(encoded: _EncodedRuns, offsets: memoryview, data: memoryview) -> tuple[Runs, Packed]:
    runs = _decode_runs(encoded)
    histograms = Packed(np.frombuffer(copied(offsets), np.int32), np.frombuffer(data, np.uint8))
    if rows_of(runs.values[is_histogram(runs.values)]).max(initial=-1) >= histograms.histograms:
        raise ValueError("a histogram is missing")
    return runs, histograms


def _decode_runs(encoded: _EncodedRuns) -> Runs:
    # The arrays are copied because they are not aligned in the message.
    starts, ends, time_ns = (np.frombuffer(copied(array), np.int64) for array in encoded[1:4])
    runs = Runs(encoded[0], starts, ends, time_ns, np.frombuffer(copied(encoded[4]), np.float64))
    if not len(runs.labels) == len(starts) == len(ends) or len(time_ns) != len(runs.values):
        raise ValueError("the arrays have different lengths")
    if ((starts < 0) | (ends <= starts) | (ends > len(time_ns))).any():
        raise ValueError("a run is out of range")
    return runs


def sample_values(columns: Mapping[str, Column], field: str, rows: int) -> tuple[Floats, Bools | None]:
    """Combine a field with its marker fields. Return a value for each row, and a mask unless all rows have one."""
    main = columns.get(field)
    if main is None or main.type is FieldType.STRING:
        main = Column.missing(FieldType.FLOAT, rows)
    values: Floats = main.values.astype(np.float64, copy=False)
    valid = main.valid
    ends = (STALE,) if field == NATIVE else (STALE, CLASSIC_STALE)
    for marker in (nonfinite_field(field), *ends):
        column = columns.get(marker)
        if valid is None or column is None or column.type is not FieldType.FLOAT:
            continue
        at = np.flatnonzero(~valid if column.valid is None else column.valid & ~valid)
        if len(at):
            values, valid = values.copy(), valid.copy()
            valid[at] = True
            if marker in ends:
                values.view(np.int64)[at] = STALE_NAN_BITS
            else:
                values[at] = nonfinite_values(column.values[at])
    return values, None if valid is None or valid.all() else valid


def with_histograms(column: Column | None, values: Floats, valid: Bools | None) -> tuple[Packed, Floats, Bools | None]:
    """Return the histograms in a column of ``NATIVE``, and the result of ``sample_values`` with references to them."""
    if column is None or column.type is not FieldType.STRING:
        return Packed.of(()), values, valid
    if column.valid is None:
        return Packed.of(column.values), references(np.arange(len(values))), None
    at, values = np.flatnonzero(column.valid), values.copy()
    values[at] = references(np.arange(len(at)))
    return Packed.of(column.take(at).values), values, None if valid is None else valid | column.valid


def separate_markers(markers: Floats) -> Floats:
    """Return the markers for the values of ``HISTOGRAM`` in a series that has only the bucket ``+Inf``."""
    return np.where(markers == SPARSE_BOUNDS, SEPARATE_BOUNDS, markers)
