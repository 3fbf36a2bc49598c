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
    FIXED_BOUNDS,
    STALE,
    STALE_NAN_BITS,
    nonfinite_field,
    nonfinite_values,
)
from dsdbd.promql.labels import Labels, Matcher, label_value
from dsdbd.system.memory.large_buffers import copied, packed

Floats = npt.NDArray[np.float64]
SAMPLE_BYTES = 16
SERIES_COST = 32
"""The number of samples that take as much memory and time as the labels of a series."""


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


class FoundSamples(msgspec.Struct):
    """The response of a shard owner to a selection.

    Attributes:
        histograms: The values of the marker field ``HISTOGRAM``, with the labels of the bucket ``le="+Inf"``.
        native_histograms: The selected names that have no samples because they are stored as classic histograms.
        downsampled_ns: The longest downsampling interval among the samples, or 0.
        discarded: The cost of the samples that the coordinator has read, but removed as duplicates.
    """

    runs: list[Runs] = msgspec.field(default_factory=list)
    histograms: list[Runs] = msgspec.field(default_factory=list)
    native_histograms: list[str] = msgspec.field(default_factory=list)
    downsampled_ns: int = 0
    discarded: int = 0

    def cost(self) -> int:
        """Return the number of samples, plus an allowance for the labels."""
        return sum(
            [len(one.values) + SERIES_COST * len(one.labels) for one in self.runs + self.histograms], self.discarded
        )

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
            found.histograms += part.histograms
            found.native_histograms += part.native_histograms
            found.downsampled_ns = max(found.downsampled_ns, part.downsampled_ns)
        return found

    def encode(self) -> bytes:
        """Encode the samples for the coordinator."""
        runs, histograms = (
            [(_encoded(one.labels), *[np.ascontiguousarray(array).data for array in one[1:]]) for one in part]
            for part in (self.runs, self.histograms)
        )
        return packed((runs, histograms, self.native_histograms, self.downsampled_ns), self.size_bytes())

    @staticmethod
    def decode(data: bytes) -> FoundSamples:
        """Decode the response of an owner. Raises CorruptData."""
        try:
            runs, histograms, names, interval_ns = decode_msgpack(
                data, tuple[list[_EncodedRuns], list[_EncodedRuns], list[str], int]
            )
            return FoundSamples(list(map(_decode_runs, runs)), list(map(_decode_runs, histograms)), names, interval_ns)
        except (msgspec.MsgspecError, ValueError) as error:
            raise CorruptData(f"samples of {len(data)} bytes cannot be decoded: {error}") from error


_EncodedRuns = tuple[list[Labels], memoryview, memoryview, memoryview, memoryview]


def _encoded(labels: list[Labels]) -> msgspec.Raw:
    return msgspec.Raw(msgspec.msgpack.encode(labels))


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
    for marker in (nonfinite_field(field), STALE):
        column = columns.get(marker)
        if valid is None or column is None or column.type is not FieldType.FLOAT:
            continue
        at = np.flatnonzero(~valid if column.valid is None else column.valid & ~valid)
        if len(at):
            values, valid = values.copy(), valid.copy()
            valid[at] = True
            if marker == STALE:
                values.view(np.int64)[at] = STALE_NAN_BITS
            else:
                values[at] = nonfinite_values(column.values[at])
    return values, None if valid is None or valid.all() else valid
