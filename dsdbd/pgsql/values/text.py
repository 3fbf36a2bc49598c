"""Encodes Arrow columns in PostgreSQL's text format, with ``DateStyle`` ISO. This module performs no I/O.

Arrow formats whole columns. Only the values that Arrow formats differently from PostgreSQL are formatted individually.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Any

import msgspec
import numpy as np
import pyarrow as pa
import pyarrow.compute as pc

from dsdbd.pgsql.values.types import is_list
from dsdbd.query.time_zones import zone_offsets
from dsdbd.sql.catalog.types import POSTGRESQL, postgres_type
from dsdbd.sql.literals.output import float_text, interval_text

if TYPE_CHECKING:
    from collections.abc import Callable

SECOND_US = 1_000_000
_DAY_US = 86_400 * SECOND_US
_FIRST_US, _LAST_US = -62_135_596_800 * SECOND_US, 253_402_300_800 * SECOND_US
"""The range of timestamps (years 1 to 9999) that are formatted with a four-digit year."""
_ZONE_RANGE_US = 9 * 10**15
"""The limit of the timestamp range (the years 1684 to 2255) for which UTC offsets are looked up.

Timestamps outside this range use the offset at the nearest end of the range.
"""
INFINITY_US, INFINITY_DAYS = (1 << 63) - 1, (1 << 31) - 1
_INTERVAL = np.dtype([("months", "<i4"), ("days", "<i4"), ("ns", "<i8")])
_PLAIN = (pa.types.is_integer, pa.types.is_floating, pa.types.is_decimal, pa.types.is_boolean)
_QUOTED = r'^$|^(?i:null)$|[{}",\\\s]'
"""Matches the array elements that must be quoted."""


def to_text(values: pa.Array, zone: str) -> pa.Array:
    """Format a column as PostgreSQL text and return a binary array. ``zone`` is the session time zone."""
    kind = values.type
    if pa.types.is_dictionary(kind):
        return to_text(values.dictionary_decode(), zone)
    if postgres_type(kind).name == "json":
        return _json(values)
    if is_list(kind):
        return _list(values, zone)
    if isinstance(kind, pa.OpaqueType) and kind.vendor_name == POSTGRESQL:
        return values.storage.cast(pa.binary())
    if isinstance(values, pa.ExtensionArray):
        return _one_by_one(values, str)
    if pa.types.is_boolean(kind):
        return pc.if_else(values, b"t", b"f")
    if pa.types.is_binary(kind):
        return _hex(values)
    if pa.types.is_timestamp(kind):
        return _timestamp(values, zone)
    if kind == pa.month_day_nano_interval():
        months, days, times = interval_parts(values)
        texts = [interval_text(*parts) for parts in zip(months.tolist(), days.tolist(), times.tolist(), strict=True)]
        return pa.array(texts, mask=~valid(values)).cast(pa.binary())
    texts = values.cast(pa.string())
    if kind == pa.float64():
        texts = _reformat_masked(texts, values, pc.invert(_is_usual(values)), float_text)
    elif pa.types.is_decimal(kind):
        texts = _reformat_masked(texts, values, pc.match_substring(texts, "E"), "{:f}".format)
    elif pa.types.is_time(kind):
        texts = _reformat_masked(
            _trimmed(texts), values.cast(pa.int64()), pc.equal(values.cast(pa.int64()), _DAY_US), _midnight
        )
    elif pa.types.is_date(kind):
        days = values.cast(pa.int32()).cast(pa.int64())
        texts = _reformat_masked(texts, days, _is_far(days, _DAY_US), _far_date)
    return texts.cast(pa.binary())


def valid(values: pa.Array) -> Any:
    """Return a NumPy boolean mask of the non-null values."""
    return values.is_valid().to_numpy(zero_copy_only=False)


def microseconds(values: pa.Array) -> Any:
    """Return a timestamp column as int64 microseconds since the Unix epoch, with 0 for nulls."""
    if values.type.unit != "us":
        values = values.cast(pa.timestamp("us", values.type.tz), safe=False)
    return values.view(pa.int64()).fill_null(0).to_numpy()


def interval_parts(values: pa.Array) -> tuple[Any, Any, Any]:
    """Return the months, days and microseconds of an interval column as three integer arrays."""
    parts = np.frombuffer(values.buffers()[1], _INTERVAL, len(values), values.offset * _INTERVAL.itemsize)
    return parts["months"], parts["days"], parts["ns"] // 1000


def _one_by_one(values: pa.Array, text_of: Callable[[Any], str]) -> pa.Array:
    texts = [None if value is None else text_of(value) for value in values.to_pylist()]
    return pa.array(texts, pa.string()).cast(pa.binary())


def _reformat_masked(texts: pa.Array, values: pa.Array, odd: pa.Array, text_of: Callable[[Any], str]) -> pa.Array:
    """Return the formatted column ``texts``, with the entries selected by the mask ``odd`` formatted again.

    ``text_of`` formats each of those entries from its original value in ``values``.
    """
    if not pc.any(odd).as_py():
        return texts
    odd = odd.fill_null(False)
    return pc.replace_with_mask(texts, odd, pa.array(map(text_of, values.filter(odd).to_pylist()), pa.string()))


def _is_usual(values: pa.Array) -> pa.Array:
    """Return a mask of the floats that Arrow formats in the same way as PostgreSQL."""
    size = pc.abs(values)
    return pc.or_(pc.and_(pc.greater_equal(size, 1e-4), pc.less(size, 1e10)), pc.equal(size, 0))


def _hex(values: pa.Array) -> pa.Array:
    """Encode a binary column in the hex format of ``bytea``, converting all values in one pass."""
    offsets = np.frombuffer(values.buffers()[1], np.int32, len(values) + 1, values.offset * 4)
    first, last = int(offsets[0]), int(offsets[-1])
    data = values.buffers()[2]
    digits = (b"" if data is None else memoryview(data)[first:last]).hex().encode()
    indexes = pa.py_buffer(((offsets.astype(np.int64) - first) * 2).astype(np.int32))
    whole = pa.Array.from_buffers(pa.binary(), len(values), [None, indexes, pa.py_buffer(digits)])
    return pc.if_else(values.is_valid(), pc.binary_join_element_wise(b"\\x", whole, b""), None)


def _timestamp(values: pa.Array, zone: str) -> pa.Array:
    times_us, offsets = microseconds(values), None
    if values.type.tz is not None:
        offsets = zone_offsets(zone, np.clip(times_us, -_ZONE_RANGE_US, _ZONE_RANGE_US) * 1000) // 1000
        times_us = np.where(np.abs(times_us) == INFINITY_US, times_us, times_us + offsets)
    times = pa.array(times_us, mask=~valid(values))
    texts = _trimmed(times.cast(pa.timestamp("us")).cast(pa.string()))
    texts = _reformat_masked(texts, times, _is_far(times, 1), _far_time)
    if offsets is not None:
        is_finite = pc.less(pc.abs(times), INFINITY_US)
        texts = pc.binary_join_element_wise(texts, pc.if_else(is_finite, _offset_texts(offsets), ""), "")
        if pc.any(pc.less(times, _FIRST_US)).as_py():
            texts = pc.replace_substring_regex(texts, "^(.*) BC(.*)$", r"\1\2 BC")
    return texts.cast(pa.binary())


def _offset_texts(offsets_us: Any) -> pa.Array | str:
    """Format UTC offsets as ``+01`` or ``-03:30``. Return a single string if all offsets are equal."""
    distinct, indexes = np.unique(offsets_us, return_inverse=True)
    texts = []
    for offset_us in distinct.tolist():
        minutes, seconds = divmod(abs(offset_us) // SECOND_US, 60)
        parts = [minutes // 60, minutes % 60, seconds]
        while len(parts) > 1 and not parts[-1]:
            del parts[-1]
        texts.append(("-" if offset_us < 0 else "+") + ":".join(f"{part:02}" for part in parts))
    return texts[0] if len(texts) == 1 else pa.array(texts).take(pa.array(indexes))


def _trimmed(texts: pa.Array) -> pa.Array:
    """Strip trailing zeros from fractional seconds. Every input string must include a fractional part."""
    return pc.utf8_rtrim(pc.utf8_rtrim(texts, characters="0"), characters=".")


def _is_far(values: pa.Array, unit_us: int) -> pa.Array:
    """Return a mask of the dates or timestamps outside the years 1 to 9999.

    ``unit_us`` is their unit in microseconds.
    """
    return pc.or_(pc.less(values, _FIRST_US // unit_us), pc.greater_equal(values, _LAST_US // unit_us))


def _far_time(time_us: int) -> str:
    if abs(time_us) == INFINITY_US:
        return "infinity" if time_us > 0 else "-infinity"
    date, _, time = str(np.datetime64(time_us, "us")).partition("T")
    return _far_year(date, " " + time.rstrip("0").rstrip("."))


def _far_date(days: int) -> str:
    if abs(days) == INFINITY_DAYS:
        return "infinity" if days > 0 else "-infinity"
    return _far_year(str(np.datetime64(days, "D")))


def _far_year(date: str, time: str = "") -> str:
    """Format a date that starts with an astronomical year, in which the year 0 is 1 BC."""
    year, _, day = date.rpartition("-")[0].rpartition("-")[0], None, date[-5:]
    number = int(year)
    return f"{number:04}-{day}{time}" if number > 0 else f"{1 - number:04}-{day}{time} BC"


def _midnight(_: int) -> str:
    return "24:00:00"


def _json(values: pa.Array) -> pa.Array:
    encoder = msgspec.json.Encoder(enc_hook=str)
    return pa.array(
        [None if value is None else encoder.encode(value) for value in values.to_pylist(maps_as_pydicts="lossy")],
        pa.binary(),
    )


def _list(values: pa.Array, zone: str) -> pa.Array:
    """Format a list column as array literals, such as ``{1,2,NULL}``."""
    lists = variable_lists(values)
    texts = to_text(lists.values, zone).cast(pa.string())
    if not any(test(lists.type.value_type) for test in _PLAIN):
        escaped = pc.replace_substring_regex(texts, r'(["\\])', r"\\\1")
        quoted = pc.binary_join_element_wise('"', escaped, '"', "")
        texts = pc.if_else(pc.match_substring_regex(texts, _QUOTED), quoted, texts)
    joined = pc.binary_join(list_of(lists, texts.fill_null("NULL")), ",")
    return pc.binary_join_element_wise("{", joined, "}", "").cast(pa.binary())


def variable_lists(values: pa.Array) -> pa.Array:
    """Convert fixed-size lists to variable-size lists, which have offsets. Return other lists unchanged."""
    return values.cast(pa.list_(values.type.value_type)) if pa.types.is_fixed_size_list(values.type) else values


def list_of(lists: pa.Array, elements: pa.Array) -> pa.Array:
    """Return a list array with the offsets and nulls of ``lists`` and the values of ``elements``."""
    # The offsets are copied because Arrow cannot combine sliced offsets with a mask.
    indexes = pa.array(lists.offsets.to_numpy().copy())
    return pa.ListArray.from_arrays(indexes, elements, mask=lists.is_null())
