"""Matches the column names on the command line with the columns of a table. This module performs no I/O."""

from __future__ import annotations

import shlex
from collections.abc import Iterable, Mapping, Sequence

from dsdb_cli.importing.options import SourceOptions
from dsdb_cli.importing.source import SourceError
from dsdb_cli.importing.table_options import TableOptions

EXISTING_TAG = "tag, as in the existing measurement"


def find_columns(names: Sequence[str], wanted: Sequence[str]) -> tuple[list[int], list[str]]:
    """Return the positions of the wanted columns, and the wanted names that do not exist.

    ``wanted`` is a list that was split at commas, so consecutive entries can form one name that contains commas.
    An exact match takes precedence over a match that ignores case.
    """
    found, unknown, start = [], [], 0
    while start < len(wanted):
        for stop in range(len(wanted), start, -1):
            position = _position(names, ",".join(wanted[start:stop]))
            if position is not None:
                found.append(position)
                start = stop
                break
        else:
            unknown.append(wanted[start].strip())
            start += 1
    return found, unknown


def require_columns(file: object, flag: str, names: Sequence[str], wanted: Sequence[str]) -> list[int]:
    """Return the positions of the columns that a flag lists. Raises SourceError if one does not exist."""
    found, unknown = find_columns(names, wanted)
    if unknown:
        name, show = (", ".join(unknown), '"{}"'.format) if "," in "".join(names) else (unknown[0], str)
        raise SourceError(f'{file} has no column "{name}" for {flag}. Its columns are: {", ".join(map(show, names))}.')
    return found


def require_tags(file: object, names: Sequence[str], tags: Sequence[str], options: TableOptions) -> list[int]:
    """Return the positions of the columns for -tags. A file or sheet may lack columns that the others have."""
    if options.columns is None:
        return require_columns(file, "-tags", names, tags)
    options.columns.update(dict.fromkeys(names))
    return find_columns(names, tags)[0]


def existing_tags(measurement: str, keys: Iterable[str], options: SourceOptions) -> list[str]:
    """Return the columns among ``keys`` that are tags because the target has them as tags, and no flag objects."""
    table, target = options.table, options.table.target
    if target is None or options.tags or not table.detects:
        return []
    return [
        key
        for key in keys
        if key in target.tag_keys(measurement)
        and not (target.types(measurement, key) or wanted_type(table.types, key) or wanted_units(table.units, key))
    ]


def unused_name(name: str, taken: Iterable[str]) -> str:
    """Return ``name``, with a numeric suffix if it is taken."""
    used, candidate, number = set(taken), name, 1
    while candidate in used:
        number += 1
        candidate = f"{name}_{number}"
    return candidate


def usable_key(name: str, names: Iterable[str]) -> str:
    """Return a valid tag key or field key for the column ``name``, avoiding the other column ``names``."""
    # The database reserves the name "time", and line protocol cannot end a name with a backslash.
    if name not in ("time", "") and not name.endswith("\\"):
        return name
    return unused_name(name.rstrip("\\") or "column", ["time", *names])


def wanted_type(types: Mapping[str, str], name: str) -> str:
    """Return the type that -types specifies for a column, or an empty string."""
    return types.get(name) or next((kind for key, kind in types.items() if find_columns([name], [key])[0]), "")


def wanted_units(units: Mapping[str, tuple[str, ...]], name: str) -> tuple[str, ...]:
    """Return the units that -units specifies for a column."""
    return units.get(name) or next((given for key, given in units.items() if find_columns([name], [key])[0]), ())


def flag_value(names: Iterable[str]) -> str:
    """Return column names as a comma-separated, shell-quoted flag value."""
    return shlex.quote(",".join(names))


def _position(names: Sequence[str], wanted: str) -> int | None:
    if wanted in names:
        return names.index(wanted)
    loose = [_loose(name) for name in names]
    return loose.index(_loose(wanted)) if _loose(wanted) in loose else None


def _loose(name: str) -> str:
    return ",".join(part.strip() for part in name.casefold().split(","))


def unlisted_column(place: object, name: str) -> SourceError:
    """Return the error for a column with values whose role no flag specifies."""
    return SourceError(
        f"{place}: column {name} has values, but -no-detection needs it in -types or -tags. Add it, or get new flags "
        "with -dry-run and without -no-detection."
    )


def no_grid(name: object) -> SourceError:
    """Return the error for a file to which -unpivot does not apply."""
    return SourceError(
        f"{name}: cannot find a row of years, dates, months or times of day for -unpivot. Specify its number with "
        "-header, and a column with unusual dates with -time and -time-format."
    )
