"""The settings of one session: what SET, RESET and SHOW are about. Pure."""

from __future__ import annotations

import functools
import re
from typing import TYPE_CHECKING
from zoneinfo import ZoneInfo, available_timezones

from dsdbd.pgsql.sqlstate import PgsqlError, SqlState
from dsdbd.sql.catalog.settings import SETTINGS

if TYPE_CHECKING:
    from collections.abc import Callable, Iterable, Mapping

    from dsdbd.sql.answer import Dialect

REPORTED = (
    "application_name",
    "client_encoding",
    "DateStyle",
    "default_transaction_read_only",
    "in_hot_standby",
    "integer_datetimes",
    "IntervalStyle",
    "is_superuser",
    "server_encoding",
    "server_version",
    "session_authorization",
    "standard_conforming_strings",
    "TimeZone",
)
"""Clients are told the values of these, at the begin and after each change."""
_DEFAULTS = {**SETTINGS, "in_hot_standby": "off", "session_authorization": "", "extra_float_digits": "1"}
_NAMES = {name.lower(): name for name in _DEFAULTS}
_FIXED = re.compile(
    r"block_size|in_hot_standby|integer_datetimes|is_superuser|lc_\w+|max_identifier_length|max_index_keys|server_\w+"
    r"|session_authorization"
)
_WITHOUT_EFFECT = re.compile(
    r"(default_)?transaction_\w+|enable_\w+|\w+_timeout|max_parallel_\w+|client_min_messages|jit|row_security|work_mem"
    r"|synchronous_commit|quote_all_identifiers|check_function_bodies|xmloption|\w+\.\w+"
)
"""Settings of PostgreSQL that clients may give any value, and those of programs, which have a dot."""
_TIMEOUT = re.compile(r"(\d+)\s*(us|ms|s|min|h|d|)")
_MILLISECONDS = {"us": 1e-3, "ms": 1.0, "": 1.0, "s": 1e3, "min": 6e4, "h": 3.6e6, "d": 8.64e7}
_OFFSET = re.compile(r"(?:<[^>]+>)?(utc|gmt)?([+-]?)(\d{1,2})(?::?00)?", re.IGNORECASE)
_OPTION = re.compile(r"(?:-c\s*|--)([\w.-]+)=((?:\\.|[^\\\s])*)")


class SessionSettings:
    """The values of one session. ``startup``: what its client asked for at the begin."""

    def __init__(self, startup: Mapping[str, str], user: str, *, is_admin: bool, dialect: str = "duckdb") -> None:
        given = {"session_authorization": user, "is_superuser": "on" if is_admin else "off", "dsdb.dialect": dialect}
        for name, value in (*_options(startup.get("options", "")), *startup.items()):
            key = name.lower()
            if key in ("user", "database", "options", "replication") or key.startswith("_pq_."):
                continue
            if key == "client_encoding" and not _is_utf8(value):
                continue  # the client is told which one it gets
            given[_NAMES.get(key, key)] = _checked(key, value)
        self._first = _DEFAULTS | given
        self._values = dict(self._first)

    def get(self, name: str) -> str | None:
        """The value of a setting; None if there is none of that name."""
        key = name.lower()
        return self._values.get(_NAMES.get(key, key))

    def set(self, name: str, value: str | None) -> bool:
        """Change a setting, with None to its first value; whether that has a meaning. Raises PgsqlError."""
        key = name.lower()
        own = _NAMES.get(key, key)
        if value is None:
            value = self._first.get(own)
            if value is None:
                self._values.pop(own, None)
                return True
        self._values[own] = _checked(key, value)
        return key in _NAMES or _WITHOUT_EFFECT.fullmatch(key) is not None

    def reset(self) -> None:
        """Give every setting its first value."""
        self._values = dict(self._first)

    def all(self) -> list[tuple[str, str]]:
        """Every setting with its value, by name."""
        return sorted(self._values.items(), key=lambda item: item[0].lower())

    def reported(self) -> dict[str, str]:
        """The settings that clients follow."""
        return {name: self._values[name] for name in REPORTED}

    @property
    def time_zone(self) -> str:
        """In which times are written."""
        return self._values["TimeZone"]

    @property
    def dialect(self) -> Dialect:
        """The dialect in which statements are interpreted."""
        return "postgresql" if self._values["dsdb.dialect"] == "postgresql" else "duckdb"

    @property
    def statement_timeout_s(self) -> float | None:
        """How long a statement may take; None for any time."""
        return float(self._values["statement_timeout"]) / 1e3 or None


def _options(text: str) -> Iterable[tuple[str, str]]:
    """The settings in ``-c name=value --name=value``."""
    for name, value in _OPTION.findall(text):
        yield name.replace("-", "_"), re.sub(r"\\(.)", r"\1", value)


def _checked(key: str, value: str) -> str:
    """The value as it is shown. Raises PgsqlError."""
    if _FIXED.fullmatch(key):
        raise PgsqlError(SqlState.BAD_PARAMETER, f'parameter "{key}" cannot be changed')
    check = _CHECKS.get(key)
    checked = value if check is None else check(value)
    if checked is None:
        shown = _NAMES.get(key, key)
        raise PgsqlError(
            SqlState.BAD_PARAMETER, f'invalid value for parameter "{shown}": "{value}"', _HINTS.get(key, "")
        )
    return checked


def _is_utf8(value: str) -> bool:
    """Whether a client takes UTF-8; SQL_ASCII means that it takes any bytes."""
    return re.sub(r"\W|_", "", value.lower()) in ("utf8", "unicode", "sqlascii")


def _zone(value: str) -> str | None:
    """The name of a time zone, or of an offset of whole hours."""
    try:
        return ZoneInfo(value).key
    except (OSError, ValueError, KeyError):
        pass
    known = _zones().get(value.lower())
    if known is not None:
        return known
    found = _OFFSET.fullmatch(value.strip())
    if found is None or int(found[3]) > 12:
        return None
    # With a name or in the form of POSIX it counts to the west, as in Etc/GMT+5; alone, as in ISO 8601, to the east.
    is_west = found[2] != "-"
    if found[1] is None and not value.startswith("<"):
        is_west = not is_west
    return f"Etc/GMT{'+' if is_west else '-'}{int(found[3])}"


@functools.cache
def _zones() -> dict[str, str]:
    return {name.lower(): name for name in available_timezones()}


def _timeout(value: str) -> str | None:
    """Milliseconds."""
    found = _TIMEOUT.fullmatch(value.strip())
    return None if found is None else str(round(int(found[1]) * _MILLISECONDS[found[2]]))


def _date_style(value: str) -> str | None:
    words = [word.strip().upper() for word in value.split(",")]
    order = next((word for word in words if word in ("DMY", "MDY", "YMD")), "MDY")
    return f"ISO, {order}" if all(word in ("ISO", "DMY", "MDY", "YMD") for word in words) else None


def _only(*values: str) -> Callable[[str], str | None]:
    """Accepts values that mean the first one."""
    return lambda value: values[0] if value.lower() in values else None


_CHECKS: dict[str, Callable[[str], str | None]] = {
    "bytea_output": _only("hex"),
    "client_encoding": lambda value: "UTF8" if _is_utf8(value) else None,
    "datestyle": _date_style,
    "dsdb.dialect": lambda value: value.lower() if value.lower() in ("duckdb", "postgresql") else None,
    "intervalstyle": _only("postgres"),
    "standard_conforming_strings": _only("on", "true", "yes", "1"),
    "statement_timeout": _timeout,
    "timezone": _zone,
}
_HINTS = {
    "client_encoding": "This server speaks UTF8 only.",
    "datestyle": "This server writes dates as in ISO 8601 only.",
    "dsdb.dialect": "Available values: duckdb, postgresql.",
    "timezone": "Take a name such as Europe/Berlin.",
}
