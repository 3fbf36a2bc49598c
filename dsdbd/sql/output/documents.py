"""The formats of an answer in SQL, written part by part while its rows arrive."""

from __future__ import annotations

import io
from collections.abc import Iterator, Mapping, Sequence
from typing import Any

import msgspec
import pyarrow as pa

from dsdbd.errors import RequestError
from dsdbd.query.output.cells import CSV, JSON, SPREADSHEET_CSV, CellStyle, json_string
from dsdbd.sql.catalog.types import postgres_type
from dsdbd.sql.output.batch_texts import RowForm, batch_texts, json_arrays

_ROW_GROUP_BYTES = 32 << 20
"""Parquet's readers want some ten thousand rows in one piece; the writer holds as many."""


class TableDocument:
    """Call ``begin`` once, ``rows`` for each record batch, then ``end``; every piece takes a few milliseconds.

    ``unit_ns``: text has times as numbers of this unit, with 0 as RFC 3339.
    """

    def __init__(self, unit_ns: int = 0) -> None:
        self._unit_ns = unit_ns

    def begin(self, schema: Any) -> bytes:
        """What stands before the rows. Raises RequestError where the format has no place for a type."""
        raise NotImplementedError

    def rows(self, batch: Any) -> Iterator[bytes]:
        """More rows."""
        raise NotImplementedError

    def end(self) -> bytes:
        """What stands behind the rows."""
        return b""

    def failure(self, error: Mapping[str, object]) -> bytes:  # noqa: ARG002
        """What tells of an error behind some rows; empty where the format has no place for it."""
        return b""


class _TextTable(TableDocument):
    """Text with a line for each row."""

    def __init__(self, unit_ns: int = 0) -> None:
        super().__init__(unit_ns)
        self._form = RowForm(JSON, (), b"")

    def _set_form(self, style: CellStyle, before: Sequence[bytes], after: bytes) -> None:
        self._form = RowForm(style, before, after, self._unit_ns)

    def rows(self, batch: Any) -> Iterator[bytes]:
        """More lines."""
        return batch_texts(batch, self._form)


class JsonTable(_TextTable):
    """``{"columns":[{"name":…,"type":…}],"rows":[[…]]}`` with each row on a line of its own."""

    def __init__(self, unit_ns: int = 0) -> None:
        super().__init__(unit_ns)
        self._has_rows = False

    def begin(self, schema: Any) -> bytes:
        """The columns."""
        self._set_form(JSON, [b",\n[", *[b","] * (len(schema) - 1)], b"]")
        columns = [{"name": field.name, "type": postgres_type(field.type).title} for field in schema]
        return b'{"columns":' + msgspec.json.encode(columns) + b',\n"rows":['

    def rows(self, batch: Any) -> Iterator[bytes]:
        """More rows."""
        arrays = json_arrays(batch, self._unit_ns)
        if arrays is None:
            lines = batch_texts(batch, self._form)
        else:
            # Line ends within a text are escaped.
            lines = (b",\n" + text[:-1].replace(b"\n", b",\n") for text in arrays)
        for piece in lines:
            yield piece if self._has_rows else piece[1:]
            self._has_rows = True

    def end(self) -> bytes:
        """The end of the rows."""
        return b"\n]}\n" if self._has_rows else b"]}\n"

    def failure(self, error: Mapping[str, object]) -> bytes:
        """The error as further keys."""
        return b"\n]," + msgspec.json.encode(error)[1:] + b"\n"


class JsonLines(_TextTable):
    """An object for each row, on a line of its own."""

    def begin(self, schema: Any) -> bytes:
        """Nothing: every line has the names."""
        names = [f"{json_string(name)}:".encode() for name in _distinct(schema).names]
        self._set_form(JSON, [(b"," if number else b"{") + name for number, name in enumerate(names)], b"}\n")
        return b""

    def failure(self, error: Mapping[str, object]) -> bytes:
        """The error as last line."""
        return msgspec.json.encode(error) + b"\n"


class CsvTable(_TextTable):
    """A line with the names, then one for each row."""

    _style = CSV

    def begin(self, schema: Any) -> bytes:
        """The names."""
        self._set_form(self._style, [b"", *[b","] * (len(schema) - 1)], b"\n")
        return (",".join(self._style.strings(pa.array(schema.names)).to_pylist()) + "\n").encode()


class SpreadsheetTable(CsvTable):
    """CSV in which strings that a spreadsheet would evaluate are escaped."""

    _style = SPREADSHEET_CSV


def _distinct(schema: Any) -> Any:
    """The schema for a format that finds columns by name: of equal names the second is numbered, as in ``host_1``."""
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
    """A file that is taken away while it is written."""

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
        """What was written since the last call."""
        parts, self._parts = self._parts, []
        return b"".join(parts)


class ArrowTable(TableDocument):
    """A stream of Arrow's record batches."""

    def __init__(self, unit_ns: int = 0) -> None:
        super().__init__(unit_ns)
        self._sink = _Sink()
        self._schema = pa.schema([])
        self._writer: Any = None

    def begin(self, schema: Any) -> bytes:
        """The schema."""
        self._schema = _distinct(schema)
        self._writer = pa.ipc.new_stream(self._sink, self._schema)
        return self._sink.take()

    def rows(self, batch: Any) -> Iterator[bytes]:
        """A record batch."""
        self._writer.write_batch(batch.rename_columns(self._schema.names))
        yield self._sink.take()

    def end(self) -> bytes:
        """The mark of the end."""
        self._writer.close()
        return self._sink.take()


class ParquetTable(TableDocument):
    """A file of Parquet."""

    def __init__(self, unit_ns: int = 0) -> None:
        super().__init__(unit_ns)
        self._sink = _Sink()
        self._schema = pa.schema([])
        self._writer: Any = None
        self._held: list[Any] = []

    def begin(self, schema: Any) -> bytes:
        """The first bytes of a file."""
        import pyarrow.parquet

        self._schema = _distinct(schema)
        try:
            self._writer = pyarrow.parquet.ParquetWriter(self._sink, self._schema, compression="zstd")
        except pa.ArrowException as error:
            raise RequestError(f"Parquet has no place for a column: {error}; CAST it in the statement") from error
        return self._sink.take()

    def rows(self, batch: Any) -> Iterator[bytes]:
        """Nothing until a row group is full."""
        self._held.append(batch.rename_columns(self._schema.names))
        if sum(held.nbytes for held in self._held) >= _ROW_GROUP_BYTES:
            yield self._row_group()

    def _row_group(self) -> bytes:
        table, self._held = pa.Table.from_batches(self._held), []
        self._writer.write_table(table, row_group_size=len(table))
        return self._sink.take()

    def end(self) -> bytes:
        """The last row group and the end of the file, which lists them."""
        last = self._row_group() if self._held else b""
        self._writer.close()
        return last + self._sink.take()


DOCUMENTS: Mapping[str, type[TableDocument]] = {
    "json": JsonTable,
    "jsonl": JsonLines,
    "csv": CsvTable,
    "arrow": ArrowTable,
    "parquet": ParquetTable,
}
"""The formats by name."""
