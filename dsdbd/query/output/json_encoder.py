"""Encoding of query results as JSON that is byte-for-byte identical to InfluxDB 1.x.

Columns are formatted a few thousand rows at a time, so that no step holds the GIL for long.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from functools import partial
from typing import Any

import msgspec
import numpy as np
import pyarrow as pa

from dsdbd.limits import ENCODE_ROWS
from dsdbd.model.columns import Column, Int32s, Int64s
from dsdbd.model.timestamps import PRECISION_NS
from dsdbd.query.output.cells import JSON, CellFormatter, Cells, json_string, json_strings_of_list, time_parts
from dsdbd.query.output.column_buffers import buffers_of
from dsdbd.query.output.json_indent import Indenter
from dsdbd.query.output.text_matrix import Part, join_rows
from dsdbd.query.tables.series_rows import InterleavedSeries, SeriesBlock, SeriesRows

try:
    from dsdbd.query.output.compiled_rows import RowWriter, series_heads, write_numbers

    _compiled: type[RowWriter] | None = RowWriter
except ImportError:
    _compiled = None
_SERIES_START = b',{"name":'
"""The bytes that start each series in JSON output, used to split the output by series.

They cannot occur in a string, where quotes are escaped.
"""
_CHUNK_BYTES = 1 << 22
_COMMAS = np.full(ENCODE_ROWS, ord(","), dtype=np.uint8)


class StatementResult(msgspec.Struct, frozen=True):
    """The result of one statement: its series or an error.

    ``messages`` holds (level, text) pairs. ``partial`` is True if more chunks of the statement follow.
    """

    statement_id: int
    series: Iterable[SeriesRows | SeriesBlock] = ()
    error: str | None = None
    messages: tuple[tuple[str, str], ...] = ()
    partial: bool = False


def encode_results_json(
    results: Iterable[StatementResult], *, pretty: bool = False, epoch: str | None = None
) -> Iterator[bytes]:
    """Yield ``{"results":[…]}`` and a newline in chunks that each take at most a few milliseconds to encode.

    If ``epoch`` is set, timestamps are integers in that unit (see PRECISION_NS; an unknown unit means nanoseconds, as
    in InfluxDB 1.x). Otherwise, they are RFC 3339 strings in the series' time zone or in UTC.
    """
    chunks = _results(results, PRECISION_NS.get(epoch, 1) if epoch else None)
    if not pretty:
        yield from chunks
        return
    layout = Indenter()
    for chunk in chunks:
        yield layout.text(chunk)


def _results(results: Iterable[StatementResult], unit_ns: int | None) -> Iterator[bytes]:
    has_result = False
    for result in results:
        yield b"," if has_result else b'{"results":['
        has_result = True
        yield f'{{"statement_id":{result.statement_id}'.encode()
        if result.messages:
            items = [f'{{"level":{json_string(level)},"text":{json_string(text)}}}' for level, text in result.messages]
            yield f',"messages":[{",".join(items)}]'.encode()
        has_series = False
        for rows in result.series:
            yield b"," if has_series else b',"series":['
            has_series = True
            yield from encode_series(rows, unit_ns)
        yield b"]" if has_series else b""
        if result.partial:
            yield b',"partial":true'
        if result.error is not None:
            yield f',"error":{json_string(result.error)}'.encode()
        yield b"}"
    yield b"]}\n" if has_result else b"{}\n"


class _SeriesOfRows(msgspec.Struct, frozen=True):
    """The series to encode, taken from a ``SeriesBlock`` or a single ``SeriesRows``.

    ``starts`` holds the first row of each series. ``heads`` returns the JSON that precedes the values for a range of
    series, and ``tail`` is the JSON that follows the values.
    """

    starts: Int64s
    heads: Callable[[int, int], list[bytes]]
    data: tuple[Column, ...]
    time_column: int | None
    tail: bytes
    timezone: str

    def __len__(self) -> int:
        return len(self.data[0])


def encode_series(rows: SeriesRows | SeriesBlock, unit_ns: int | None) -> Iterator[bytes]:
    """Yield the JSON objects of a series or block in chunks. If ``unit_ns`` is None, timestamps use RFC 3339."""
    if isinstance(rows, SeriesRows):
        tail = b',"partial":true}' if rows.partial else b"}"
        head = series_header(rows.name, rows.tags, rows.columns)
        if len(rows) == 0:
            return iter([head + (b"" if rows.omits_empty_values else b',"values":[]') + tail])
        tail = b"]" + tail
        heads = [head + b',"values":[']
        starts = np.zeros(1, np.int64)
        series = _SeriesOfRows(starts, lambda *_: heads, rows.data, rows.time_column, tail, rows.timezone)
    elif _compiled is not None and (text := write_numbers(rows, unit_ns or 0, ENCODE_ROWS, _CHUNK_BYTES)):
        return iter([text])
    else:
        series = _SeriesOfRows(rows.starts, partial(_heads, rows), rows.data, rows.time_column, b"]}", rows.timezone)
    return _encode_columns(series, unit_ns)


def encode_interleaved(series: InterleavedSeries, unit_ns: int | None) -> Iterator[bytes]:
    """Yield the JSON objects of interleaved series in chunks.

    Each block is encoded as a whole and the output is then split, which is much faster than encoding each run
    separately.
    """
    fragments = {key: _fragments(block, unit_ns) for key, block in series.blocks.items()}
    pending = {key: next(one) for key, one in fragments.items()}
    texts: list[bytes] = []
    size, opening = 0, _SERIES_START[1:]
    for key, _, last in series.runs:
        number, starts_series, text = pending[key]
        while number < last:
            texts.append(opening + text if starts_series else text)
            size, opening = size + len(text), _SERIES_START
            if size > _CHUNK_BYTES:
                yield b"".join(texts)
                texts, size = [], 0
            number, starts_series, text = next(fragments[key], (last, False, b""))
        pending[key] = number, starts_series, text
    yield b"".join(texts)


def _fragments(block: SeriesBlock, unit_ns: int | None) -> Iterator[tuple[int, bool, bytes]]:
    """Encode a block of series as JSON, and yield the output split at series boundaries.

    Each item is (series index, whether the series starts in this fragment, bytes).
    """
    number = -1
    for chunk in encode_series(block, unit_ns):
        rest, *started = (chunk if number >= 0 else b"," + chunk).split(_SERIES_START)
        if rest:
            yield number, False, rest
        for text in started:
            number += 1
            yield number, True, text


def series_header(name: str, tags: Mapping[str, str] | None, columns: Sequence[str]) -> bytes:
    """Return the start of a series' JSON object, up to and including its column names."""
    head = []
    if name:
        head.append(f'"name":{json_string(name)}')
    if tags:
        head.append('"tags":{' + ",".join(f"{json_string(k)}:{json_string(tags[k])}" for k in sorted(tags)) + "}")
    head.append('"columns":[' + ",".join(map(json_string, columns)) + "]")
    return ("{" + ",".join(head)).encode()


def _heads(block: SeriesBlock, first: int, last: int) -> list[bytes]:
    """Return the opening JSON (name, tags and columns) for a non-empty range of a block's series."""
    if _compiled is not None and (heads := series_heads(block, first, last)) is not None:
        return heads
    groups, chosen = block.groups, block.group[first:last]
    end = f'"columns":[{",".join(json_strings_of_list(list(block.columns)))}],"values":['
    texts = [f'{{"name":{name},' for name in _quoted(groups.names, groups.name_codes[chosen])]
    before, after = '"tags":{', ""
    for key, place in sorted({key: place for place, key in enumerate(block.dimensions)}.items()):
        start, values = f"{before}{json_string(key)}:", _quoted(groups.texts[place], groups.codes[place][chosen])
        texts = [f"{text}{start}{value}" for text, value in zip(texts, values, strict=True)]
        before, after = ",", "},"
    return [f"{text}{after}{end}".encode() for text in texts]


def _quoted(texts: Any, codes: Int32s) -> Iterator[str]:
    """Look up each code in the dictionary ``texts`` and return the strings encoded as JSON."""
    if len(texts) <= 2 * len(codes):
        return map(json_strings_of_list(texts.to_pylist()).__getitem__, codes.tolist())
    return iter(json_strings_of_list(texts.take(pa.array(codes)).to_pylist()))


def _encode_columns(rows: _SeriesOfRows, unit_ns: int | None) -> Iterator[bytes]:
    """Encode the columns a few thousand rows at a time. A chunk may end in the middle of a series."""
    columns = None if _compiled is None or rows.timezone else buffers_of(rows.data, rows.time_column, unit_ns)
    if columns is None or _compiled is None:
        yield from _encode_with_numpy(rows, unit_ns)
        return
    writer, starts, size = _compiled(columns), np.ascontiguousarray(rows.starts, np.int64), len(rows.data[0].values)
    start, stop = 0, min(ENCODE_ROWS, size)
    while start < size:
        first, last = (0, len(starts)) if stop - start == size else starts.searchsorted((start, stop)).tolist()
        heads = rows.heads(first, last) if last > first else []
        text, stop = writer.write(starts, heads, rows.tail, start, stop, size, _CHUNK_BYTES)
        yield text
        if stop == size:
            return
        start, stop = stop, min(stop + min(2 * (stop - start), ENCODE_ROWS), size)


def _encode_with_numpy(rows: _SeriesOfRows, unit_ns: int | None) -> Iterator[bytes]:
    cells, size = [CellFormatter(column, JSON) for column in rows.data], len(rows)
    lasts = np.append(rows.starts[1:], size) - 1
    start = 0
    while start < size:
        stop = min(start + ENCODE_ROWS, size)
        last_rows = lasts[lasts.searchsorted(start) : lasts.searchsorted(stop)]
        separators = _COMMAS[: stop - start].copy()
        separators[last_rows - start] = ord("\n")
        text, stop = _write_rows(rows, cells, unit_ns, separators, start, stop)
        yield _insert_headers(rows, start, stop, text.split(b"\n"))
        start = stop


def _write_rows(
    rows: _SeriesOfRows, cells: Sequence[CellFormatter], unit_ns: int | None, separators: Any, start: int, stop: int
) -> tuple[bytes, int]:
    """Return the JSON for a range of rows, each followed by its separator, and the index of the next row."""
    stop = start + rows_per_chunk(cells, start, stop)
    parts: list[Part] = []
    for position, cell in enumerate(cells):
        parts.append(b"," if position else b"[")
        if position == rows.time_column:
            parts += time_parts(rows.data[position].values[start:stop], unit_ns, rows.timezone)
        else:
            parts += cell.parts(start, stop)
    return join_rows([*parts, b"]", separators[: stop - start]], stop - start), stop


def _insert_headers(rows: _SeriesOfRows, start: int, stop: int, texts: list[bytes]) -> bytes:
    """Insert the opening and closing JSON of each series around its encoded rows.

    ``texts`` holds rows ``start`` to ``stop``, split after each series. Its last entry is empty if a series ends at
    ``stop``.
    """
    first, last = int(rows.starts.searchsorted(start)), int(rows.starts.searchsorted(stop))
    heads = rows.heads(first, last) if last > first else []
    if first:
        heads = [b"," + head for head in heads]
    elif len(heads) > 1:
        heads[1:] = [b"," + head for head in heads[1:]]
    ends = len(texts) - 1
    texts[:-1] = [text + rows.tail for text in texts[:-1]]
    if not texts[-1]:
        texts.pop()
    out = [b""] * (len(heads) + len(texts))
    if len(heads) == len(texts):
        out[0::2], out[1::2] = heads, texts
    else:
        # The first entry belongs to a series that started in an earlier chunk.
        assert len(texts) == len(heads) + 1 >= ends
        out[0::2], out[1::2] = texts, heads
    return b"".join(out)


def rows_per_chunk(cells: Sequence[Cells], start: int, stop: int) -> int:
    """Return how many rows from ``start`` to encode in one chunk: up to ``stop``, or fewer if cells are wide."""
    width = sum(cell.width(start, stop) for cell in cells)
    return max(min(stop - start, _CHUNK_BYTES // max(width, 1)), 1)
