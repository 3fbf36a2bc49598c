"""Encoding of query results as MessagePack, as InfluxDB 1.x does for ``Accept: application/x-msgpack``.

MessagePack arrays start with their length, so rows are encoded as they arrive but the document is only sent once it is
complete. The document size is limited. Chunked responses need little memory, because each chunk is a separate document.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Sequence
from itertools import repeat
from typing import Any

import msgspec
import numpy as np

from dsdbd.errors import RequestError
from dsdbd.limits import ENCODE_CELLS, ENCODE_ROWS, MAX_MSGPACK_RESPONSE_BYTES
from dsdbd.model.columns import Column, Int64s
from dsdbd.model.field_type import FieldType
from dsdbd.model.timestamps import PRECISION_NS
from dsdbd.query.output.cells import scaled_times
from dsdbd.query.output.documents import ResultPart
from dsdbd.query.output.json_encoder import StatementResult
from dsdbd.query.tables.column_ops import decode_dictionary
from dsdbd.query.tables.series_rows import SeriesRows, iterate_series

_TIME_CODE = 5
_TIME = np.dtype([("seconds", ">i8"), ("nanoseconds", ">u4")])
"""The timestamp extension of InfluxDB's MessagePack library: big-endian seconds and nanoseconds since the epoch."""
_SECOND_NS = 1_000_000_000
_MAX_FIXINT = 127
_SIGNED_TYPES = ((0xD1, np.dtype(">i2")), (0xD2, np.dtype(">i4")), (0xD3, np.dtype(">i8")))
_encode = msgspec.msgpack.Encoder().encode
_Ext = msgspec.msgpack.Ext
_PARTIAL = _encode("partial") + _encode(True)


def encode_results_msgpack(results: Iterable[StatementResult], *, epoch: str | None = None) -> Iterator[bytes]:
    """Yield ``{"results": […]}`` as MessagePack in chunks.

    Timestamps are integers in the unit ``epoch`` if it is set, and MessagePack extension values otherwise.
    """
    document = MsgpackDocument(epoch=epoch)
    for result in results:
        document.begin(result.statement_id, result.messages)
        for _ in document.part(ResultPart(tuple(result.series))):
            pass
        document.end(result.error, partial=result.partial)
    yield from document.pieces()


def encode_error_msgpack(text: str) -> bytes:
    """Encode a MessagePack document that contains an error instead of results."""
    return _encode({"error": text})


class _Series(msgspec.Struct):
    """The encoded rows of one series.

    ``head`` is the part of the encoded map that precedes the rows, and ``pairs`` is the number of entries in that map.
    """

    pairs: int
    head: bytes
    partial: bool = False
    rows: int = 0
    pieces: list[bytes] = msgspec.field(default_factory=list)


class MsgpackDocument:
    """A MessagePack response that is buffered in memory until it is complete.

    For each statement, call ``begin``, then ``part`` any number of times, then ``end``. Call ``pieces`` after the last
    statement.
    """

    can_tell_errors = True

    def __init__(self, *, epoch: str | None, most_bytes: int = MAX_MSGPACK_RESPONSE_BYTES) -> None:
        self._unit_ns = PRECISION_NS.get(epoch, 1) if epoch else None
        self._most_bytes = most_bytes
        self._statement = 0
        self._messages: tuple[dict[str, str], ...] = ()
        self._series: list[_Series] = []
        self._results: list[bytes] = []
        self._count = 0
        self._done_bytes = 0
        self.size_bytes = 0
        """The number of bytes of the MessagePack response that are buffered so far."""

    def begin(self, statement_id: int, messages: Sequence[tuple[str, str]] = ()) -> bytes:
        """Start the result of a statement. Produces no output yet."""
        self._statement = statement_id
        self._messages = tuple({"level": level, "text": text} for level, text in messages)
        return b""

    def mark(self) -> None:
        """Save the output position, so that ``back`` can remove the rows that follow if the statement fails."""

    def back(self) -> None:
        """Discard the rows buffered since ``mark`` was called, after a statement has failed."""
        self._series = []
        self.size_bytes = self._done_bytes

    def part(self, part: ResultPart) -> Iterator[bytes]:
        """Encode the next part of the result, yielding control every few milliseconds.

        Raises RequestError if the response exceeds the size limit.
        """
        continues = part.continues and bool(self._series)
        for rows in iterate_series(part.series):
            if not continues:
                self._series.append(_start_series(rows))
                self.size_bytes += len(self._series[-1].head)
            continues = False
            self._series[-1].partial = rows.partial
            yield from self._rows(self._series[-1], rows)

    def _rows(self, series: _Series, rows: SeriesRows) -> Iterator[bytes]:
        step = max(min(ENCODE_ROWS, ENCODE_CELLS // max(len(rows.data), 1)), 1)
        for start in range(0, len(rows), step):
            piece = _encode_rows(rows, start, min(start + step, len(rows)), self._unit_ns)
            series.pieces.append(piece)
            self.size_bytes += len(piece)
            if self.size_bytes > self._most_bytes:
                raise RequestError(
                    f"the MessagePack response exceeds {self._most_bytes >> 20} MB; request fewer points, a "
                    "chunked response (chunked=true), or JSON"
                )
            yield b""
        series.rows += len(rows)

    def end(self, error: str | None = None, *, partial: bool = False) -> bytes:
        """Finish the result of a statement. Produces no output yet."""
        self._count += 1
        if error is not None:
            self._results.append(encode_error_msgpack(error))
        else:
            self._results += self._result(partial=partial)
        self._series = []
        self._done_bytes = self.size_bytes
        return b""

    def _result(self, *, partial: bool) -> Iterator[bytes]:
        size = 2 + bool(self._messages) + partial
        yield _map_header(size) + _encode("statement_id") + _encode(self._statement)
        if self._messages:
            yield _encode("messages") + _encode(self._messages)
        yield _encode("series") + _array_header(len(self._series))
        for series in self._series:
            yield _map_header(series.pairs + series.partial) + series.head + _array_header(series.rows)
            yield from series.pieces
            if series.partial:
                yield _PARTIAL
        if partial:
            yield _PARTIAL

    def pieces(self) -> Iterator[bytes]:
        """Yield the complete document in chunks."""
        yield _map_header(1) + _encode("results") + _array_header(self._count)
        yield from self._results


def _start_series(rows: SeriesRows) -> _Series:
    head = []
    if rows.name:
        head.append(_encode("name") + _encode(rows.name))
    if rows.tags:
        head.append(_encode("tags") + _encode({key: rows.tags[key] for key in sorted(rows.tags)}))
    head.append(_encode("columns") + _encode(rows.columns) + _encode("values"))
    return _Series(2 + bool(rows.name) + bool(rows.tags), b"".join(head))


def _encode_rows(rows: SeriesRows, start: int, stop: int, unit_ns: int | None) -> bytes:
    """Encode rows ``start`` to ``stop`` as consecutive MessagePack arrays."""
    cells = [
        _times(column.values[start:stop], unit_ns) if position == rows.time_column else _cells(column, start, stop)
        for position, column in enumerate(rows.data)
    ]
    encoded = _encode(list(zip(*cells, strict=True)))
    return encoded[len(_array_header(stop - start)) :]


def _times(times_ns: Int64s, unit_ns: int | None) -> list[Any]:
    if unit_ns is not None:
        return _signed(scaled_times(times_ns, unit_ns))
    moments = np.empty(len(times_ns), dtype=_TIME)
    moments["seconds"] = times_ns // _SECOND_NS
    moments["nanoseconds"] = times_ns % _SECOND_NS
    return list(map(_Ext, repeat(_TIME_CODE), moments.view(f"V{_TIME.itemsize}").tolist()))


def _cells(column: Column, start: int, stop: int) -> list[Any]:
    piece = column.slice(start, stop)
    if column.type is FieldType.STRING:
        values: list[Any] = decode_dictionary(piece).values.to_pylist()
    elif column.type is FieldType.INTEGER:
        values = _signed(piece.values)
    else:
        values = piece.values.tolist()
    if piece.valid is None:
        return values
    return [value if valid else None for value, valid in zip(values, piece.valid.tolist(), strict=True)]


def _signed(numbers: Int64s) -> list[Any]:
    """Return integers for the encoder, which would choose unsigned types for them.

    influxdb-java derives the class of a value from its type, and cannot map the ``BigInteger`` of an unsigned one.
    """
    values, low = numbers.astype(object), _MAX_FIXINT
    for code, kind in _SIGNED_TYPES:
        high = np.iinfo(kind).max
        if len(rows := np.flatnonzero((numbers > low) & (numbers <= high))):
            encoded = np.empty(len(rows), [("code", "u1"), ("value", kind)])
            encoded["code"], encoded["value"] = code, numbers[rows]
            texts = encoded.view(f"V{encoded.itemsize}").tolist()
            values[rows] = np.fromiter(map(msgspec.Raw, texts), object, len(rows))
        low = high
    cells: list[Any] = values.tolist()
    return cells


def _map_header(size: int) -> bytes:
    """Return the MessagePack header for a map of up to 15 entries."""
    return bytes((0x80 | size,))


def _array_header(size: int) -> bytes:
    if size < 16:
        return bytes((0x90 | size,))
    if size < 1 << 16:
        return b"\xdc" + size.to_bytes(2)
    return b"\xdd" + size.to_bytes(4)
