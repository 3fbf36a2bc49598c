"""Theta sketches, which count the distinct members of many sets in one array.

A set keeps the hashes below its limit. The count is exact until the limit has to be lowered. With k hashes left, its
standard error is 1 / sqrt(k). Manifests and other nodes hold these hashes, so the hash functions must not change.
"""

from __future__ import annotations

from collections.abc import Container, Iterable, Sequence
from itertools import compress
from typing import Any, NamedTuple

import numpy as np
import pyarrow as pa
import pyarrow.compute as pc

from dsdbd.model.columns import Bools, Int64s
from dsdbd.model.digest import UInt64s, string_hashes
from dsdbd.storage.inventory.tags import TagTable, marks

_HASH_BITS = 40
_HASH_END = 1 << _HASH_BITS
_SERIES_HASHES, _TAG_HASHES = 1_024, 256
"""The number of hashes that are kept of a measurement's series, and of a tag's values."""
_LARGEST_SETS, _LARGEST_SET_HASHES = 32, 16_384
"""The largest sets matter most, and keep more hashes."""
_EXAMPLES, _EXAMPLE_LENGTH = 3, 64
_LABEL_BYTES, _EXAMPLE_BYTES = 200, 80
_MERGE_BYTES = 16 << 20

Label = tuple[str, str]
"""A measurement and a tag key. The empty key stands for the measurement's series."""


class Sketches(NamedTuple):
    """The sketches of either series or tag values, in a form that MessagePack can encode.

    Attributes:
        limits: The exclusive upper bound on the hashes of each set, as int64.
        entries: Ascending int64 numbers, each of which is an index into ``labels`` followed by the bits of a hash.
        examples: The tag values that have the first entries of each set. Series have none.
    """

    labels: Sequence[Label] = ()
    limits: bytes = b""
    entries: bytes = b""
    examples: Sequence[str] = ()

    @property
    def size_bytes(self) -> int:
        """The approximate memory used by the sketches."""
        return len(self.entries) + _LABEL_BYTES * len(self.labels) + _EXAMPLE_BYTES * len(self.examples)

    def counts(self) -> dict[Label, int]:
        """Return the number of distinct members of each set."""
        estimates = self._sizes() * (_HASH_END / _array(self.limits))
        return dict(zip(self.labels, np.rint(estimates).astype(np.int64).tolist(), strict=True))

    def examples_by_label(self) -> dict[Label, Sequence[str]]:
        """Return a few members of each set."""
        ends = np.minimum(self._sizes(), _EXAMPLES).cumsum().tolist()
        return {label: self.examples[at:end] for label, at, end in zip(self.labels, [0, *ends], ends, strict=False)}

    def without(self, measurements: Container[str]) -> Sketches:
        """Return the sketches of all other measurements."""
        kept, sizes = np.array([name not in measurements for name, _ in self.labels], np.bool_), self._sizes()
        return Sketches(
            list(compress(self.labels, kept)),
            _encoded(_array(self.limits)[kept]),
            _encoded(self._renumbered(kept.cumsum() - 1)[kept.repeat(sizes)]),
            list(compress(self.examples, kept.repeat(np.minimum(sizes, _EXAMPLES)))),
        )

    def _sizes(self) -> Int64s:
        return np.diff(_starts(_array(self.entries), len(self.labels)))

    def _renumbered(self, numbers: Int64s) -> Int64s:
        return _array(self.entries) + ((numbers - np.arange(len(numbers))) << _HASH_BITS).repeat(self._sizes())

    @staticmethod
    def union(some: Iterable[Sketches]) -> Sketches:
        """Unite the sets that have the same label."""
        parts = [one for one in some if one.labels]
        if len(parts) < 2:
            return parts[0] if parts else Sketches()
        labels: dict[Label, int] = {}
        numbers = [np.array([labels.setdefault(label, len(labels)) for label in one.labels]) for one in parts]
        limits = np.full(len(labels), _HASH_END)
        np.minimum.at(limits, np.concatenate(numbers), np.concatenate([_array(one.limits) for one in parts]))
        entries = list(map(Sketches._renumbered, parts, numbers))
        united = _trimmed(list(labels), limits, _distinct(np.concatenate(entries)))
        if not (texts := [text for one in parts for text in one.examples]):
            return united
        known = np.concatenate([own[_firsts(one._sizes())] for one, own in zip(parts, entries, strict=True)])
        return united._replace(examples=[texts[at] for at in _positions(united._example_entries(), known).tolist()])

    def _example_entries(self) -> Int64s:
        return _array(self.entries)[_firsts(self._sizes())]

    @staticmethod
    def of(names: Sequence[str], measurements: Int64s, tags: TagTable) -> tuple[Sketches, Sketches]:
        """Sketch the series and the tag values of a table. ``measurements`` has each row's index into ``names``."""
        of_series, found, keys = np.zeros(tags.count, np.uint64), [], tags.names()
        for key, seed in zip(keys, string_hashes(pa.array(keys, pa.large_string())) | np.uint64(1), strict=True):
            rows, codes, values = tags.tag(key)
            if len(codes) < len(values):
                codes, values = np.arange(len(codes)), values.take(codes)
            hashes = string_hashes(values)
            of_rows = hashes.take(codes)
            of_series[rows] += of_rows * seed
            one = _sketched(names, key, measurements[rows], of_rows)
            texts = values.take(_positions(one._example_entries() % _HASH_END, _shortened(hashes)))
            found.append(one._replace(examples=pc.utf8_slice_codeunits(texts, 0, _EXAMPLE_LENGTH).to_pylist()))
        return _sketched(names, "", measurements, of_series), Sketches.union(found)


class SketchUnion:
    """Unites any number of sketches in bounded memory."""

    def __init__(self, some: Iterable[Sketches] = ()) -> None:
        self._parts: list[Sketches] = []
        self._last = Sketches()
        self._waiting_bytes = 0
        for sketches in some:
            self.add(sketches)

    def add(self, sketches: Sketches) -> None:
        """Add sketches. Those of consecutive shards and of replicas are often equal."""
        if sketches != self._last:
            self._parts.append(sketches)
            self._last = sketches
            self._waiting_bytes += sketches.size_bytes
            if self._waiting_bytes > max(_MERGE_BYTES, 2 * self._parts[0].size_bytes):
                self.result()

    def result(self) -> Sketches:
        """Return the union."""
        self._parts, self._waiting_bytes = [Sketches.union(self._parts)], 0
        return self._parts[0]


def _array(data: bytes) -> Int64s:
    return np.frombuffer(data, "<i8")


def _encoded(array: Int64s) -> bytes:
    return array.astype("<i8", copy=False).tobytes()


def _shortened(hashes: UInt64s) -> Int64s:
    return (hashes >> np.uint64(64 - _HASH_BITS)).view(np.int64)


def _distinct(entries: Int64s) -> Int64s:
    entries.sort()
    is_new: Bools = np.ones(len(entries), np.bool_)
    is_new[1:] = entries[1:] != entries[:-1]
    return entries[is_new]


def _starts(entries: Int64s, sets: int) -> Int64s:
    return entries.searchsorted(np.arange(sets + 1) << _HASH_BITS)


def _firsts(sizes: Int64s, most: Any = _EXAMPLES) -> Bools:
    """Return a mask of the first ``most`` entries of each set."""
    kept = np.minimum(sizes, most)
    return np.tile([True, False], len(sizes)).repeat(np.stack([kept, sizes - kept], axis=1).ravel())


def _positions(wanted: Int64s, known: Int64s) -> Int64s:
    """Return a position in ``known`` for each wanted number."""
    candidates: Int64s = np.flatnonzero(np.asarray(pc.is_in(known, pa.array(wanted))))
    places: Int64s = np.asarray(pc.index_in(wanted, pa.array(known[candidates])), np.int64)
    return candidates[places]


def _sketched(names: Sequence[str], key: str, measurements: Int64s, hashes: UInt64s) -> Sketches:
    used = marks(measurements, len(names))
    labels = [(names[at], key) for at in np.flatnonzero(used).tolist()]
    entries = ((used.cumsum() - 1) << _HASH_BITS).take(measurements) | _shortened(hashes)
    return _trimmed(labels, np.full(len(labels), _HASH_END), _distinct(entries))


def _trimmed(labels: list[Label], limits: Int64s, entries: Int64s) -> Sketches:
    """Lower the limits of the sets that have too many entries, and remove the entries beyond the limits."""
    starts = _starts(entries, len(labels))
    sizes = entries.searchsorted((np.arange(len(labels)) << _HASH_BITS) + limits) - starts[:-1]
    most = np.full(len(labels), _TAG_HASHES if labels and labels[0][1] else _SERIES_HASHES)
    most[np.argsort(sizes / limits, kind="stable")[-_LARGEST_SETS:]] = _LARGEST_SET_HASHES
    is_full = sizes > most
    limits[is_full] = entries[(starts[:-1] + most)[is_full]] % _HASH_END
    return Sketches(labels, _encoded(limits), _encoded(entries[_firsts(np.diff(starts), np.minimum(sizes, most))]))
