"""The inventory of one or more shards, as its readers see it."""

from __future__ import annotations

from collections.abc import Callable
from typing import NamedTuple

from dsdbd.model.columns import Int32s, Int64s
from dsdbd.model.field_type import FieldType
from dsdbd.storage.inventory.tags import TagTable
from dsdbd.storage.inventory.times import Presence, SeriesTimes

StoredFields = frozenset[tuple[str, FieldType]]
"""The storage keys and types of a measurement's fields."""


class Inventory(NamedTuple):
    """A table with at least one row for each series that has points. Other rows have no time bounds.

    Attributes:
        names: The names of the measurements, in any order.
        fields: The fields of each measurement.
        deleted_from: The measurements whose ``fields`` may include some without values, as indexes into ``names``.
        measurements: For each row, an index into ``names``.
        examine: A slower form of ``times.between``, which reads timestamps and therefore leaves fewer doubts.
    """

    names: tuple[str, ...]
    fields: tuple[StoredFields, ...]
    deleted_from: Int64s
    measurements: Int32s
    tags: TagTable
    times: SeriesTimes
    examine: Callable[[int, int], Presence] | None = None
