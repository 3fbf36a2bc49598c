"""The forms in which the rows of a statement are sent: as rows, or as the lines of a file. Pure."""

from __future__ import annotations

from typing import TYPE_CHECKING, Any, Protocol

from dsdbd.pgsql.messages import server
from dsdbd.pgsql.messages.client import binary_flags
from dsdbd.pgsql.row_stream import as_told, columns_changed, has_open_scales
from dsdbd.pgsql.values.copy import BINARY_END, BINARY_HEADER, encode_copy, header_line
from dsdbd.pgsql.values.rows import COPY_DATA, encode_lines, encode_rows
from dsdbd.pgsql.values.types import modifier_of
from dsdbd.sql.catalog.types import postgres_type

if TYPE_CHECKING:
    from collections.abc import Sequence

    from dsdbd.pgsql.values.copy import CopyFormat

_HEAD_BYTES = 5
"""Letter and length of a message."""


class AnswerForm(Protocol):
    """Messages for the rows of one statement, and what stands around them."""

    def begin(self) -> bytes:
        """What comes before the first row."""

    def rows(self, batch: Any) -> Any:
        """The bytes of some rows."""

    def end(self) -> bytes:
        """What comes after the last row."""


def told_columns(schema: Any, formats: Sequence[int]) -> bytes:
    """The message that describes the rows of a schema."""
    types = schema.types
    kinds = [postgres_type(one) for one in types]
    modifiers = [-1 if has_open_scales(schema) else modifier_of(one) for one in types]
    return server.columns(schema.names, kinds, modifiers, binary_flags(formats, len(types)))


class Rows:
    """One message for each row. ``told``: their schema as the client was told it; ``formats``: as it asks for them.

    Raises PgsqlError if they have other columns, because there are new fields since then.
    """

    def __init__(self, schema: Any, told: Any, formats: Sequence[int], zone: str) -> None:
        if schema.names != told.names:
            raise columns_changed()
        self._told = told
        self._flags = binary_flags(formats, len(told))
        self._zone = zone

    def begin(self) -> bytes:
        """Nothing: the columns were described before."""
        return b""

    def rows(self, batch: Any) -> Any:
        """The bytes of some rows."""
        return encode_rows(as_told(batch, self._told), self._flags, self._zone)

    def end(self) -> bytes:
        """Nothing."""
        return b""


class BinaryFile:
    """The rows of a binary COPY."""

    def __init__(self, column_count: int) -> None:
        self._column_count = column_count
        self._header = BINARY_HEADER

    def begin(self) -> bytes:
        """The announcement of the file."""
        return server.copy_begins(self._column_count, is_binary=True)

    def rows(self, batch: Any) -> Any:
        """The bytes of some rows; the header shares the message of the first one, where clients look for both."""
        encoded = encode_rows(batch.columns, [True] * self._column_count, "", COPY_DATA)
        if not self._header:
            return encoded
        data = encoded.to_pybytes()
        first_end = 1 + int.from_bytes(data[1:_HEAD_BYTES], "big")
        return server.copy_data(self._take_header() + data[_HEAD_BYTES:first_end]) + data[first_end:]

    def _take_header(self) -> bytes:
        header, self._header = self._header, b""
        return header

    def end(self) -> bytes:
        """The end of the file."""
        return server.copy_data(self._take_header() + BINARY_END) + server.COPY_DONE


class TextFile:
    """The lines of a COPY as text or CSV."""

    def __init__(self, names: Sequence[str], form: CopyFormat, zone: str) -> None:
        self._names = names
        self._form = form
        self._zone = zone

    def begin(self) -> bytes:
        """The announcement of the file, and its first line if that has the names."""
        begins = server.copy_begins(len(self._names), is_binary=False)
        return begins + (server.copy_data(header_line(self._names, self._form)) if self._form.has_header else b"")

    def rows(self, batch: Any) -> Any:
        """The bytes of some lines."""
        return encode_lines(encode_copy(batch.columns, self._names, self._form, self._zone))

    def end(self) -> bytes:
        """The end of the file."""
        return server.COPY_DONE
