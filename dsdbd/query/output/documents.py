"""Incremental writers for query responses, and the splitting of results for ``chunked=true``.

The JSON output is identical to the output of ``encode_results_json`` for the complete result.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Sequence
from copy import copy
from itertools import chain, pairwise

import msgspec
import numpy as np
from msgspec.structs import replace

from dsdbd.model.timestamps import PRECISION_NS
from dsdbd.query.output.cells import json_string
from dsdbd.query.output.csv_encoder import CsvWriter
from dsdbd.query.output.json_encoder import StatementResult, encode_interleaved, encode_series, series_header
from dsdbd.query.output.json_indent import Indenter
from dsdbd.query.tables.column_ops import concat
from dsdbd.query.tables.series_rows import InterleavedSeries, SeriesBlock, SeriesRows, in_any_order, iterate_series
from dsdbd.query.tables.sorting import run_lengths

_VALUES = b',"values":['
_END, _PARTIAL_END = b"]}", b'],"partial":true}'
PARTIAL_MARK_ROWS = 10_000
"""The row count above which a SELECT series is marked ``partial`` even if it is complete, as in InfluxDB 1.x."""
_NEVER_PARTIAL = -(1 << 62)


class ResultPart(msgspec.Struct, frozen=True):
    """A part of a statement's result.

    If ``continues`` is set, its first series continues the last series of the previous part.
    """

    series: Sequence[SeriesRows | SeriesBlock]
    continues: bool = False

    def __len__(self) -> int:
        return sum(map(len, in_any_order(self.series)))


class JsonDocument:
    """Writes ``{"results":[…]}`` and a newline incrementally, in chunks that each take a few milliseconds.

    For each statement, call ``begin``, then ``part`` any number of times, then ``end``. Call ``close`` after the last
    statement. ``end`` may be called after any chunk that ``part`` has yielded, so an interrupted query still produces
    valid JSON.
    """

    can_tell_errors = True

    def __init__(self, *, epoch: str | None) -> None:
        self._unit_ns = PRECISION_NS.get(epoch, 1) if epoch else None
        self._statements = 0
        self._series = False
        self._held = b""
        self._rows = 0

    def begin(self, statement_id: int, messages: Sequence[tuple[str, str]] = ()) -> bytes:
        """Start the result of a statement and return its opening JSON."""
        opening = '{"results":[' if self._statements == 0 else ","
        self._statements += 1
        self._series, self._held = False, b""
        message_list = ""
        if messages:
            items = [f'{{"level":{json_string(level)},"text":{json_string(text)}}}' for level, text in messages]
            message_list = f',"messages":[{",".join(items)}]'
        return f'{opening}{{"statement_id":{statement_id}{message_list}'.encode()

    def mark(self) -> None:
        """Save the output position, so that ``back`` can remove the rows that follow if the statement fails."""

    def back(self) -> None:
        """Roll the encoder back to the position saved by ``mark``, after a statement has failed.

        The caller must discard the output written since then.
        """
        self._series, self._held = False, b""

    def part(self, part: ResultPart) -> Iterator[bytes]:
        """Encode the next part of the result, which adds new series or extends the last series."""
        if type(part.series) is InterleavedSeries and not part.continues and not _has_long_series(part.series):
            yield from self._add_series(encode_interleaved(part.series, self._unit_ns), part.series[-1])
            return
        series = part.series
        if part.continues and self._held and series:
            yield from self._continue_series(next(iterate_series(series[:1])))
            series = [*_without_first_series(series[0]), *series[1:]]
        for block in series:
            if (size := len(block)) or type(block) is SeriesRows:
                for rows in _split_after_long_series(block) if size > PARTIAL_MARK_ROWS else (block,):
                    yield from self._add_series(encode_series(rows, self._unit_ns), rows)

    def _add_series(self, pieces: Iterator[bytes], last: SeriesRows | SeriesBlock) -> Iterator[bytes]:
        separator = self._take_series_end() + b"," if self._series else b',"series":['
        self._series, self._rows = True, _rows_of_last_series(last)
        return self._hold_back_end(separator, pieces)

    def _take_series_end(self) -> bytes:
        """Return the JSON that closes the last series, which was withheld in case more rows followed.

        A series that was interrupted is closed as partial.
        """
        held, self._held = self._held, b""
        if held and not held.endswith(b"}"):
            return held.removesuffix(b",") + _PARTIAL_END
        return _PARTIAL_END if held == _END and self._rows > PARTIAL_MARK_ROWS else held

    def _continue_series(self, rows: SeriesRows) -> Iterator[bytes]:
        """Append rows to the most recently written series."""
        if len(rows) == 0:
            return
        opening = len(series_header(rows.name, rows.tags, rows.columns)) + len(_VALUES)
        pieces = encode_series(rows, self._unit_ns)
        first = b""
        while len(first) < opening:
            first += next(pieces)
        self._rows += len(rows)
        yield from self._hold_back_end(b",", chain([first[opening:]], pieces))

    def _hold_back_end(self, separator: bytes, pieces: Iterator[bytes]) -> Iterator[bytes]:
        """Yield the chunks but withhold the closing bytes of the last series, because more rows may follow."""
        self._held = separator
        for piece in pieces:
            text = self._held + piece
            self._held = text[-len(_END) :]
            yield text[: -len(_END)]

    def end(self, error: str | None = None, *, partial: bool = False) -> bytes:
        """Finish the result of a statement and return its closing JSON. ``partial`` marks the result as incomplete."""
        flags = b',"partial":true' if partial else b""
        flags += b"" if error is None else f',"error":{json_string(error)}'.encode()
        return self._take_series_end() + (b"]" if self._series else b"") + flags + b"}"

    def close(self) -> bytes:
        """Finish the document and return its closing JSON."""
        return b"]}\n" if self._statements else b"{}\n"

    def pieces(self) -> Iterator[bytes]:
        """Yield the remaining output, which closes the JSON document."""
        yield self.close()


class IndentedJsonDocument(JsonDocument):
    """Writes a JSON document for ``pretty=true``."""

    def __init__(self, *, epoch: str | None) -> None:
        super().__init__(epoch=epoch)
        self._indenter = Indenter()

    def begin(self, statement_id: int, messages: Sequence[tuple[str, str]] = ()) -> bytes:
        """Start the result of a statement and return its opening JSON."""
        return self._indenter.text(super().begin(statement_id, messages))

    def mark(self) -> None:
        """Save the indentation."""
        self._indenter.mark()

    def back(self) -> None:
        """Roll the encoder and the indentation back to the position saved by ``mark``."""
        super().back()
        self._indenter.back()

    def part(self, part: ResultPart) -> Iterator[bytes]:
        """Encode the next part of the result."""
        return map(self._indenter.text, super().part(part))

    def end(self, error: str | None = None, *, partial: bool = False) -> bytes:
        """Finish the result of a statement and return its closing JSON."""
        return self._indenter.text(super().end(error, partial=partial))

    def close(self) -> bytes:
        """Finish the document and return its closing JSON."""
        return self._indenter.text(super().close())


def _has_long_series(series: InterleavedSeries) -> bool:
    return any(run_lengths(one.starts, len(one)).max() > PARTIAL_MARK_ROWS for one in series.blocks.values())


def _split_after_long_series(rows: SeriesRows | SeriesBlock) -> Iterable[SeriesRows | SeriesBlock]:
    """Split a multi-series result block after each series that is long enough to be marked ``partial`` in JSON."""
    if isinstance(rows, SeriesRows) or rows.time_column is None:
        return [rows]
    long = np.flatnonzero(run_lengths(rows.starts, len(rows)) > PARTIAL_MARK_ROWS)
    cuts = [0, *(long + 1).tolist(), len(rows.starts)]
    return (rows.series(first, last) for first, last in pairwise(cuts) if first < last)


def _without_first_series(rows: SeriesRows | SeriesBlock) -> list[SeriesBlock]:
    """Return the block without its first series, as a list that is empty if no series remains."""
    if not isinstance(rows, SeriesBlock) or len(rows.starts) < 2:
        return []
    return [rows.series(1, len(rows.starts))]


def _rows_of_last_series(rows: SeriesRows | SeriesBlock) -> int:
    """Return the row count of the last series, which determines whether that series is marked ``partial``."""
    if isinstance(rows, SeriesRows) or rows.time_column is None:
        return _NEVER_PARTIAL
    return len(rows.data[0].values) - int(rows.starts[-1])


class CsvDocument:
    """Writes a query response incrementally as CSV, which cannot represent empty results or errors."""

    can_tell_errors = False

    def __init__(self, *, epoch: str | None, escape_formulas: bool = False) -> None:
        self._writer = self._marked = CsvWriter(epoch, escape_formulas=escape_formulas)
        self._statement = 0

    def begin(self, statement_id: int, messages: Sequence[tuple[str, str]] = ()) -> bytes:
        """Start the result of a statement. Produces no output."""
        del messages
        self._statement = statement_id
        return b""

    def mark(self) -> None:
        """Save the output position, so that ``back`` can remove the rows that follow if the statement fails."""
        self._marked = copy(self._writer)

    def back(self) -> None:
        """Roll the encoder back to the position saved by ``mark``, after a statement has failed.

        The caller must discard the output written since then.
        """
        self._writer = self._marked

    def part(self, part: ResultPart) -> Iterator[bytes]:
        """Encode the next part of the result, which adds new series or extends the last series."""
        yield from self._writer.series(self._statement, part.series)

    def end(self, error: str | None = None, *, partial: bool = False) -> bytes:
        """Finish the result of a statement. Produces no output."""
        del error, partial
        return b""

    def pieces(self) -> Iterator[bytes]:
        """Yield the remaining output, which is always empty for CSV."""
        yield b""


class Chunker:
    """Splits a statement's result into single-series chunks of at most ``chunk_rows`` rows, for ``chunked=true``.

    Every chunk except the last is marked ``partial``. Within a chunk, the series is marked ``partial`` if it continues
    in the next chunk.
    """

    def __init__(self, statement_id: int, messages: tuple[tuple[str, str], ...], chunk_rows: int) -> None:
        self._result = StatementResult(statement_id, messages=messages)
        self._size = chunk_rows
        self._pieces: list[SeriesRows] = []
        self._held: StatementResult | None = None
        """The most recent chunk, which is withheld until it is known whether another chunk follows."""

    def part(self, part: ResultPart) -> Iterator[StatementResult]:
        """Add the next part of the result and yield the chunks that it completes."""
        for number, rows in enumerate(iterate_series(part.series)):
            if number or not part.continues:
                yield from self._close()
            yield from self._rows(rows)

    def _rows(self, rows: SeriesRows) -> Iterator[StatementResult]:
        start = 0
        while start < len(rows) or not (len(rows) or self._pieces):
            room = self._size - sum(map(len, self._pieces))
            if room == 0:
                yield from self._hold(partial=True)
                room = self._size
            self._pieces.append(rows.slice(start, start + room, partial=False))
            start += room

    def _close(self) -> Iterator[StatementResult]:
        """Finish the current series."""
        if self._pieces:
            yield from self._hold(partial=False)

    def _hold(self, *, partial: bool) -> Iterator[StatementResult]:
        whole = replace(_concat_slices(self._pieces), partial=partial)
        self._pieces = []
        if self._held is not None:
            yield replace(self._held, partial=True)
        self._held = replace(self._result, series=(whole,))

    def end(self) -> Iterator[StatementResult]:
        """Finish the result and yield the remaining chunks."""
        yield from self._close()
        yield self._result if self._held is None else self._held


def _concat_slices(pieces: Sequence[SeriesRows]) -> SeriesRows:
    if len(pieces) == 1:
        return pieces[0]
    data = tuple(concat(list(columns)) for columns in zip(*(piece.data for piece in pieces), strict=True))
    return replace(pieces[0], data=data)
