"""The names of the marker fields in which downsampling stores aggregate states.

A summary replaces consecutive points of one series and interval. It consists of their last point, whose row also has
one marker field per aggregate state. A point without a summary stands only for itself. The names in this module are
part of the stored data and must never change.
"""

from __future__ import annotations

import re
from collections.abc import Collection, Iterable

from dsdbd.model.field_type import FieldType

PREFIX = "__summary_"
LEVELS_WITHOUT_ESTIMATES = range(3, 8)
"""The feature levels at which summaries exist, but a node may run version 0.3.0, which reads them only as a whole."""
MIN_VALUES_PER_SUMMARY_COLUMN = 512
"""The values per column from which a small measurement with summaries gets its own file if it is alone in a shard."""
_STATE = re.compile(rf"{PREFIX}[a-z0-9]+_(?:float|integer|string|boolean)__")
_ROW_COUNT = re.compile(rf"{PREFIX}rows_([1-9][0-9]{{0,8}})s__")


def state_field(state: str, field: str, kind: FieldType) -> str:
    """Return the marker field for one aggregate state of a field's values of one type."""
    return f"{PREFIX}{state}_{kind.value}__{field}"


def field_of_state(marker: str) -> str | None:
    """Return the field whose aggregate state a marker field holds, or None for any other field."""
    found = _STATE.match(marker)
    return None if found is None else marker[found.end() :]


def row_count_field(interval_ns: int) -> str:
    """Return the marker field for the number of raw rows that a row stands for.

    In summaries of version 0.3.0, the last row of an interval has the number for the whole interval, and its other rows
    have 0. The value is -1 if the number is unknown because a field was dropped.
    """
    return f"{PREFIX}rows_{interval_ns // 10**9}s__"


def interval_of(marker: str) -> int:
    """Return the interval in the name of a ``row_count_field`` in nanoseconds, or 0 for any other field."""
    found = _ROW_COUNT.fullmatch(marker)
    return 0 if found is None else int(found[1]) * 10**9


def intervals_in(fields: Collection[str]) -> list[int]:
    """Return the downsampling intervals of a measurement with the given fields."""
    return list(filter(None, map(interval_of, fields))) if may_have_summaries(fields) else []


def is_summary_field(field: str) -> bool:
    """Return True for a marker field that downsampling writes."""
    return field.startswith(PREFIX) and bool(_STATE.match(field) or _ROW_COUNT.fullmatch(field))


def may_have_summaries(fields: Iterable[str]) -> bool:
    """Return False if none of the fields is a summary field. This is faster than testing each field."""
    return PREFIX in "".join(fields)
