"""Recognizes rows that collide because a time zone or a time column was missed. This module performs no I/O."""

from __future__ import annotations

import re
from dataclasses import replace
from datetime import UTC, datetime
from typing import Any
from zoneinfo import ZoneInfo, available_timezones

import pyarrow as pa

from dsdb_cli.importing.table_options import TableOptions
from dsdb_cli.importing.tables.arrays import matches
from dsdb_cli.importing.tables.collisions.overwrites import Groups, Row
from dsdb_cli.importing.tables.rows import Rows
from dsdb_cli.importing.tables.sparse import dense
from dsdb_cli.importing.tables.times import patterns
from dsdb_cli.importing.tables.times.column_names import MEASURED_TIME_WORD, name_word
from dsdb_cli.importing.tables.times.columns import MIDNIGHT, TimeColumns
from dsdb_cli.importing.tables.times.strings import TimeStrings
from dsdb_cli.importing.tables.times.zones import fixed_offset_s
from dsdbd.model.timestamps import DAY_NS

_ZONES = (
    "Europe/Berlin", "Europe/London", "Europe/Helsinki", "America/New_York", "Australia/Sydney", "Pacific/Auckland",
    "America/Santiago", "America/Sao_Paulo", "America/Mexico_City", "Africa/Cairo",
)  # fmt: skip
"""One time zone for each common schedule of daylight saving time."""
_HOUR_WORD = re.compile(r"hour(?!s)|stunde(?!n)|heure(?!s)|hora(?!s)|uur$|timme|godzina|^hr|^h$")
_PERIOD_WORDS = ("interval", "period", "periodo", "periode")


def is_in_repeated_hour(row: Row, zone: str, *, is_converted: bool) -> bool:
    """Return True if a row's local time occurs twice in ``zone``. ``is_converted`` means that its time is in UTC."""
    if not row.is_local or fixed_offset_s(zone) is not None:
        return False
    moment = datetime.fromtimestamp(row.time_ns // 10**9, UTC)
    local = moment.astimezone(ZoneInfo(zone)) if is_converted else moment.replace(tzinfo=ZoneInfo(zone))
    return local.replace(fold=0).timestamp() < local.replace(fold=1).timestamp()


def likely_zone(groups: Groups) -> str:
    """Return the time zone whose repeated hours contain the most groups, or an empty string if none contains any."""
    counts = {"": 0}
    for zone in filter(available_timezones().__contains__, _ZONES):
        counts[zone] = sum(is_in_repeated_hour(group[0], zone, is_converted=False) for group in groups)
    return max(counts, key=counts.__getitem__)


def time_role(rows: Rows, name: str) -> str:
    """Return the role in ``TimeColumns`` with which a field adds a time of day to mere dates, or an empty string."""
    word = name_word(name)
    are_dates = rows.has_zoned_dates or not (rows.times % DAY_NS).any()
    if not rows.time_columns or not are_dates or MEASURED_TIME_WORD.search(word):
        return ""
    cells = _cells(rows, name)
    if matches(cells, patterns.CLOCK_ONLY).all() or _are_hour_ranges(cells):
        return "clock"
    if matches(cells, r"\d:\d\d").all() and patterns.are_dates(cells).all():
        return "" if matches(cells, MIDNIGHT).all() else "date"
    is_hour = _HOUR_WORD.search(word) or (word in _PERIOD_WORDS and len(cells.unique()) == 24)
    return "hour" if is_hour and matches(cells, r"^(?:[01]?\d|2[0-4])$").all() else ""


def with_time(rows: Rows, name: str, options: TableOptions) -> Rows | None:
    """Return the rows as they are read if -time includes the field ``name``, or None if a row then has no time."""
    if name not in rows.fields or not (role := time_role(rows, name)):
        return None
    cells = _cells(rows, name)
    if role != "date":
        dates = pa.array((rows.times // DAY_NS).astype("M8[D]")).cast(pa.string())
        cells = TimeColumns(((0, "date"), (1, role))).cells([dates, cells])
    strings = TimeStrings(options)
    strings.add(cells)
    time_ns, is_valid, is_local = strings.convert(cells)
    if strings.problem() or not is_valid.all():
        return None
    if rows.has_zoned_dates and role != "date":
        if not is_local.all():
            return None
        time_ns, is_local = time_ns + rows.times % DAY_NS, rows.is_local
    fields = {key: values for key, values in rows.fields.items() if key != name}
    return replace(rows, times=time_ns, is_local=is_local, fields=fields)


def _cells(rows: Rows, name: str) -> Any:
    return dense(rows.fields[name]).cast(pa.string()).fill_null("")


def _are_hour_ranges(cells: Any) -> bool:
    """Return whether cells such as ``01-02`` are hours. A few distinct ranges may be ages or depths."""
    return bool(matches(cells, patterns.HOUR_RANGE).all()) and len(cells.unique()) > 12
