"""Looks up PostgreSQL types by OID and computes type modifiers. This module performs no I/O."""

from __future__ import annotations

import functools
from typing import Any

import pyarrow as pa

from dsdbd.sql.catalog.types import PostgresType, postgres_types


def type_of_oid(oid: int) -> PostgresType:
    """Return the type with the given OID, or ``text`` if the OID is unknown."""
    return _by_oid().get(oid) or postgres_types()["text"]


@functools.cache
def _by_oid() -> dict[int, PostgresType]:
    return {one.oid: one for one in postgres_types().values()}


def is_list(arrow: Any) -> bool:
    """Return True if an Arrow type is a list type."""
    return bool(pa.types.is_list(arrow) or pa.types.is_fixed_size_list(arrow))


def modifier_of(arrow: Any) -> int:
    """Return the type modifier that encodes a decimal's precision and scale, or -1 for other types."""
    if not pa.types.is_decimal(arrow):
        return -1
    return int((arrow.precision << 16 | arrow.scale) + 4)
