"""Encodes results in the JSON format of Prometheus' HTTP API."""

from __future__ import annotations

from collections.abc import Collection, Iterable, Iterator

import msgspec
import numpy as np

from dsdbd.model.columns import Int64s
from dsdbd.promql import kernel
from dsdbd.promql.errors import Info
from dsdbd.promql.evaluation.evaluator import Value
from dsdbd.promql.evaluation.vector import Vector
from dsdbd.promql.histograms.layout import CUSTOM
from dsdbd.promql.histograms.references import is_histogram, rows_of
from dsdbd.promql.histograms.table import Table, portions
from dsdbd.promql.labels import Labels
from dsdbd.promql.reading.runs import Floats
from dsdbd.promql.reading.samples import Samples

_encode = msgspec.json.Encoder().encode
_SAMPLES_AT_ONCE = 20_000
_ENTRIES_AT_ONCE = 2_000
_MAX_NOTES = 10
_NOT_FINITE = {"nan": "NaN", "inf": "+Inf", "-inf": "-Inf"}


def document(data: Iterable[bytes], notes: Collection[str] = ()) -> Iterator[bytes]:
    """Yield a successful response, given the parts of its ``data`` and any warnings and informational notes."""
    yield b'{"status":"success","data":'
    yield from data
    for key, is_info in ((b"warnings", False), (b"infos", True)) if notes else ():
        if chosen := sorted(str(note) for note in notes if isinstance(note, Info) == is_info):
            yield b',"%b":%b' % (key, _encode(chosen[:_MAX_NOTES]))
    yield b"}"


def error_document(kind: str, message: str) -> bytes:
    """Return the response for an error of one of Prometheus' error types."""
    return _encode({"status": "error", "errorType": kind, "error": message})


def listing(entries: list[Labels] | list[str]) -> Iterator[bytes]:
    """Yield an array of label sets or strings."""
    yield b"["
    for start in range(0, len(entries), _ENTRIES_AT_ONCE):
        part = [one if isinstance(one, str) else dict(one) for one in entries[start : start + _ENTRIES_AT_ONCE]]
        yield (b"," if start else b"") + _encode(part)[1:-1]
    yield b"]"


def query_data(value: Value, time_ms: int, table: Table | None = None) -> Iterator[bytes]:
    """Yield the result of a query. Anything but a range vector is a value at a single step, ``time_ms``."""
    if table and isinstance(value, Samples | Vector) and is_histogram(value.values).any():
        is_range = isinstance(value, Samples)
        yield b'{"resultType":"%b","result":[' % (b"matrix" if is_range else b"vector")
        samples = value if isinstance(value, Samples) else value.samples(np.array([time_ms]))
        yield from _with_histograms(samples.pruned(), table, is_range)
    elif isinstance(value, Samples):
        yield b'{"resultType":"matrix","result":['
        yield from _matrix(value)
    elif isinstance(value, Vector):
        yield b'{"resultType":"vector","result":['
        for start in range(0, len(value.labels), _ENTRIES_AT_ONCE):
            rows = slice(start, start + _ENTRIES_AT_ONCE)
            pairs = zip(value.labels[rows], _single_points(time_ms, value.values[rows, 0]), strict=True)
            entries = [b'{"metric":%b,"value":[%b]}' % (_encode(dict(labels)), text) for labels, text in pairs]
            yield (b"," if start else b"") + b",".join(entries)
    elif isinstance(value, str):
        yield b'{"resultType":"string","result":[%b,%b' % (_seconds(time_ms).encode(), _encode(value))
    else:
        yield b'{"resultType":"scalar","result":[%b' % _single_points(time_ms, value)[0]
    yield b"]}"


def _matrix(samples: Samples) -> Iterator[bytes]:
    """Yield the series that have samples."""
    offsets, opening = samples.offsets.tolist(), b'{"metric":'
    for labels, start, end in zip(samples.labels, offsets, offsets[1:], strict=False):
        for first in range(start, end, _SAMPLES_AT_ONCE):
            stop = min(first + _SAMPLES_AT_ONCE, end)
            head = b'%b%b,"values":[' % (opening, _encode(dict(labels))) if first == start else b","
            yield head + points(samples.time_ms, samples.values, first, stop) + (b"]}" if stop == end else b"")
            opening = b',{"metric":'


def _with_histograms(samples: Samples, table: Table, is_range: bool) -> Iterator[bytes]:
    """Yield series whose samples may be native histograms."""
    mask = is_histogram(samples.values)
    floats, histograms = samples.where(~mask), _histograms(table, samples.time_ms[mask], rows_of(samples.values[mask]))
    offsets, counts = floats.offsets.tolist(), np.diff(samples.offsets - floats.offsets).tolist()
    opening, closing = (b's":[', b"]") if is_range else (b'":', b"")
    for row, (labels, start, end) in enumerate(zip(samples.labels, offsets, offsets[1:], strict=False)):
        yield b'%b{"metric":%b' % (b"," if row else b"", _encode(dict(labels)))
        for first in range(start, end, _SAMPLES_AT_ONCE):
            stop = min(first + _SAMPLES_AT_ONCE, end)
            yield (b',"value' + opening if first == start else b",") + points(*floats[2:], first, stop)
        yield closing if start < end else b""
        for number in range(counts[row]):
            yield (b"," if number else b',"histogram' + opening) + next(histograms)
        yield closing + b"}" if counts[row] else b"}"


def _histograms(table: Table, time_ms: Int64s, rows: Int64s) -> Iterator[bytes]:
    """Yield each histogram with its timestamp."""
    table.charge = lambda _added, _processed: None
    for part in portions(table.heads["size"][rows] * 8):
        encoded, times = [b""] * len(rows[part]), time_ms[part].tolist()
        for at, layout, whole in table.blocks(rows[part]):
            heads, all_keys, counts = whole.where(whole.counts != 0)
            keys, places = np.unique(all_keys, return_inverse=True)
            lower, upper = layout.bounds(keys)
            # A bucket includes its upper bound (0), its lower bound (1) or both (3).
            is_closed = lower == -np.inf if layout.schema == CUSTOM else keys == 0
            ranges = zip(np.where(is_closed, 3, keys < 0).tolist(), _numbers(lower), _numbers(upper), strict=True)
            openings = np.array([b"%d,%b,%b," % one for one in ranges], object)[places].tolist()
            buckets = list(map(bytes.__add__, openings, _numbers(counts)))
            totals = zip(_numbers(heads["count"]), _numbers(heads["sum"]), strict=True)
            for index, (start, size), own in zip(at.tolist(), heads[["start", "size"]].tolist(), totals, strict=True):
                listed = b',"buckets":[[%b]]' % b"],[".join(buckets[start : start + size]) if size else b""
                encoded[index] = b'[%b,{"count":%b,"sum":%b%b}]' % (_seconds(times[index]).encode(), *own, listed)
        yield from encoded


def _numbers(values: Floats) -> list[bytes]:
    """Encode each value as a JSON string."""
    count = len(values)
    return points(np.zeros(count, np.int64), values.copy(), 0, count)[3:-1].split(b"],[0,") if count else []


def _single_points(time_ms: int, values: Floats) -> list[bytes]:
    """Encode each value with the timestamp, without the enclosing brackets."""
    return points(np.full(len(values), time_ms), values.copy(), 0, len(values))[1:-1].split(b"],[")


def points(time_ms: Int64s, values: Floats, start: int, stop: int) -> bytes:
    """Encode the samples from ``start`` up to ``stop`` as JSON arrays, separated by commas."""
    if kernel.IS_COMPILED:
        return kernel.compiled.points(time_ms, values, start, stop)
    pairs = zip(time_ms[start:stop].tolist(), values[start:stop].tolist(), strict=True)
    return ",".join([f'[{_seconds(time)},"{_number(value)}"]' for time, value in pairs]).encode()


def _seconds(time_ms: int) -> str:
    seconds, rest = divmod(abs(time_ms), 1000)
    return f"{'-' * (time_ms < 0)}{seconds}.{rest:03}".rstrip("0").rstrip(".")


def _number(value: float) -> str:
    """Format a value as Prometheus does: with the fewest digits, and with an exponent only if it is extreme."""
    text = repr(value).removesuffix(".0")
    if "e" in text and 1e-6 <= abs(value) < 1e21:
        return np.format_float_positional(value, trim="-")
    return _NOT_FINITE.get(text, text)
