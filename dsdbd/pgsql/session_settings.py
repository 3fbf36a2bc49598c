"""The settings of one session, and how transactions and savepoints restore them. This module performs no I/O."""

from __future__ import annotations

import re
from typing import TYPE_CHECKING, Any

import msgspec

from dsdbd.coordinator.reads.read_options import READ_PARAMETERS
from dsdbd.limits import MAX_SQL_SESSION_BYTES, MAX_SQL_SETTINGS_CHARS
from dsdbd.pgsql.setting_values import checked_value, is_ignored, is_utf8, schema_names
from dsdbd.pgsql.sqlstate import PgsqlError, SqlState
from dsdbd.sql.catalog.names import PG_CATALOG, PUBLIC
from dsdbd.sql.catalog.settings import SETTINGS, canonical_name, milliseconds

if TYPE_CHECKING:
    from collections.abc import Iterator, Mapping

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
"""The settings that are reported to clients in ParameterStatus messages, at startup and after each change."""
_WITHOUT_EFFECT = re.compile(
    r"enable_\w+|\w+_timeout|max_parallel_\w+|row_security|synchronous_commit|check_function_bodies|xmloption|.*\..*"
)
"""Matches PostgreSQL settings that do not affect DSDB's results, and custom settings, whose names contain a dot."""
_ARGUMENT = re.compile(r"(?>\\.|[^\\\s])++", re.DOTALL)
_AS_PARAMETER = {"default": "", "on": "true", "off": "false"}
"""The HTTP spelling of the values of read options."""
_ENTRY_BYTES = 100
"""The approximate memory overhead, in bytes, of a savepoint or of a setting value saved for rollback."""


class _Value(msgspec.Struct, frozen=True):
    """The value of a setting now (``current``) and after COMMIT (``committed``), which differ after SET LOCAL."""

    current: str
    committed: str


class _Level(msgspec.Struct):
    """A transaction or savepoint, with the original values of the settings changed since it started."""

    name: str
    saved: dict[str, _Value] = {}


class SessionSettings:
    """The settings of one session. Every change belongs to a transaction until ``commit`` or ``rollback`` is called.

    ``startup`` has the parameters of the client's startup message. ``dialect`` is the configured default.
    """

    def __init__(self, startup: Mapping[str, str], user: str, *, is_admin: bool, dialect: str = "duckdb") -> None:
        self._user = user
        self.is_admin = is_admin
        self._initial = {"session_authorization": user, "dsdb.dialect": dialect}
        for name, value in (*_options(startup.get("options", "")), *startup.items()):
            key = name.lower()
            if key in ("user", "database", "options", "replication") or key.startswith("_pq_."):
                continue
            if key == "client_encoding" and not is_utf8(value):
                continue  # ParameterStatus tells the client which encoding it gets
            self._initial[canonical_name(key)] = self._checked(key, value)
        self._values = {name: _Value(value, value) for name, value in self._initial.items()}
        self._levels = [_Level("")]
        self._saved_bytes = 0
        self._reported: dict[str, str] = {}

    # --- reading

    def get(self, name: str) -> str | None:
        """Return the value of a setting, or None if it does not exist."""
        name = canonical_name(name)
        if name == "is_superuser":
            return "on" if self.is_admin else "off"
        value = self._values.get(name)
        return SETTINGS.get(name) if value is None else value.current

    def _changed(self) -> dict[str, str]:
        values = {name: value.current for name, value in self._values.items()}
        values["is_superuser"] = "on" if self.is_admin else "off"
        return {name: value for name, value in values.items() if value != SETTINGS.get(name)}

    def all(self) -> list[tuple[str, str]]:
        """Return every setting with its value, sorted by name."""
        return sorted((SETTINGS | self._changed()).items(), key=lambda item: item[0].lower())

    def take_reports(self) -> dict[str, str]:
        """Return the settings to send in ParameterStatus messages, because they changed since the last call."""
        before, self._reported = self._reported, {name: self.get(name) or "" for name in REPORTED}
        return {name: value for name, value in self._reported.items() if before.get(name) != value}

    def for_statement(self) -> dict[str, Any]:
        """Return the session settings that the SQL engine needs, as keyword arguments for ``SqlSession``."""
        names = schema_names(self.get("search_path") or "") or ()
        path = tuple(dict.fromkeys(self._user if name == "$user" else name for name in names))
        reads = {name: self.get(f"dsdb.{name}") or "" for name in READ_PARAMETERS}
        return {
            "read_options": {name: _AS_PARAMETER.get(value, value) for name, value in reads.items()},
            "time_zone": self.time_zone,
            "dialect": self.get("dsdb.dialect"),
            # An empty tuple means the default. PostgreSQL searches only pg_catalog if the path is empty.
            "search_path": () if path == (PUBLIC,) else tuple(filter(None, path)) or (PG_CATALOG,),
            "settings": self._changed(),
        }

    @property
    def time_zone(self) -> str:
        """The time zone in which timestamps are formatted."""
        return self.get("TimeZone") or "UTC"

    @property
    def statement_timeout_s(self) -> float | None:
        """The time limit of a statement, or None for no limit."""
        return (milliseconds(self.get("statement_timeout") or "0") or 0) / 1e3 or None

    # --- changing

    def set(self, name: str, value: str | None, *, is_local: bool = False) -> bool:
        """Change a setting, or reset it if ``value`` is None.

        Return False if the setting has no effect in DSDB. Raises PgsqlError.
        """
        key, name = name.lower(), canonical_name(name)
        if value is None:
            value = self._initial_value(name)
        elif name == "DateStyle" and value.strip().upper() == "ISO":
            value = self.get(name) or value  # the order of day and month is unchanged
        if len(name) + len(value) + self._size_chars(without=name) > MAX_SQL_SETTINGS_CHARS:
            message = f"the settings of a session are limited to {MAX_SQL_SETTINGS_CHARS} characters"
            raise PgsqlError(SqlState.TOO_LARGE, message, "Pass large values as parameters.")
        self._store(name, self._checked(key, value), is_local=is_local)
        return (name in SETTINGS or _WITHOUT_EFFECT.fullmatch(key) is not None) and not is_ignored(key, value)

    def reset(self) -> None:
        """Reset every setting to its value at the start of the session."""
        for name in self._values:
            self._store(name, self._initial_value(name), is_local=False)

    def _initial_value(self, name: str) -> str:
        """Return the value of a setting at session start. As in PostgreSQL, custom settings default to ""."""
        return self._initial.get(name, SETTINGS.get(name, ""))

    def _size_chars(self, without: str) -> int:
        sizes = (
            _ENTRY_BYTES + len(name) + max(len(value.current), len(value.committed))
            for name, value in self._values.items()
            if name != without
        )
        return sum(sizes)

    def _checked(self, key: str, value: str) -> str:
        if key in ("role", "session_authorization") and value not in (self._user, SETTINGS[key] or self._user):
            message = (
                f'cannot switch to the user "{value}": a session always has the privileges of the user who logged in'
            )
            raise PgsqlError(SqlState.NOT_SUPPORTED, message, "Open a connection as that user.")
        return checked_value(key, value)

    def _store(self, name: str, value: str, *, is_local: bool) -> None:
        initial = self._initial_value(name)
        before = self._values.get(name) or _Value(initial, initial)
        after = _Value(value, before.committed if is_local else value)
        saved = self._levels[-1].saved
        if after != before and name not in saved:
            self._reserve(_size_bytes(before))
            saved[name] = before
        self._values[name] = after

    def _reserve(self, size_bytes: int) -> None:
        if self._saved_bytes + size_bytes > MAX_SQL_SESSION_BYTES:
            message = f"the savepoints of a transaction are limited to {MAX_SQL_SESSION_BYTES >> 20} MB"
            raise PgsqlError(SqlState.OUT_OF_MEMORY, message, "Release savepoints, or end the transaction.")
        self._saved_bytes += size_bytes

    # --- transactions

    @property
    def depth(self) -> int:
        """The transaction nesting depth: the number of savepoints, plus one for the transaction itself."""
        return len(self._levels)

    def commit(self) -> None:
        """Commit the setting changes of the transaction, and revert changes made with SET LOCAL."""
        for level in self._levels:
            for name in level.saved:
                committed = self._values[name].committed
                self._values[name] = _Value(committed, committed)
        self._levels, self._saved_bytes = [_Level("")], 0

    def rollback(self) -> None:
        """Undo all changes of the transaction."""
        self._undo(0)

    def abort(self) -> None:
        """After an error, undo the changes since the latest savepoint, or all changes if there is no savepoint."""
        self._undo(len(self._levels) - 1)

    def savepoint(self, name: str) -> None:
        """Create a savepoint. Raises PgsqlError."""
        self._reserve(_ENTRY_BYTES + len(name))
        self._levels.append(_Level(name))

    def rollback_to(self, name: str) -> None:
        """Undo the changes since a savepoint, and keep the savepoint. Raises PgsqlError."""
        self._undo(self._find(name))

    def release(self, name: str) -> None:
        """Remove a savepoint and all later savepoints, and keep their changes. Raises PgsqlError."""
        self._merge_into(self._find(name) - 1)

    def _find(self, name: str) -> int:
        for index in range(len(self._levels) - 1, 0, -1):
            if self._levels[index].name == name:
                return index
        raise PgsqlError(SqlState.UNKNOWN_SAVEPOINT, f'savepoint "{name}" does not exist')

    def _merge_into(self, index: int) -> None:
        """Merge all savepoints after position ``index`` into the savepoint or transaction at that position.

        For each setting, the oldest value saved for rollback is kept.
        """
        saved = self._levels[index].saved
        for level in self._levels[index + 1 :]:
            self._saved_bytes -= _ENTRY_BYTES + len(level.name)
            for name, value in level.saved.items():
                if name in saved:
                    self._saved_bytes -= _size_bytes(value)
                else:
                    saved[name] = value
        del self._levels[index + 1 :]

    def _undo(self, index: int) -> None:
        self._merge_into(index)
        saved = self._levels[index].saved
        self._values |= saved
        self._saved_bytes -= sum(map(_size_bytes, saved.values()))
        saved.clear()


def _size_bytes(value: _Value) -> int:
    return _ENTRY_BYTES + len(value.current) + len(value.committed)


def _options(text: str) -> Iterator[tuple[str, str]]:
    """Yield the settings from an options string such as ``-c name=value --name=value``."""
    for argument in _ARGUMENT.findall(text):
        name, has_value, value = re.sub(r"\\(.)", r"\1", argument).partition("=")
        if has_value:
            yield name.removeprefix("-c").removeprefix("--").replace("-", "_"), value
