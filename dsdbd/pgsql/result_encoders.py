"""Encodes result rows as DataRow messages or as the output of COPY. This module performs no I/O."""

from __future__ import annotations

from typing import TYPE_CHECKING, Any, Protocol

from dsdbd.pgsql.messages import server
from dsdbd.pgsql.messages.client import binary_flags
from dsdbd.pgsql.row_stream import cast_to_described, columns_changed, has_open_scales
from dsdbd.pgsql.values.copy import BINARY_END, BINARY_HEADER, encode_copy, header_line
from dsdbd.pgsql.values.rows import COPY_DATA, encode_lines, encode_rows
from dsdbd.pgsql.values.types import modifier_of
from dsdbd.sql.catalog.types import postgres_type

if TYPE_CHECKING:
    from collections.abc import Sequence

    from dsdbd.pgsql.values.copy import CopyFormat

_HEADER_BYTES = 5
"""The size of a message header: the type byte and the length."""


class ResultEncoder(Protocol):
    """Encodes the rows of one statement, and the messages that precede and follow them."""

    def begin(self) -> bytes:
        """Return the messages to send before the first row."""

    def rows(self, batch: Any) -> Any:
        """Encode a batch of rows as protocol messages."""

    def end(self) -> bytes:
        """Return the messages to send after the last row."""


def row_description(schema: Any, formats: Sequence[int]) -> bytes:
    """Return the RowDescription message for an Arrow schema."""
    types = schema.types
    kinds = [postgres_type(one) for one in types]
    modifiers = [-1 if has_open_scales(schema) else modifier_of(one) for one in types]
    return server.columns(schema.names, kinds, modifiers, binary_flags(formats, len(types)))


class DataRowEncoder:
    """Encodes each row as a DataRow message.

    ``told`` is the schema that was described to the client, and ``formats`` holds the format codes that the client
    requested. The constructor raises PgsqlError if the columns have changed since then, for example because a field was
    added.
    """

    def __init__(self, schema: Any, described: Any, formats: Sequence[int], zone: str) -> None:
        if schema.names != described.names:
            raise columns_changed()
        self._described = described
        self._flags = binary_flags(formats, len(described))
        self._zone = zone

    def begin(self) -> bytes:
        """Return no bytes, because the RowDescription message has already been sent."""
        return b""

    def rows(self, batch: Any) -> Any:
        """Encode a batch as DataRow messages."""
        return encode_rows(cast_to_described(batch, self._described), self._flags, self._zone)

    def end(self) -> bytes:
        """Return no bytes, because DataRow messages need no trailer."""
        return b""


class BinaryCopyEncoder:
    """Encodes rows as the output of a binary COPY."""

    def __init__(self, column_count: int) -> None:
        self._column_count = column_count
        self._header = BINARY_HEADER

    def begin(self) -> bytes:
        """Return the CopyOutResponse message."""
        return server.copy_out_response(self._column_count, is_binary=True)

    def rows(self, batch: Any) -> Any:
        """Encode a batch as CopyData messages.

        The file header is sent in the same message as the first row, because clients expect them together.
        """
        encoded = encode_rows(batch.columns, [True] * self._column_count, "", COPY_DATA)
        if not self._header:
            return encoded
        data = encoded.to_pybytes()
        first_end = 1 + int.from_bytes(data[1:_HEADER_BYTES], "big")
        return server.copy_data(self._take_header() + data[_HEADER_BYTES:first_end]) + data[first_end:]

    def _take_header(self) -> bytes:
        header, self._header = self._header, b""
        return header

    def end(self) -> bytes:
        """Return the file trailer and the CopyDone message."""
        return server.copy_data(self._take_header() + BINARY_END) + server.COPY_DONE


class TextCopyEncoder:
    """Encodes rows as the output of a COPY in text or CSV format."""

    def __init__(self, names: Sequence[str], form: CopyFormat, zone: str) -> None:
        self._names = names
        self._form = form
        self._zone = zone

    def begin(self) -> bytes:
        """Return the CopyOutResponse message, followed by the header line if the client requested one."""
        begins = server.copy_out_response(len(self._names), is_binary=False)
        return begins + (server.copy_data(header_line(self._names, self._form)) if self._form.has_header else b"")

    def rows(self, batch: Any) -> Any:
        """Encode a batch as CopyData messages, one per line."""
        return encode_lines(encode_copy(batch.columns, self._names, self._form, self._zone))

    def end(self) -> bytes:
        """Return the CopyDone message."""
        return server.COPY_DONE
