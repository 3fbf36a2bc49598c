"""Encodes results in the JSON format of Prometheus' HTTP API."""

from __future__ import annotations

from collections.abc import Collection, Iterable, Iterator
from typing import Any

import msgspec
import numpy as np

from dsdbd.model.columns import Int64s
from dsdbd.promql.evaluation.evaluator import Value
from dsdbd.promql.evaluation.vector import Vector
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
        if chosen := sorted(note for note in notes if note.startswith("PromQL info") == is_info):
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


def query_data(value: Value, time_ms: int) -> Iterator[bytes]:
    """Yield the result of a query. Anything but a range vector is a value at a single step, ``time_ms``."""
    time = _seconds(np.array([time_ms]))[0]
    if isinstance(value, Samples):
        yield b'{"resultType":"matrix","result":['
        yield from _matrix(value)
    elif isinstance(value, Vector):
        yield b'{"resultType":"vector","result":['
        for start in range(0, len(value.labels), _ENTRIES_AT_ONCE):
            rows = slice(start, start + _ENTRIES_AT_ONCE)
            pairs = zip(value.labels[rows], number_texts(value.values[rows, 0]), strict=True)
            entries = [
                b'{"metric":%b,"value":[%b,"%b"]}' % (_encode(dict(labels)), time, text) for labels, text in pairs
            ]
            yield (b"," if start else b"") + b",".join(entries)
    elif isinstance(value, str):
        yield b'{"resultType":"string","result":[%b,%b' % (time, _encode(value))
    else:
        yield b'{"resultType":"scalar","result":[%b,"%b"' % (time, number_texts(value)[0])
    yield b"]}"


def _matrix(samples: Samples) -> Iterator[bytes]:
    """Yield the series that have samples."""
    offsets, opening = samples.offsets.tolist(), b'{"metric":'
    known_ms, template = samples.time_ms[:0], b""
    for labels, start, end in zip(samples.labels, offsets, offsets[1:], strict=False):
        for first in range(start, end, _SAMPLES_AT_ONCE):
            rows = slice(first, min(first + _SAMPLES_AT_ONCE, end))
            # The series of a range query usually have equal timestamps.
            if samples.time_ms[rows].tobytes() != known_ms.tobytes():
                known_ms = samples.time_ms[rows]
                template = b"[" + b',"%b"],['.join(_seconds(known_ms)) + b',"%b"]'
            head = b'%b%b,"values":[' % (opening, _encode(dict(labels))) if first == start else b","
            yield head + template % tuple(number_texts(samples.values[rows])) + (b"]}" if rows.stop == end else b"")
            opening = b',{"metric":'


def _seconds(time_ms: Int64s) -> list[bytes]:
    return _encode((time_ms / 1000 if (time_ms % 1000).any() else time_ms // 1000).tolist())[1:-1].split(b",")


def number_texts(values: Floats) -> list[bytes]:
    """Format one or more values as Prometheus does: with the fewest digits, and an exponent only if extreme."""
    numbers = values.tolist()
    encoded = _encode(numbers)
    texts = (encoded[1:-1] + b",").replace(b".0,", b",").split(b",")[:-1]
    if b"e" in encoded or b"null" in encoded:
        return [
            _unusual(number) if b"e" in text or text == b"null" else text
            for text, number in zip(texts, numbers, strict=True)
        ]
    return texts


def _unusual(number: Any) -> bytes:
    text = repr(number)
    if 1e-6 <= abs(number) < 1e21:
        text = np.format_float_positional(number, trim="-")
    return _NOT_FINITE.get(text, text).encode()
