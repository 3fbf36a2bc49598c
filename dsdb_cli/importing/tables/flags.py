"""Writes the result of detection as the flags that repeat it, for -dry-run. This module performs no I/O."""

from __future__ import annotations

import shlex
from collections import defaultdict
from collections.abc import Iterable, Iterator, Mapping
from typing import NamedTuple

from dsdb_cli.importing.table_options import TableOptions

TAG = "tag"
"""The type of a tag, because a column cannot be both a tag and a field."""


class Setting(NamedTuple):
    """The value of a flag, or its entry for one column. An empty value means that the flag must be absent."""

    flag: str
    value: str
    column: str = ""


def flag_notes(source: str, tables: Mapping[str, Iterable[Setting]], options: TableOptions) -> Iterator[str]:
    """Yield the flags for a source, or for each of its named ``tables`` if they need different flags.

    A member without settings, such as line protocol, must not get the flags of the others.
    """
    own, typed = {name: list(settings) for name, settings in tables.items()}, options.typed_flags or {}
    common = [one for settings in own.values() for one in settings if one.flag != "sheet"]
    if all(own.values()) and not _conflict(common):
        own = {source: common}
    else:
        typed = {flag: value for flag, value in typed.items() if flag not in ("exclude", "tags")}
    for name, settings in own.items():
        if flag := _conflict(settings):
            yield f"{name}: detection cannot be switched off, because its parts differ in -{flag}."
        elif settings:
            yield f"{name}: these flags repeat this reading without detection:\n  {_command(settings, typed, options)}"


def _conflict(settings: Iterable[Setting]) -> str:
    """Return a flag that would need two values, or an empty string."""
    seen: dict[tuple[str, str], str] = {}
    return next((flag for flag, value, column in settings if seen.setdefault((flag, column), value) != value), "")


def _command(settings: Iterable[Setting], typed: Mapping[str, str], options: TableOptions) -> str:
    """Return the typed flags, completed by the settings and quoted for a shell."""
    values: dict[str, dict[str, None]] = defaultdict(dict)
    for flag, value, column in settings:
        if (flag, value) == ("types", TAG):
            values["tags"][column] = None
        elif column and value and column not in (options.types if flag == "types" else options.units):
            values[flag] |= dict.fromkeys(f"{column}={one}" for one in value.split(","))
        elif value and not column:
            values[flag][value] = None
    for flag, value in typed.items():
        if flag in ("types", "units"):
            values[flag] = {value: None} | values[flag]
        elif flag not in ("decimal", "sheet", "time") or flag not in values:
            values[flag] = {value: None}
    words = (f"-{flag} {shlex.quote(','.join(own))}" if any(own) else f"-{flag}" for flag, own in values.items())
    return " ".join(["-no-detection", *words])
