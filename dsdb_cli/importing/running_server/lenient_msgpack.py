"""Decodes MessagePack whose strings may not be valid UTF-8, because InfluxDB 1.x stores arbitrary bytes."""

from __future__ import annotations

from collections.abc import Callable
from typing import Any

import msgspec

from dsdb_cli.importing.names import text_of
from dsdbd.decoding import decode_msgpack

_LENGTH_BYTES = {0xD9: 1, 0xDA: 2, 0xDB: 4, 0xDE: 2, 0xDF: 4}
"""The size of the length that follows the first byte of a long string or map."""
_ARRAY_32 = b"\xdd"


def decode(document: bytes, on_recoded: Callable[[str], None] = lambda _: None) -> Any:
    """Decode one MessagePack document, and pass each string that is not valid UTF-8 to ``on_recoded``.

    Raises ValueError if the document is malformed or truncated.
    """
    try:
        return msgspec.msgpack.decode(document)
    except (UnicodeDecodeError, msgspec.DecodeError) as error:  # the second type since msgspec 0.23
        if "utf-8" not in str(error).lower():
            raise
    first = document[0]
    start = 1 + _LENGTH_BYTES.get(first, 0)
    if first >> 5 == 0b101 or first in (0xD9, 0xDA, 0xDB):
        on_recoded(text := text_of(document[start:]))
        return text
    if is_map := first >> 4 == 0b1000 or first in (0xDE, 0xDF):
        # A key can be invalid too, so the map is read as an array of alternating keys and values.
        pairs = int.from_bytes(document[1:start]) if start > 1 else first & 0b1111
        document = _ARRAY_32 + min(2 * pairs, len(document)).to_bytes(4) + document[start:]
    values = [decode(bytes(one), on_recoded) for one in decode_msgpack(document, list[msgspec.Raw])]
    return dict(zip(values[::2], values[1::2], strict=True)) if is_map else values
