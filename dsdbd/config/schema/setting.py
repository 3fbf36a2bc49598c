"""The ``Setting`` type, and functions that parse, validate and format the value of a single setting.

Each setting is attached to the attribute that holds its value (``Annotated[float, duration(...)]``), so the schema and
the classes cannot diverge. A value arrives either as a TOML value or as a string, for example from an environment
variable. ValueError messages have the form "reason; suggested fix".
"""

from __future__ import annotations

import difflib
import re
from enum import StrEnum
from pathlib import Path
from typing import Final, TypeVar

import msgspec
import tomli

from dsdbd.config import values
from dsdbd.text.typed_text import first_invisible, plain_text, unquoted
from dsdbd.text.typed_toml import quote

Number = TypeVar("Number", int, float)
Value = bool | int | float | str | Path | tuple[str, ...] | None


class BadValue(ValueError):
    """A value has the wrong type. The message suggests a fix."""


class Kind(StrEnum):
    """The type of a setting, which determines how its value is parsed and validated."""

    BOOLEAN = "boolean"
    INTEGER = "integer"
    STRING = "string"
    PATH = "path"
    ADDRESS = "address"
    HOST = "host name"
    DURATION = "duration"
    SIZE = "size"
    CHOICE = "choice"
    LIST = "list of strings"
    JOIN = "list of addresses"


class Setting(msgspec.Struct, frozen=True):
    """The definition of one setting.

    ``default`` is a TOML value, in which ``{base}`` stands for the parent of the default storage directories.
    """

    key: str
    kind: Kind
    default: bool | int | str | tuple[str, ...]
    help: str
    unit: str = ""
    minimum: float | None = None
    maximum: float | None = None
    choices: tuple[str, ...] = ()
    optional: bool = False
    """True if an empty string, path or address is a valid value ("none" or "off"), and does not mean "unset"."""
    packaged: str = ""
    """The value in the configuration that the packages install, if it differs from ``default``."""
    zero_is_most: bool = False
    """True if zero, which means "no limit" in InfluxDB, is replaced with the maximum."""
    allows_auto: bool = False
    """True if an integer setting also accepts "auto", which is stored as ``AUTO``."""
    reloads: bool = False
    """True if the setting is marked ``RELOADED`` and can be changed without a restart."""

    @property
    def attribute(self) -> str:
        """The attribute name: the key with a unit suffix, such as ``write_timeout_s``."""
        suffix = {Kind.DURATION: "_s", Kind.SIZE: "_bytes"}.get(self.kind, "")
        return self.key.replace("-", "_") + suffix


AUTO: Final = 0
RELOADED: Final = "reloaded"
"""Marks a setting that can change without a restart. Code must read it from ``LocalNode.config`` on every use."""


def boolean(key: str, default: bool, text: str) -> Setting:
    """Define a boolean setting."""
    return Setting(key, Kind.BOOLEAN, default, text)


def integer(key: str, default: int, text: str, *, least: int, most: int, unit: str = "", auto: bool = False) -> Setting:
    """Define an integer setting with inclusive bounds."""
    return Setting(key, Kind.INTEGER, default, text, unit, least, most, allows_auto=auto)


def string(key: str, default: str, text: str, *, optional: bool = True) -> Setting:
    """Define a string setting. Unless it is ``optional``, an empty string is treated as unset."""
    return Setting(key, Kind.STRING, default, text, optional=optional)


def host(key: str, default: str, text: str) -> Setting:
    """Define a setting that holds a host name or IP address without a port, and may be empty."""
    return Setting(key, Kind.HOST, default, text)


def directory(key: str, default: str, text: str) -> Setting:
    """Define a required directory setting."""
    return Setting(key, Kind.PATH, default, text)


def file(key: str, default: str, text: str) -> Setting:
    """Define an optional file setting. An empty path is stored as None."""
    return Setting(key, Kind.PATH, default, text, optional=True)


def address(key: str, default: str, text: str, *, optional: bool = False, packaged: str = "") -> Setting:
    """Define a listen address setting. If it is ``optional``, an empty string disables the listener."""
    return Setting(key, Kind.ADDRESS, default, text, optional=optional, packaged=packaged)


def duration(key: str, default: str, text: str, *, least: str = "1ms", most: str = "87600h") -> Setting:
    """Define a duration setting with inclusive bounds. The value is stored in seconds."""
    low, high = values.parse_duration(least), values.parse_duration(most)
    return Setting(key, Kind.DURATION, default, text, "seconds", low, high)


def size(
    key: str,
    default: int,
    text: str,
    *,
    least: int = 0,
    most: int = 1 << 50,
    unit: str = "bytes",
    zero_is_most: bool = False,
) -> Setting:
    """Define a size setting, in bytes, with inclusive bounds."""
    return Setting(key, Kind.SIZE, default, text, unit, least, most, zero_is_most=zero_is_most)


def choice(key: str, default: str, text: str, *choices: str) -> Setting:
    """Define a setting whose value must be one of ``choices``."""
    return Setting(key, Kind.CHOICE, default, text, choices=choices)


def strings(key: str, text: str) -> Setting:
    """Define a setting that holds a list of strings and is empty by default."""
    return Setting(key, Kind.LIST, (), text)


def join_list(key: str, text: str) -> Setting:
    """Define a setting that holds a list of node addresses and is empty by default."""
    return Setting(key, Kind.JOIN, "", text)


def parse_value(setting: Setting, raw: object) -> Value:
    """Convert a TOML value or a string to the setting's type. Return None if an empty string means "unset".

    Raises ValueError if the value has the wrong type, cannot be parsed, or is out of bounds.
    """
    if isinstance(raw, str):
        return _parse_text(setting, raw)
    whole = int(raw) if isinstance(raw, int | float) and not isinstance(raw, bool) and raw % 1 == 0 else None
    match setting.kind:
        case Kind.BOOLEAN if isinstance(raw, bool) or raw in (0, 1):
            return bool(raw)
        case Kind.INTEGER if whole is not None:
            return _bounded(setting, whole)
        case Kind.SIZE if whole is not None:
            return _size(setting, whole)
        case Kind.DURATION if raw == 0:
            return _bounded(setting, 0.0)
        case Kind.ADDRESS if whole is not None:
            return values.parse_address(str(whole))
        case Kind.LIST if isinstance(raw, list | tuple):
            return _string_list(raw)
        case Kind.JOIN if isinstance(raw, list):
            return values.parse_join(",".join(_string_list(raw)))
    needed = 'an integer; use digits without quotes, or "auto"' if setting.allows_auto else _NEEDED[setting.kind]
    raise BadValue(f"found {_type_name(raw)}, expected {needed}")


_NEEDED = {
    Kind.BOOLEAN: "a boolean; use true or false without quotes",
    Kind.INTEGER: "an integer; specify it without quotes",
    Kind.STRING: 'a string; put it in quotes, like "text"',
    Kind.CHOICE: 'a string; put it in quotes, like "text"',
    Kind.PATH: 'a path; put it in quotes, like "/var/lib/dsdb"',
    Kind.ADDRESS: 'an address; put it in quotes, like ":8088"',
    Kind.HOST: 'a host name; put it in quotes, like "dsdb1"',
    Kind.DURATION: 'a duration; include the unit, like "10s"',
    Kind.SIZE: 'a size; use a number of bytes, or a string such as "25m"',
    Kind.LIST: 'a list of strings; use ["one", "two"]',
    Kind.JOIN: 'a list of addresses; put it in quotes, like "dsdb1:8091"',
}
_BOOLEANS = dict.fromkeys(("1", "t", "true", "y", "yes", "on"), True) | dict.fromkeys(
    ("0", "f", "false", "n", "no", "off"), False
)


def _parse_text(setting: Setting, text: str) -> Value:
    match setting.kind:
        case Kind.STRING:
            return _printable(text) or ("" if setting.optional else None)
        case Kind.LIST:
            return _string_list(_list_in(text))
        case Kind.PATH:
            path = _printable(unquoted(text))
            if hidden := first_invisible(path):
                raise ValueError(f"the path contains an invisible character, {hidden}; remove it")
            if re.match(r"\\|\w+:|%\w+%", path):
                raise ValueError('not a Unix path; use a path such as "/var/lib/dsdb"')
            return Path(path) if path else None
    return _parse_word(setting, _printable(unquoted(plain_text(text))))


def _parse_word(setting: Setting, word: str) -> Value:
    match setting.kind:
        case Kind.HOST:
            return values.parse_host(word)
        case Kind.JOIN:
            return values.parse_join(word)
        case Kind.ADDRESS if not word:
            return "" if setting.optional else None
        case _ if not word:
            return None
        case Kind.ADDRESS:
            return values.parse_address(word)
        case Kind.BOOLEAN:
            if word.lower() not in _BOOLEANS:
                raise ValueError("not a boolean; use true or false")
            return _BOOLEANS[word.lower()]
        case Kind.INTEGER if setting.allows_auto and word.lower() == "auto":
            return AUTO
        case Kind.INTEGER:
            if not re.fullmatch(r"[+-]?[0-9][0-9_]*(?:\.0+)?", word):
                raise ValueError("not an integer; use digits only" + (', or "auto"' if setting.allows_auto else ""))
            return _bounded(setting, int(word.partition(".")[0]))
        case Kind.SIZE:
            return _size(setting, word)
        case Kind.DURATION:
            return _bounded(setting, values.parse_duration(word))
    return _choice(setting, word)


def _choice(setting: Setting, word: str) -> str:
    if word.lower() in setting.choices:
        return word.lower()
    close = difflib.get_close_matches(word.lower(), setting.choices, 1)
    meant = f'did you mean "{close[0]}"? valid values are' if close else "must be one of"
    raise ValueError(f"unknown value; {meant} {', '.join(map(quote, setting.choices))}")


def _list_in(text: str) -> list[object]:
    """Parse a string as a TOML list if it starts with "[", otherwise return it as a one-element list."""
    if not text.startswith("["):
        return [text]
    try:
        found: list[object] = tomli.loads(f"list = {text}")["list"]
    except tomli.TOMLDecodeError:
        raise ValueError('not a list; use ["one", "two"]') from None
    return found


def _printable(text: str) -> str:
    if any(ord(character) < 32 or ord(character) == 127 for character in text):
        raise ValueError("the value contains a control character; remove it")
    return text


def _string_list(raw: list[object] | tuple[object, ...]) -> tuple[str, ...]:
    for item in raw:
        if not isinstance(item, str):
            raise BadValue(f'{_type_name(item)} in a list of strings; use ["one", "two"]')
    return tuple(_printable(str(item)) for item in raw)


def _size(setting: Setting, raw: int | str) -> int:
    size_bytes = values.parse_size(raw)
    if size_bytes == 0 and setting.zero_is_most:
        assert setting.maximum is not None
        return int(setting.maximum)
    return _bounded(setting, size_bytes)


def _bounded(setting: Setting, number: Number) -> Number:
    low, high = setting.minimum, setting.maximum
    if low is not None and number < low:
        raise ValueError(f"too small; the minimum is {_format_bound(setting, low)}")
    if high is not None and number > high:
        raise ValueError(f"too large; the maximum is {_format_bound(setting, high)}")
    return number


def _format_bound(setting: Setting, bound: float) -> str:
    return f'"{values.format_duration(bound)}"' if setting.kind is Kind.DURATION else str(int(bound))


def _type_name(raw: object) -> str:
    names = {bool: "a boolean", int: "an integer", float: "a number", str: "a string", list: "a list"}
    return names.get(type(raw), "a table" if isinstance(raw, dict) else f"a {type(raw).__name__}")


def value_to_toml(setting: Setting, value: Value) -> str:
    """Format a typed value as TOML. Parsing the result yields an equal value."""
    match setting.kind:
        case Kind.BOOLEAN:
            return "true" if value else "false"
        case Kind.DURATION:
            assert isinstance(value, int | float)
            return quote(values.format_duration(value))
        case Kind.JOIN:
            assert isinstance(value, tuple)
            return quote(",".join(value))
        case Kind.LIST:
            assert isinstance(value, tuple)
            return "[" + ", ".join(map(quote, value)) + "]"
        case Kind.INTEGER if setting.allows_auto and value == AUTO:
            return quote("auto")
        case Kind.INTEGER | Kind.SIZE:
            return repr(value)
    return quote("" if value is None else str(value))
