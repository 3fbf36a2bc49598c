"""Encodes the parameter values of a statement for a worker process, preserving their Python types.

This module performs no I/O.
"""

from __future__ import annotations

import datetime
import uuid
from collections.abc import Callable, Mapping
from decimal import Decimal
from typing import Any

from dsdbd.sql.literals.values import TypedText

_DECODERS: Mapping[str, Callable[[Any], object]] = {
    "plain": lambda value: value,
    "integer": int,
    "decimal": Decimal,
    "uuid": uuid.UUID,
    "datetime": datetime.datetime.fromisoformat,
    "date": datetime.date.fromisoformat,
    "time": datetime.time.fromisoformat,
    "timedelta": lambda parts: datetime.timedelta(*parts),
    "typed": lambda parts: TypedText(*parts),
    "list": lambda items: [decode_value(item) for item in items],
    "dict": lambda items: {name: decode_value(item) for name, item in items.items()},
}


def encode_value(value: object) -> Any:
    """Encode a statement parameter as a type tag and a payload that MessagePack can represent."""
    match value:
        case None | bool() | float() | str() | bytes():
            return "plain", value
        case int():
            return "integer", str(value)
        case Decimal():
            return "decimal", str(value)
        case uuid.UUID():
            return "uuid", str(value)
        case datetime.datetime():
            return "datetime", value.isoformat()
        case datetime.date():
            return "date", value.isoformat()
        case datetime.time():
            return "time", value.isoformat()
        case datetime.timedelta():
            return "timedelta", (value.days, value.seconds, value.microseconds)
        case TypedText():
            return "typed", (value.type, value.text)
        case list() | tuple():
            return "list", [encode_value(item) for item in value]
        case Mapping():
            return "dict", {name: encode_value(item) for name, item in value.items()}
    raise TypeError(f"a parameter of type {type(value).__name__} cannot be encoded")


def decode_value(encoded: Any) -> Any:
    """Decode a statement parameter that was encoded by ``encode_value``."""
    tag, payload = encoded
    return _DECODERS[tag](payload)
