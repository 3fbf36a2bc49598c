"""Decodes MessagePack whose strings may not be valid UTF-8, because InfluxDB 1.x stores arbitrary bytes."""

from __future__ import annotations

import struct
from collections.abc import Callable
from typing import Any

from dsdb_cli.importing.names import Recoded, text_of

_NUMBERS = {
    0xCA: ">f",
    0xCB: ">d",
    0xCC: ">B",
    0xCD: ">H",
    0xCE: ">I",
    0xCF: ">Q",
    0xD0: ">b",
    0xD1: ">h",
    0xD2: ">i",
    0xD3: ">q",
}
_CONSTANTS = {0xC0: None, 0xC2: False, 0xC3: True}
_SIZES = {
    0xC4: ("text", ">B"),
    0xC5: ("text", ">H"),
    0xC6: ("text", ">I"),
    0xD9: ("text", ">B"),
    0xDA: ("text", ">H"),
    0xDB: ("text", ">I"),
    0xDC: ("list", ">H"),
    0xDD: ("list", ">I"),
    0xDE: ("map", ">H"),
    0xDF: ("map", ">I"),
}


def decode(document: bytes, on_recoded: Callable[[str], None] = lambda _: None) -> Any:
    """Decode one MessagePack document, and pass each string that is not valid UTF-8 to ``on_recoded``.

    Raises ValueError if the document is truncated or contains a type that query responses never use.
    """
    recoded: list[str] = []
    try:
        value = _value(document, 0, recoded)[0]
    except (struct.error, IndexError) as error:
        raise ValueError("the document is truncated") from error
    for text in recoded:
        on_recoded(text)
    return value


def _value(document: bytes, at: int, recoded: list[str]) -> tuple[Any, int]:
    """Decode the MessagePack value at offset ``at``, and return it with its end offset."""
    first = document[at]
    at += 1
    if first < 0x80 or first >= 0xE0:
        return (first if first < 0x80 else first - 256), at
    if first in _CONSTANTS:
        return _CONSTANTS[first], at
    if form := _NUMBERS.get(first):
        return struct.unpack_from(form, document, at)[0], at + struct.calcsize(form)
    if first < 0xC0:
        kind, size = (
            ("map", first & 15) if first < 0x90 else ("list", first & 15) if first < 0xA0 else ("text", first & 31)
        )
    elif first in _SIZES:
        kind, form = _SIZES[first]
        size = struct.unpack_from(form, document, at)[0]
        at += struct.calcsize(form)
    else:
        raise ValueError(f"unexpected type {first:#x} in the response")
    if kind == "text":
        text = text_of(document[at : at + size])
        if isinstance(text, Recoded):
            recoded.append(text)
        return text, at + size
    values = []
    for _ in range(size * (2 if kind == "map" else 1)):
        value, at = _value(document, at, recoded)
        values.append(value)
    return (dict(zip(values[::2], values[1::2], strict=True)) if kind == "map" else values), at
