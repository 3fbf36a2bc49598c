"""Formats decoded field values as line protocol, with one line for each series and timestamp."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from functools import cache
from typing import Any, NamedTuple

import numpy as np
import pyarrow as pa
import pyarrow.compute as pc
from numpy.typing import NDArray

from dsdb_cli.importing.influxdb_files.keys import Name, field_name, series_name
from dsdb_cli.importing.influxdb_files.tsm_file import FIELD_SEPARATOR, BlockType
from dsdb_cli.importing.names import Recoded, text_of
from dsdbd.model.line_protocol.writer import value_texts

BODY_BYTES = 1 << 20

_TEXT = pa.string()
_BYTES = pa.binary()
_OFFSET = pa.int32()


class Cells(NamedTuple):
    """Decoded field values of one type. For each value, ``keys`` has the index of its TSM key (series and field)."""

    type: BlockType
    keys: NDArray[np.int64]
    times_ns: NDArray[np.int64]
    values: Any


class KeyTotal(NamedTuple):
    """The number of values of a field in one series, and their sum if the field is numeric."""

    measurement: str
    field: str
    type: BlockType
    values: int
    sum: float


class Totals(NamedTuple):
    """The value count and sum of each series and field in a batch of points, and its first and last timestamp."""

    keys: Sequence[KeyTotal] = ()
    first_ns: int = 0
    last_ns: int = 0


class MergedCells:
    """Decoded TSM field values, sorted by series and time and ready to be formatted as line protocol.

    If two values have the same series, field and timestamp, the last one wins. The TSM keys in ``keys`` must be sorted,
    so that the fields of a series are adjacent. A value is omitted if line protocol cannot represent the value (counted
    in ``skipped``) or its name (described in ``problems``). ``recoded`` is an example of a string that was not valid
    UTF-8.
    """

    def __init__(self, cells: Sequence[Cells], keys: Sequence[bytes]) -> None:
        self._cells = cells
        self._series, self._fields, self._series_of_key = _split_keys(keys)
        names = (*self._series, *self._fields)
        self.problems = sorted({name.problem for name in names if name.problem})
        self.recoded = next((name.recoded for name in names if name.recoded), "")
        nothing = [np.zeros(0, np.int64)]
        key = np.concatenate([each.keys for each in cells] or nothing)
        times_ns = np.concatenate([each.times_ns for each in cells] or nothing)
        order = np.lexsort((key, times_ns, self._series_of_key[key]))
        key, times_ns = key[order], times_ns[order]
        newest = np.ones(len(key), np.bool_)
        newest[:-1] = (key[1:] != key[:-1]) | (times_ns[1:] != times_ns[:-1])
        kept = newest & np.concatenate([_expressible(each) for each in cells] or [newest])[order]
        lost = newest & ~kept
        self.skipped = self._totals(order[lost], key[lost], times_ns[lost])
        if self.problems:
            pairs = zip(self._series_of_key.tolist(), self._fields, strict=True)
            kept &= np.array([not (self._series[number].problem or field.problem) for number, field in pairs])[key]
        if not kept.all():
            order, key, times_ns = order[kept], key[kept], times_ns[kept]
        self._order, self._key, self._times_ns = order, key, times_ns

    def _line_starts(self) -> NDArray[np.int64]:
        series, times_ns = self._series_of_key[self._key], self._times_ns
        return np.flatnonzero(np.append([True], (series[1:] != series[:-1]) | (times_ns[1:] != times_ns[:-1])))

    def lines(self) -> Any:
        """Return an Arrow array with one line of line protocol for each series and timestamp."""
        if not len(self._order):
            return pa.array([], _BYTES)
        starts = self._line_starts()
        values = pa.concat_arrays([value_texts(self._as_arrow(each)).cast(_BYTES) for each in self._cells])
        names = pa.array([field.text for field in self._fields], _BYTES)
        fields = pc.binary_join_element_wise(names.take(pa.array(self._key)), values.take(pa.array(self._order)), b"")
        rows = pa.ListArray.from_arrays(pa.array(np.append(starts, len(self._order)), _OFFSET), fields)
        series = pa.array([name.text for name in self._series], _BYTES)
        keys = series.take(pa.array(self._series_of_key[self._key[starts]]))
        times = pa.array(self._times_ns[starts]).cast(_TEXT).cast(_BYTES)
        return pc.binary_join_element_wise(keys, b" ", pc.binary_join(rows, b","), b" ", times, b"\n", b"")

    def totals(self, line_limit: int | None = None) -> Totals:
        """Return the value count and sum of each series and field, in all points or in the first ``line_limit``."""
        stop = len(self._order)
        if line_limit is not None and line_limit < len(starts := self._line_starts()):
            stop = min(stop, int(starts[line_limit]))
        return self._totals(self._order[:stop], self._key[:stop], self._times_ns[:stop])

    def _totals(self, order: NDArray[np.int64], key: NDArray[np.int64], times_ns: NDArray[np.int64]) -> Totals:
        if not len(order):
            return Totals()
        types = np.zeros(len(self._fields), np.int64)
        numbers = []
        for each in self._cells:
            types[each.keys] = each.type
            is_number = each.type not in (BlockType.STRING, BlockType.BOOLEAN)
            values = each.values.astype(np.uint64) if each.type is BlockType.UNSIGNED else each.values
            numbers.append(values.astype(np.float64) if is_number else np.zeros(len(each.keys)))
        counts = np.bincount(key, minlength=len(types))
        sums = np.bincount(key, np.concatenate(numbers)[order], len(types))
        columns = (self._series_of_key.tolist(), self._fields, types.tolist(), counts.tolist(), sums.tolist())
        keys = [
            KeyTotal(self._series[number].plain, field.plain, BlockType(kind), count, total)
            for number, field, kind, count, total in zip(*columns, strict=True)
            if count
        ]
        return Totals(keys, int(times_ns.min()), int(times_ns.max()))

    def _as_arrow(self, cells: Cells) -> Any:
        """Return the values with all strings converted to UTF-8. InfluxDB allows arbitrary bytes, but DSDB does not."""
        try:
            return cells.values.cast(_TEXT) if cells.type is BlockType.STRING else pa.array(cells.values)
        except pa.ArrowInvalid:
            texts = [text_of(value) for value in cells.values.to_pylist()]
            self.recoded = self.recoded or next((text for text in texts if isinstance(text, Recoded)), "")
            return pa.array(texts, _TEXT)


def bodies(lines: Any, done: int) -> Iterator[tuple[bytes, int]]:
    """Split line protocol into the bodies of write requests and their line counts, after the first ``done`` lines."""
    _, offsets, data = lines.buffers()
    stops = np.frombuffer(offsets, np.int32, len(lines) + 1) if len(lines) else np.zeros(1, np.int32)
    while done < len(lines):
        following = max(done + 1, int(np.searchsorted(stops, stops[done] + BODY_BYTES, "right")) - 1)
        yield bytes(memoryview(data)[stops[done] : stops[following]]), following - done
        done = following


def _split_keys(keys: Sequence[bytes]) -> tuple[list[Name], list[Name], NDArray[np.int64]]:
    """Split TSM keys into series and field. Return the distinct series, and each key's field and series index."""
    series: list[Name] = []
    converted = cache(field_name)
    fields, numbers, previous = [], [], None
    for key in keys:
        one, _, name = key.partition(FIELD_SEPARATOR)
        if one != previous:
            series.append(series_name(one))
            previous = one
        fields.append(converted(name))
        numbers.append(len(series) - 1)
    return series, fields, np.array(numbers, np.int64)


def _expressible(cells: Cells) -> NDArray[np.bool_]:
    """Return a mask of the values that line protocol can represent.

    DSDB has no unsigned integers, so unsigned values must fit in a signed 64-bit integer.
    """
    if cells.type is BlockType.FLOAT:
        return np.asarray(np.isfinite(cells.values))
    return np.asarray(cells.values >= 0) if cells.type is BlockType.UNSIGNED else np.ones(len(cells.keys), np.bool_)
