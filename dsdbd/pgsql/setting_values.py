"""Validates and normalizes the values of session settings. This module performs no I/O.

A setting that affects results in PostgreSQL or DuckDB is either implemented or restricted to the value that matches
DSDB's behaviour. A setting is ignored, with a warning, only if ignoring it cannot cause a wrong result.
"""

from __future__ import annotations

import functools
import re
from typing import TYPE_CHECKING
from zoneinfo import ZoneInfo, available_timezones

from dsdbd.pgsql.sqlstate import PgsqlError, SqlState
from dsdbd.sql.catalog.settings import TIME_UNITS_MS, canonical_name, milliseconds
from dsdbd.text.scanning import match_token

if TYPE_CHECKING:
    from collections.abc import Callable

_FIXED = re.compile(
    r"block_size|in_hot_standby|integer_datetimes|is_superuser|lc_collate|lc_ctype"
    r"|max_identifier_length|max_index_keys|server_\w+"
)
_DUCKDB_ONLY = re.compile(
    r"calendar|default_collation|(default_)?null_order|default_order|ieee_floating_point_ops|integer_division"
    r"|preserve_identifier_case|schema"
)
"""DuckDB settings that would change results."""
_CUSTOM_NAME = re.compile(r"[^\W\d][\w$]*+(?>\.[^\W\d][\w$]*+)++")
_SCHEMA = re.compile(r'\s*+(?:"((?>[^"]++|"")*+)"|([^\s,"][^\s,]*+))\s*+(,|\Z)')
_ISO_OFFSET = re.compile(r"([+-]?)(\d{1,2})(?:\.0+|(?<=[+-]\d\d)00)?")
_POSIX_OFFSET = re.compile(r"(?:<[^>]+>|utc|gmt)?([+-]?)(\d{1,2})(?::00){0,2}", re.IGNORECASE)
_MAX_ZONE_CHARS = 100
_DATE_ORDERS = {"DMY": "DMY", "EURO": "DMY", "EUROPEAN": "DMY", "MDY": "MDY", "US": "MDY", "YMD": "YMD"}
_TRUE, _FALSE = ("on", "true", "yes", "1", "t", "y"), ("off", "false", "no", "0", "f", "n")
_APPLIED_VALUES = {"extra_float_digits": ("1", "2", "3"), "max_connections": (), "quote_all_identifiers": _FALSE}


def checked_value(key: str, value: str) -> str:
    """Return a value as SHOW displays it. ``key`` is the lowercase name of the setting. Raises PgsqlError."""
    if _FIXED.fullmatch(key):
        raise PgsqlError(SqlState.BAD_PARAMETER, f'parameter "{key}" cannot be changed')
    if _DUCKDB_ONLY.fullmatch(key):
        raise PgsqlError(SqlState.NOT_SUPPORTED, f'the DuckDB setting "{key}" cannot be changed in DSDB')
    if key not in _CHECKS:
        if key.startswith("dsdb."):
            hint = f"The DSDB settings are {', '.join(name for name in _CHECKS if name.startswith('dsdb.'))}."
            raise PgsqlError(SqlState.UNKNOWN_SETTING, f'unrecognized configuration parameter "{key}"', hint)
        if not key or ("." in key and not _CUSTOM_NAME.fullmatch(key)):
            raise PgsqlError(SqlState.BAD_NAME, f'invalid configuration parameter name "{key}"')
        return value
    check, hint = _CHECKS[key]
    checked = check(value)
    if checked is None:
        message = f'invalid value for parameter "{canonical_name(key)}": "{value}"'
        raise PgsqlError(SqlState.BAD_PARAMETER, message, hint)
    return checked


def is_ignored(key: str, value: str) -> bool:
    """Return True if DSDB accepts this value for a PostgreSQL setting but ignores it and uses the default."""
    return key in _APPLIED_VALUES and value.lower() not in _APPLIED_VALUES[key]


def schema_names(value: str) -> list[str] | None:
    """Return the names in a value of ``search_path``, or None if it is not a comma-separated list of identifiers."""
    names: list[str] = []
    position, has_more = 0, bool(value.strip())
    while has_more:
        found = match_token(_SCHEMA, value, position)
        if found is None:
            return None
        names.append(found[2].lower() if found[1] is None else found[1].replace('""', '"'))
        position, has_more = found.end(), bool(found[3])
    return names


def is_utf8(value: str) -> bool:
    """Return whether a client with this encoding accepts UTF-8. SQL_ASCII accepts any bytes."""
    return re.sub(r"[\W_]+", "", value.lower()) in ("utf8", "unicode", "sqlascii")


def _zone(value: str) -> str | None:
    """Return the IANA name for a time zone name or whole-hour offset, or None if ``value`` is invalid."""
    if len(value) > _MAX_ZONE_CHARS:
        return None
    try:
        return ZoneInfo(value).key
    except (OSError, ValueError, KeyError):
        pass
    if known := _zones().get(value.lower()):
        return known
    # A plain number is in hours east of Greenwich. Every other form, even "+02:00", follows the POSIX convention, in
    # which positive means west.
    if found := _ISO_OFFSET.fullmatch(value.strip()):
        hours_west = -int(found[1] + found[2])
    elif found := _POSIX_OFFSET.fullmatch(value.strip()):
        hours_west = int(found[1] + found[2])
    else:
        return None
    return f"Etc/GMT{hours_west:+}" if -14 <= hours_west <= 12 else None


@functools.cache
def _zones() -> dict[str, str]:
    return {name.lower(): name for name in available_timezones()}


def _timeout(value: str) -> str | None:
    """Format a duration in the largest unit that represents it exactly, or return None if it is invalid."""
    total_ms = milliseconds(value)
    if total_ms is None:
        return None
    unit = next(unit for unit in ("d", "h", "min", "s", "ms") if total_ms % TIME_UNITS_MS[unit] == 0)
    return f"{total_ms // TIME_UNITS_MS[unit]:.0f}{unit}" if total_ms else "0"


def _date_style(value: str) -> str | None:
    orders = [_DATE_ORDERS.get(word.strip()) for word in value.upper().split(",") if word.strip() != "ISO"]
    return f"ISO, {orders[0] if orders else 'MDY'}" if all(orders) else None


def _one_of(*values: str) -> tuple[Callable[[str], str | None], str]:
    """Return a validator that accepts only the given values, and the hint for its error message."""
    accepted = {value.lower(): value for value in values}
    for words in (_TRUE, _FALSE):
        if words[0] in accepted:
            accepted |= dict.fromkeys(words, words[0])
    return lambda value: accepted.get(value.lower()), f"DSDB supports: {', '.join(values)}."


_C_LOCALES = _one_of("C", "C.UTF-8", "C.utf8", "POSIX")
_CHECKS: dict[str, tuple[Callable[[str], str | None], str]] = {
    "array_nulls": _one_of("on"),
    "bytea_output": _one_of("hex"),
    "client_encoding": (lambda value: "UTF8" if is_utf8(value) else None, "DSDB supports only UTF8."),
    "datestyle": (_date_style, "DSDB outputs dates only in ISO 8601 format."),
    "dsdb.allow_stale": _one_of("default", "on", "off"),
    "dsdb.consistency": _one_of("default", "one", "quorum", "linearizable"),
    "dsdb.dialect": _one_of("duckdb", "postgresql"),
    "dsdb.downsampled": _one_of("estimates", "stored", "exact"),
    "dsdb.partial": _one_of("on", "off"),
    "dsdb.prune": _one_of("on", "off"),
    "intervalstyle": _one_of("postgres"),
    "lc_monetary": _C_LOCALES,
    "lc_numeric": _C_LOCALES,
    "lc_time": _C_LOCALES,
    "preserve_insertion_order": _one_of("off"),
    "search_path": (
        lambda value: None if schema_names(value) is None else value,
        "Separate the schema names with commas, and quote names that contain spaces.",
    ),
    "standard_conforming_strings": _one_of("on"),
    "statement_timeout": (_timeout, "Use a duration such as 30s."),
    "timezone": (_zone, "Use a name such as Europe/Berlin."),
    "timezone_abbreviations": _one_of("Default"),
    "transform_null_equals": _one_of("off"),
}
"""The validator and the error hint for each setting that accepts only certain values."""
