"""The `dsdb import` flags that control how tabular input is parsed."""

from __future__ import annotations

import codecs
import re
import unicodedata
import zoneinfo
from collections.abc import Callable, Iterator, Mapping

from dsdb_cli.errors import UsageError
from dsdb_cli.importing.table_options import TableOptions
from dsdb_cli.importing.tables.cells.units import PLAIN, is_unit
from dsdb_cli.importing.tables.times.column_names import PART_NAMES
from dsdb_cli.importing.tables.times.patterns import format_pattern
from dsdb_cli.importing.tables.times.strings import FORMAT_NAMES
from dsdb_cli.importing.tables.times.zones import fixed_offset_s
from dsdbd.text.flags import Kind, Parsed

_TEXT_FLAGS = (
    "time",
    "time-parts",
    "time-format",
    "timezone",
    "repeated-hour",
    "period",
    "dates",
    "decimal",
    "types",
    "units",
    "encoding",
    "records",
    "header",
    "delimiter",
    "missing",
    "fill-down",
    "file-tag",
    "sheet",
    "sheet-tag",
    "unpivot",
    "unpivot-start",
)
TABLE_FLAGS: Mapping[str, Kind] = {
    **dict.fromkeys(_TEXT_FLAGS, Kind.TEXT),
    "keep-all": Kind.SWITCH,
    "keep-last": Kind.SWITCH,
    "no-detection": Kind.SWITCH,
}
_TYPES = ("float", "integer", "string", "boolean")
_TIME_PARTS = ("date", "zoned_date", *PART_NAMES, "clock", "hhmm", "hhmmss", "millisecond", "half", "zone", "text")
_DECIMALS = {"": "", "point": ".", ".": ".", "comma": ",", ",": ","}
_DELIMITERS = {"tab": "\t", "\\t": "\t", "space": " ", "comma": ",", "semicolon": ";"}


def table_options(parsed: Parsed) -> TableOptions:
    """Return the options for tabular input. Raises UsageError if a flag has an invalid value."""
    dates, decimal = parsed.text("dates"), parsed.text("decimal")
    if dates not in ("", "day-first", "month-first", "year-first"):
        raise _invalid("dates", dates, "day-first, month-first or year-first")
    if decimal not in _DECIMALS:
        raise _invalid("decimal", decimal, "point or comma")
    delimiter = _DELIMITERS.get(parsed.text("delimiter"), parsed.text("delimiter"))
    if len(delimiter) > 1 or delimiter in ('"', "\n", "\r"):
        raise _invalid("delimiter", delimiter, "one character, tab or space")
    if parsed.text("repeated-hour") not in ("", "first", "second"):
        raise _invalid("repeated-hour", parsed.text("repeated-hour"), "first or second")
    if parsed.switch("keep-all") and parsed.switch("keep-last"):
        raise UsageError("-keep-all and -keep-last cannot be combined")
    if parsed.text("unpivot") == "time":
        raise _invalid("unpivot", "time", "the name of a field, such as value")
    header, header_end, names = _header(parsed.text("header"))
    return TableOptions(
        time=parsed.text("time"),
        time_parts=_time_parts(parsed),
        zone=_zone(parsed.text("timezone")),
        dates=dates,
        decimal=_DECIMALS[decimal],
        types=dict(
            _pairs(
                "types",
                parsed.text("types"),
                _TYPES.__contains__,
                f"column=type, where type is one of {', '.join(_TYPES)}",
            )
        ),
        units=_units(parsed.text("units")),
        encoding=_encoding(parsed.text("encoding")),
        repeated_hour=parsed.text("repeated-hour"),
        period_ns=_period_ns(parsed.text("period")),
        keeps_all=parsed.switch("keep-all"),
        keeps_last=_keeps_last(parsed),
        file_tag=parsed.text("file-tag"),
        records=parsed.text("records"),
        sheet=parsed.text("sheet"),
        sheet_tag=parsed.text("sheet-tag"),
        unpivot=parsed.text("unpivot"),
        unpivot_start=_unpivot_start(parsed.text("unpivot-start")),
        header=header,
        header_end=header_end,
        names=names,
        delimiter=delimiter,
        time_format=_time_format(parsed.text("time-format")),
        fill_down=tuple(filter(None, parsed.text("fill-down").split(","))),
        missing=tuple(filter(None, map(str.strip, parsed.text("missing").split(",")))),
        detects=not parsed.switch("no-detection"),
        typed_flags=_typed_flags(parsed) if parsed.switch("dry-run") else None,
    )


def _keeps_last(parsed: Parsed) -> bool:
    return parsed.switch("keep-last") or ("tags" in parsed.values and not parsed.text("tags"))


def _typed_flags(parsed: Parsed) -> dict[str, str]:
    names = ("measurement", "tags", "precision", "exclude", *_TEXT_FLAGS)
    switches = {"keep-all": parsed.switch("keep-all"), "keep-last": _keeps_last(parsed)}
    texts = {name: parsed.text(name) for name in names if parsed.text(name)}
    return texts | {name: "" for name, is_set in switches.items() if is_set}


def _time_parts(parsed: Parsed) -> tuple[str, ...]:
    parts = tuple(filter(None, map(str.strip, parsed.text("time-parts").split(","))))
    if not set(parts) <= set(_TIME_PARTS) or (parts and not parsed.text("time")):
        expected = f"one of {', '.join(_TIME_PARTS)} for each column of -time"
        raise _invalid("time-parts", parsed.text("time-parts"), expected)
    return parts


def _header(text: str) -> tuple[int | None, int, tuple[str, ...]]:
    if "," in text:
        return 0, 0, tuple(map(str.strip, text.split(",")))
    first, _, last = text.partition("-")
    if first.isdecimal() and last.isdecimal() and 0 < int(first) <= int(last):
        return int(first), int(last), ()
    if text and not text.isdecimal():
        raise _invalid("header", text, "a line number, a range such as 1-3, 0 for no header, or a list of column names")
    return int(text) if text else None, 0, ()


def _unpivot_start(text: str) -> str:
    if not re.fullmatch(r"|(?:[01]?\d|2[0-3]):[0-5]\d|[12]\d{3}|same-year|previous-year", text):
        raise _invalid("unpivot-start", text, "a time such as 00:00, a year, same-year or previous-year")
    return text


def _zone(zone: str) -> str:
    try:
        if fixed_offset_s(zone) is None:
            zoneinfo.ZoneInfo(zone)
    except (ValueError, OSError, zoneinfo.ZoneInfoNotFoundError):
        raise _invalid("timezone", zone, "a name such as Europe/Berlin, or an offset such as +01:00") from None
    return zone


def _period_ns(text: str) -> int:
    found = re.fullmatch(r"([0-9]{1,4})([mh])", text)
    minutes = int(found[1]) * (60 if found[2] == "h" else 1) if found else 0
    if text and (not minutes or 60 % minutes):
        raise _invalid("period", text, "an hour or a part of it, such as 1h, 30m or 15m")
    return minutes * 60 * 10**9


def _encoding(name: str) -> str:
    try:
        return codecs.lookup(name).name if name else ""
    except LookupError:
        raise _invalid("encoding", name, "a name such as cp1252 or cp1251") from None


def _time_format(text: str) -> str:
    try:
        if text not in ("", *FORMAT_NAMES):
            format_pattern(text)
    except ValueError as error:
        raise _invalid("time-format", text, str(error)) from None
    return text


def _units(text: str) -> dict[str, tuple[str, ...]]:
    def is_valid(unit: str) -> bool:
        return unit == PLAIN or is_unit(unicodedata.normalize("NFKC", unit), is_declared=True)

    units: dict[str, tuple[str, ...]] = {}
    for column, unit in _pairs("units", text, is_valid, "column=unit, with a unit such as kW, or 1 for plain numbers"):
        units[column] = (*units.get(column, ()), unicodedata.normalize("NFKC", unit))
    return units


def _pairs(flag: str, text: str, is_valid: Callable[[str], bool], expected: str) -> Iterator[tuple[str, str]]:
    """Parse ``a=float,b=string``. A column name may contain commas and equals signs."""
    start = ""
    for part in filter(None, text.split(",")):
        column, _, value = (start + part).rpartition("=")
        if column and value and is_valid(value):
            yield column.strip(), value
            start = ""
        elif "=" in part and not any(char in start + part for char in '{"'):  # as in power{job="a",room="b"}
            raise _invalid(flag, part, expected)
        else:
            start += f"{part},"
    if start:
        raise _invalid(flag, start[:-1], expected)


def _invalid(flag: str, value: str, expected: str) -> UsageError:
    return UsageError(f'invalid value "{value}" for flag -{flag}: expected {expected}')
