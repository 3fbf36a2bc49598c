"""The output formats for SQL results, each written incrementally as rows arrive."""

from __future__ import annotations

import io
from collections.abc import Iterator, Mapping, Sequence
from typing import Any

import msgspec
import pyarrow as pa

from dsdbd.errors import RequestError
from dsdbd.query.output.cells import CSV, JSON, SPREADSHEET_CSV, CellStyle, json_string
from dsdbd.sql.catalog.types import postgres_type
from dsdbd.sql.output.batch_strings import RowLayout, batch_texts, json_arrays

_ROW_GROUP_BYTES = 32 << 20
"""The amount of data to buffer per Parquet row group. Readers work best with tens of thousands of rows per group."""


class TableDocument:
    """Serializes a result incrementally. Call ``begin`` once, ``rows`` for each record batch, then ``end``.

    Each chunk of output takes a few milliseconds to produce. ``unit_ns`` is the unit of integer timestamps in text
    formats; 0 formats timestamps as RFC 3339.
    """

    def __init__(self, unit_ns: int = 0) -> None:
        self._unit_ns = unit_ns

    def begin(self, schema: Any) -> bytes:
        """Return the bytes that precede the rows. Raises RequestError if the format does not support a type."""
        raise NotImplementedError

    def rows(self, batch: Any) -> Iterator[bytes]:
        """Yield the serialized rows of a record batch in chunks."""
        raise NotImplementedError

    def end(self) -> bytes:
        """Return the bytes that follow the last row."""
        return b""

    def failure(self, error: Mapping[str, object]) -> bytes:  # noqa: ARG002
        """Return the bytes that report a mid-stream error, or empty bytes if the format cannot represent errors."""
        return b""


class _TextTable(TableDocument):
    """Base class for text formats with one line per row."""

    def __init__(self, unit_ns: int = 0) -> None:
        super().__init__(unit_ns)
        self._form = RowLayout(JSON, (), b"")

    def _set_form(self, style: CellStyle, before: Sequence[bytes], after: bytes) -> None:
        self._form = RowLayout(style, before, after, self._unit_ns)

    def rows(self, batch: Any) -> Iterator[bytes]:
        """Yield the lines for a record batch in chunks."""
        return batch_texts(batch, self._form)


class JsonTable(_TextTable):
    """Writes ``{"columns":[{"name":…,"type":…}],"rows":[[…]]}``, with one row per line."""

    def __init__(self, unit_ns: int = 0) -> None:
        super().__init__(unit_ns)
        self._has_rows = False

    def begin(self, schema: Any) -> bytes:
        """Return the start of the JSON object, including the column names and types."""
        self._set_form(JSON, [b",\n[", *[b","] * (len(schema) - 1)], b"]")
        columns = [{"name": field.name, "type": postgres_type(field.type).title} for field in schema]
        return b'{"columns":' + msgspec.json.encode(columns) + b',\n"rows":['

    def rows(self, batch: Any) -> Iterator[bytes]:
        """Yield the rows of a record batch as comma-separated JSON arrays."""
        arrays = json_arrays(batch, self._unit_ns)
        if arrays is None:
            lines = batch_texts(batch, self._form)
        else:
            # Newlines inside strings are escaped, so every newline here ends a row.
            lines = (b",\n" + text[:-1].replace(b"\n", b",\n") for text in arrays)
        for chunk in lines:
            yield chunk if self._has_rows else chunk[1:]
            self._has_rows = True

    def end(self) -> bytes:
        """Return the brackets that close the row array and the JSON object."""
        return b"\n]}\n" if self._has_rows else b"]}\n"

    def failure(self, error: Mapping[str, object]) -> bytes:
        """Close the row array, and append the keys of ``error`` to the JSON object."""
        return b"\n]," + msgspec.json.encode(error)[1:] + b"\n"


class JsonLines(_TextTable):
    """Writes JSON Lines, with one object per row."""

    def begin(self, schema: Any) -> bytes:
        """Prepare the object keys and return no bytes, because JSON Lines has no header."""
        names = [f"{json_string(name)}:".encode() for name in distinct_names(schema).names]
        self._set_form(JSON, [(b"," if number else b"{") + name for number, name in enumerate(names)], b"}\n")
        return b""

    def failure(self, error: Mapping[str, object]) -> bytes:
        """Return the error as a final JSON line."""
        return msgspec.json.encode(error) + b"\n"


class CsvTable(_TextTable):
    """Writes CSV: a header line, then one line per row."""

    _style = CSV

    def begin(self, schema: Any) -> bytes:
        """Return the header line with the column names."""
        self._set_form(self._style, [b"", *[b","] * (len(schema) - 1)], b"\n")
        return (",".join(self._style.strings(pa.array(schema.names)).to_pylist()) + "\n").encode()


class SpreadsheetTable(CsvTable):
    """Writes CSV, escaping strings that a spreadsheet would evaluate as formulas."""

    _style = SPREADSHEET_CSV


def distinct_names(schema: Any) -> Any:
    """Return the schema with unique column names. Duplicates get a numeric suffix, as in ``host_1``."""
    taken: set[str] = set()
    fields = []
    for field in schema:
        name, number = field.name, 0
        while name in taken:
            number += 1
            name = f"{field.name}_{number}"
        taken.add(name)
        fields.append(field.with_name(name))
    return pa.schema(fields, schema.metadata)


class _Sink(io.RawIOBase):
    """An in-memory output file whose contents can be drained while it is being written."""

    def __init__(self) -> None:
        self._parts: list[bytes] = []
        self._size = 0

    def writable(self) -> bool:
        return True

    def write(self, data: Any) -> int:
        self._parts.append(bytes(data))
        self._size += len(data)
        return len(data)

    def tell(self) -> int:
        return self._size

    def take(self) -> bytes:
        """Return the bytes written since the last call, and clear the buffer."""
        parts, self._parts = self._parts, []
        return b"".join(parts)


class ArrowTable(TableDocument):
    """Writes an Arrow IPC stream."""

    def __init__(self, unit_ns: int = 0) -> None:
        super().__init__(unit_ns)
        self._sink = _Sink()
        self._schema = pa.schema([])
        self._writer: Any = None

    def begin(self, schema: Any) -> bytes:
        """Open the IPC stream for the schema, and return the bytes written so far."""
        self._schema = distinct_names(schema)
        self._writer = pa.ipc.new_stream(self._sink, self._schema)
        return self._sink.take()

    def rows(self, batch: Any) -> Iterator[bytes]:
        """Yield a record batch in Arrow IPC format."""
        self._writer.write_batch(batch.rename_columns(self._schema.names))
        yield self._sink.take()

    def end(self) -> bytes:
        """Return the end-of-stream marker."""
        self._writer.close()
        return self._sink.take()


class ParquetTable(TableDocument):
    """Writes a Parquet file with Zstandard compression."""

    def __init__(self, unit_ns: int = 0) -> None:
        super().__init__(unit_ns)
        self._sink = _Sink()
        self._schema = pa.schema([])
        self._writer: Any = None
        self._buffered: list[Any] = []

    def begin(self, schema: Any) -> bytes:
        """Return the Parquet file header. Raises RequestError if Parquet does not support a column type."""
        import pyarrow.parquet

        self._schema = distinct_names(schema)
        try:
            self._writer = pyarrow.parquet.ParquetWriter(
                self._sink, self._schema, compression="zstd", data_page_version="1.0"
            )
        except pa.ArrowException as error:
            raise RequestError(
                f"Parquet does not support the type of a column: {error}; CAST it in the statement"
            ) from error
        return self._sink.take()

    def rows(self, batch: Any) -> Iterator[bytes]:
        """Buffer a record batch, and yield a row group once enough rows are buffered."""
        self._buffered.append(batch.rename_columns(self._schema.names))
        if sum(held.nbytes for held in self._buffered) >= _ROW_GROUP_BYTES:
            yield self._row_group()

    def _row_group(self) -> bytes:
        table, self._buffered = pa.Table.from_batches(self._buffered), []
        self._writer.write_table(table, row_group_size=len(table))
        return self._sink.take()

    def end(self) -> bytes:
        """Return the last row group and the file footer."""
        last = self._row_group() if self._buffered else b""
        self._writer.close()
        return last + self._sink.take()


DOCUMENTS: Mapping[str, type[TableDocument]] = {
    "json": JsonTable,
    "jsonl": JsonLines,
    "csv": CsvTable,
    "arrow": ArrowTable,
    "parquet": ParquetTable,
}
"""The writer class for each output format name."""
