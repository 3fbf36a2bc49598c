"""Parses command-line flags in the style of Go's flag package, as InfluxDB's tools do.

A flag is written ``-name value`` or ``-name=value``, with one or two dashes. A boolean flag takes a value only after
``=``. Parsing stops at ``--``, at a lone ``-`` and at the first argument that is not a flag.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from enum import Enum


class Kind(Enum):
    """Type of a flag's value."""

    TEXT = "string"
    INTEGER = "whole number"
    SWITCH = "boolean"


Value = str | int | bool

_BOOLEANS = {"1": True, "t": True, "true": True, "0": False, "f": False, "false": False}


class FlagError(ValueError):
    """A flag is unknown, or its value is missing or invalid."""


class UnknownFlag(FlagError):
    """The command has no flag ``name``. ``word`` is the argument as it was typed."""

    def __init__(self, name: str, word: str) -> None:
        super().__init__(f"flag provided but not defined: -{name}")
        self.name = name
        self.word = word


class InvalidValue(FlagError):
    """The value of a flag has the wrong type."""

    def __init__(self, name: str, kind: Kind, value: str) -> None:
        super().__init__(f'invalid value "{value}" for flag -{name}: expected a {kind.value}')
        self.name = name
        self.value = value


@dataclass(frozen=True, slots=True)
class Parsed:
    """A parsed command line: the flag values by name, and the remaining arguments."""

    values: Mapping[str, Value]
    rest: tuple[str, ...]

    def text(self, name: str, default: str = "") -> str:
        """Return the value of a string flag, or ``default`` if the flag was not given."""
        return str(self.values.get(name, default))

    def integer(self, name: str, default: int = 0) -> int:
        """Return the value of an integer flag, or ``default`` if the flag was not given."""
        return int(self.values.get(name, default))

    def switch(self, name: str) -> bool:
        """Return the value of a boolean flag, or False if the flag was not given."""
        return bool(self.values.get(name, False))


def flag_name(word: str) -> str | None:
    """Return the name in ``-name``, ``--name`` or ``-name=value``, or None if the argument is not a flag."""
    if len(word) < 2 or word[0] != "-" or word == "--":
        return None
    return word.removeprefix("-").removeprefix("-").partition("=")[0]


def split_flags(kinds: Mapping[str, Kind], args: Sequence[str]) -> Parsed:
    """Split ``args`` into flags and remaining arguments. If a flag is repeated, the last value wins.

    Raises FlagError if a flag is unknown, or if its value is missing or has the wrong type.
    """
    values: dict[str, Value] = {}
    index = 0
    while index < len(args):
        word = args[index]
        if word == "--":
            index += 1
            break
        name = flag_name(word)
        if name is None:
            break
        kind = kinds.get(name)
        if kind is None:
            raise UnknownFlag(name, word)
        index += 1
        _, equals, raw = word.partition("=")
        if not equals and kind is Kind.SWITCH:
            raw = "true"
        elif not equals:
            if index >= len(args):
                raise FlagError(f"flag needs an argument: -{name}")
            raw = args[index]
            index += 1
        values[name] = _convert(name, kind, raw)
    return Parsed(values, tuple(args[index:]))


def _convert(name: str, kind: Kind, raw: str) -> Value:
    if kind is Kind.TEXT:
        return raw
    try:
        return _BOOLEANS[raw.lower()] if kind is Kind.SWITCH else int(raw)
    except (KeyError, ValueError):
        raise InvalidValue(name, kind, raw) from None
