"""Reads the rows of a CSV file as blocks of string columns.

Arrow parses each chunk in which every line is one complete data row. Python's ``csv`` module parses all other chunks:
those with ragged rows, comments, further headers or line breaks in cells.
"""

from __future__ import annotations

import codecs
import csv
import io
import re
from collections import deque
from collections.abc import Iterator
from dataclasses import replace
from functools import partial
from pathlib import Path

import numpy as np
import pyarrow as pa
import pyarrow.compute as pc
from pyarrow import csv as arrow_csv

from dsdb_cli.importing.source import EmptyTable, NoTimeSeries, SourceError
from dsdb_cli.importing.table_options import TableOptions
from dsdb_cli.importing.tables.arrays import matches
from dsdb_cli.importing.tables.cells.blocks import Block, default_measurement
from dsdb_cli.importing.tables.cells.layout import Layout, header_flag, is_value, reject_stray_lines
from dsdb_cli.importing.tables.cells.scanner import RowScanner, is_time
from dsdb_cli.importing.tables.csv.delimiters import DELIMITER_NAMES, csv_reader, find_layout
from dsdb_cli.importing.text_input import first_bytes, text_chunks

WINDOWS = "cp1252"
_HEAD_BYTES = 1 << 19
_MAX_CELL_CHARS = 1 << 20
_WRAPPED_ROW = re.compile(rb'^"((?>[^"\n]++|"")*+)";*(?=\r?$)', re.MULTILINE)


class CsvText:
    """The text of a CSV file, in its detected encoding."""

    def __init__(self, path: Path, options: TableOptions) -> None:
        self.path = path
        self.name, self.prefix, self.measurement = str(path), f"{path}:", default_measurement(path)
        self.encoding = options.encoding or _encoding(path)
        self.is_encoding_guessed = self.encoding == WINDOWS and not options.encoding
        self.flags = {"encoding": "" if self.encoding == "utf-8" else self.encoding}
        if self.is_encoding_guessed and not options.detects:
            raise SourceError(f"{path} is not UTF-8. Give its encoding, as in -encoding {WINDOWS}.")
        self._is_wrapped = False
        self._is_wrapped = _has_wrapped_rows(self.head())

    def encoding_notes(self) -> list[str]:
        """Return a phrase that names the encoding, if it is a guess."""
        return ["not UTF-8 and read as cp1252 (change this with -encoding)"] if self.is_encoding_guessed else []

    def head(self) -> bytes:
        """Return the first complete lines."""
        return first_bytes(self.chunks(), _HEAD_BYTES)

    def chunks(self) -> Iterator[tuple[bytes, float]]:
        """Yield chunks of complete lines in UTF-8, each with the fraction of the file that has been read."""
        for chunk, share in self._raw_chunks():
            yield _WRAPPED_ROW.sub(lambda row: row[1].replace(b'""', b'"'), chunk) if self._is_wrapped else chunk, share

    def _raw_chunks(self) -> Iterator[tuple[bytes, float]]:
        decoder = codecs.getincrementaldecoder(self.encoding)(errors="replace")
        rest = b""
        for chunk_bytes, share in text_chunks(self.path):
            rest += chunk_bytes if self.encoding == "utf-8" else decoder.decode(chunk_bytes).encode()
            end = rest.rfind(b"\n") + 1 or rest.rfind(b"\r", 0, -1) + 1
            if end:
                yield rest[:end], share
                rest = rest[end:]
        # DOS programs end a file with Ctrl-Z, and an interrupted logger leaves zero bytes.
        if rest := rest.rstrip(b"\x1a\0"):
            yield rest + b"\n", 1.0


class CsvReader:
    """Reads a CSV file after detecting its layout. The file can be read several times."""

    def __init__(self, file: CsvText, options: TableOptions) -> None:
        self.chunks, self.path, self._file, self._options = file.chunks, file.path, file, options
        self.name, self.prefix, self.measurement, path = file.name, file.prefix, file.measurement, file.path
        text = file.head().decode(errors="replace")
        if not text.strip():
            raise EmptyTable(f"{path} is empty.")
        layout = find_layout(text, options)
        if layout is None:
            raise NoTimeSeries(
                f"{path}: cannot find a header followed by rows with timestamps. Specify the line number of the "
                "header with -header (0 if there is none) and the delimiter with -delimiter."
            )
        reject_stray_lines(self.prefix, layout, options)
        flags = {
            **file.flags,
            "delimiter": {"\t": "tab", " ": "space"}.get(layout.delimiter, layout.delimiter),
            "header": header_flag(layout, options, partial(find_layout, text)),
        }
        self.layout: Layout = replace(layout, flags=flags)
        lines = io.StringIO(text, newline="")
        self.preamble = [lines.readline().strip() for _ in range(layout.skipped_lines)]
        """The lines before the first data row."""

    def description(self) -> list[str]:
        """Return phrases that describe the delimiter, the header and the encoding."""
        layout = self.layout
        parts = [f"{DELIMITER_NAMES.get(layout.delimiter, repr(layout.delimiter))}-separated"]
        if layout.header_line:
            parts.append(f"header on line {layout.header_line}")
            if layout.names[-1:] == ("",):
                parts.append("fewer names than columns (if they are misplaced, list all with -header 'a,b,c')")
        elif not self._options.names:
            parts.append("no header (name the columns with -header 'a,b,c')")
        if layout.skipped_lines > layout.header_line:
            parts.append(f"data from line {layout.skipped_lines + 1}")
        return parts + self._file.encoding_notes()

    def blocks(self, *, use_arrow: bool = True) -> Iterator[Block]:
        """Yield all non-empty rows in blocks. Raise SourceError if the file cannot be parsed."""
        csv.field_size_limit(_MAX_CELL_CHARS)
        return _Scan(self).blocks(
            use_arrow=use_arrow and self.layout.delimiter != " " and self.layout.delimiter.isascii()
        )


class _Scan:
    """The state of one pass over a CSV file."""

    def __init__(self, reader: CsvReader) -> None:
        layout = reader.layout
        self._path = reader.path
        self._delimiter = layout.delimiter
        self._skipped_lines = layout.skipped_lines
        self._chunks = reader.chunks()
        self._scanner = RowScanner(layout)
        self._queued: deque[str] = deque()
        self._line = 0
        self._share = 0.0

    def blocks(self, *, use_arrow: bool) -> Iterator[Block]:
        """Parse the file and yield its rows in blocks."""
        for chunk, share in self._chunks:
            self._share = share
            if self._line < self._skipped_lines:
                lines = chunk.splitlines(keepends=True)
                skipped = min(len(lines), self._skipped_lines - self._line)
                self._line += skipped
                chunk = b"".join(lines[skipped:])
            block = self._regular_block(chunk) if use_arrow and chunk else None
            yield from self._scanner.blocks(self._rows(chunk), share) if block is None else (block,)

    def _regular_block(self, chunk: bytes) -> Block | None:
        """Parse a chunk of a CSV file with Arrow. Return None unless all lines are data rows of equal width."""
        last_line = chunk[chunk.rfind(b"\n", 0, -1) + 1 :]
        if (
            chunk.startswith(b"#")
            or b"\n#" in chunk
            or last_line.count(b'"') % 2
            or b' "' in chunk.replace(b' ",', b"")
        ):
            return None
        width = len(
            next(csv.reader([last_line.decode(errors="replace").split("\r")[0]], delimiter=self._delimiter), [])
        )
        if width < len(self._scanner.names) or width <= self._scanner.key:
            return None
        names = [str(number) for number in range(width)]
        try:
            table = arrow_csv.read_csv(
                pa.BufferReader(chunk),
                arrow_csv.ReadOptions(use_threads=False, block_size=len(chunk) + 1, column_names=names),
                arrow_csv.ParseOptions(delimiter=self._delimiter, newlines_in_values=True),
                arrow_csv.ConvertOptions(column_types=dict.fromkeys(names, pa.string()), strings_can_be_null=False),
            )
        except pa.ArrowInvalid:
            return None
        if len(table) != chunk.count(b"\n"):
            return None
        columns = [pc.utf8_trim_whitespace(column.combine_chunks()) for column in table.columns]
        keys, count = columns[self._scanner.key], len(self._scanner.names)
        is_header = self._scanner.key < count and pc.any(pc.equal(keys, self._scanner.names[self._scanner.key])).as_py()
        if is_header or not matches(keys, "[0-9]").all() or any(matches(cells, ".").any() for cells in columns[count:]):
            return None
        lines = np.arange(self._line + 1, self._line + 1 + len(table))
        self._line += len(table)
        return Block(self._scanner.names, self._scanner.header_line, columns[:count], lines, 0, lines[:0], self._share)

    def _rows(self, chunk: bytes) -> Iterator[tuple[int, list[str]]]:
        """Yield the CSV rows that start in a chunk of the file, without comments. The last row can span chunks."""
        self._queue(chunk)
        reader = csv_reader(iter(self._next_line, None), self._delimiter)
        while self._queued:
            start = self._line + 1
            if self._queued[0].startswith("#") and self._is_comment(self._queued[0]):
                self._next_line()
                continue
            try:
                cells = next(reader)
            except (csv.Error, EOFError):
                raise open_quote(self._path, start) from None
            if self._line > start and any(map(self._contains_row, cells)):
                raise open_quote(self._path, start)
            yield start, cells

    def _queue(self, chunk: bytes) -> None:
        self._queued.extend(io.StringIO(chunk.decode(errors="replace"), newline=""))

    def _next_line(self) -> str:
        if not self._queued:
            chunk, self._share = next(self._chunks, (b"", 1.0))
            if not chunk:
                raise EOFError
            self._queue(chunk)
        self._line += 1
        return self._queued.popleft()

    def _is_comment(self, line: str) -> bool:
        """Return whether a line that starts with # is a comment. The first cell of a data row can also start with #."""
        cells = next(csv_reader([line], self._delimiter))
        return (
            not self._scanner.key
            or len(cells) < len(self._scanner.names)
            or not is_value(cells[self._scanner.key].strip())
        )

    def _contains_row(self, cell: str) -> bool:
        """Return True if a quoted cell contains whole data rows, which indicates a stray quote."""
        lines = [line.split(None if self._delimiter == " " else self._delimiter) for line in cell.splitlines()[1:]]
        return any(
            len(cells) == len(self._scanner.names) > self._scanner.key and is_time(cells[self._scanner.key])
            for cells in lines
        )


def open_quote(path: Path, line: int) -> SourceError:
    """Return the error for a stray quote."""
    return SourceError(
        f"{path}:{line}: a quote in this row is not closed, so the following rows would become part of one "
        "cell. Remove the quote or close it."
    )


def _has_wrapped_rows(head: bytes) -> bool:
    """Return True if each row is a single quoted cell, as when a spreadsheet was loaded with the wrong delimiter."""
    lines = head.splitlines()[1:100]
    return 2 * sum(b"," in line and bool(_WRAPPED_ROW.fullmatch(line)) for line in lines) > len(lines)


def _encoding(path: Path) -> str:
    """Return UTF-8 if the whole file is valid UTF-8, and otherwise Windows-1252."""
    decoder = codecs.getincrementaldecoder("utf-8")()
    try:
        for chunk_bytes, _ in text_chunks(path):
            decoder.decode(chunk_bytes)
    except UnicodeDecodeError:
        return WINDOWS
    return "utf-8"
