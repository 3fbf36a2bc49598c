"""Applies the flag parser in ``dsdbd.text.flags`` to a ``dsdb`` command, and reports mistakes as usage errors."""

from __future__ import annotations

from collections.abc import Mapping, Sequence

from dsdb_cli.errors import UsageError
from dsdbd.text.flags import FlagError, Kind, Parsed, Value, split_flags


def parse_flags(kinds: Mapping[str, Kind], args: Sequence[str]) -> Parsed:
    """Parse the flags that precede the first other argument. Raises UsageError."""
    try:
        return split_flags(kinds, args)
    except FlagError as error:
        raise UsageError(str(error)) from error


def parse_interspersed(kinds: Mapping[str, Kind], args: Sequence[str]) -> Parsed:
    """Parse flags that may appear before, between and after the other arguments. Raises UsageError."""
    values: dict[str, Value] = {}
    rest: list[str] = []
    while args:
        parsed = parse_flags(kinds, args)
        values |= parsed.values
        rest += parsed.rest[:1]
        args = parsed.rest[1:]
    return Parsed(values, tuple(rest))
