"""The comment in which a copy declares the types that may share a shard group. Other programs ignore it.

::

    # MIXED-TYPES: {"door":{"state":["float","string"]}}
"""

from __future__ import annotations

import msgspec

from dsdbd.decoding import decode_json
from dsdbd.errors import RequestError
from dsdbd.model.field_type import FieldType, MixedTypes

PREFIX = b"# MIXED-TYPES: "


def declaration(mixed: MixedTypes) -> bytes:
    """Return the line that declares the types."""
    return PREFIX + msgspec.json.encode(mixed) + b"\n"


def declared_types(text: bytes) -> MixedTypes:
    """Return the types that the first line of a text declares. Raises RequestError."""
    end = text.find(b"\n")
    line = text if end < 0 else text[:end]
    try:
        if line.startswith(PREFIX):
            return decode_json(line.removeprefix(PREFIX), dict[str, dict[str, tuple[FieldType, ...]]])
        reason = "it is missing"
    except (msgspec.MsgspecError, UnicodeDecodeError) as error:
        reason = str(error)
    example = declaration({"door": {"state": (FieldType.FLOAT, FieldType.STRING)}}).decode().strip()
    raise RequestError(f"invalid declaration of mixed types: {reason}; expected a line such as {example}")
