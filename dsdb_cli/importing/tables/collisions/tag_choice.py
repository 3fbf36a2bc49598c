"""Chooses columns that identify the series of colliding rows, but no measured values. This module performs no I/O."""

from __future__ import annotations

import re
from collections import defaultdict
from collections.abc import Callable, Hashable, Mapping, Sequence
from typing import Any

import pyarrow as pa

from dsdb_cli.importing.tables.arrays import matches
from dsdb_cli.importing.tables.collisions.overwrites import Groups, Row, conflict
from dsdb_cli.importing.tables.times.column_names import IDENTIFIER
from dsdb_cli.importing.tables.times.patterns import are_dates

ORIGINS = {"\0file": "file", "\0sheet": "sheet"}
"""The names that stand for the file and the sheet of a row in a list of columns, and their usual tag keys."""

_OBSERVED = re.compile(
    r"(?i)(?<![a-z])(?:v|val|values?|wert|reading|result|status|quality|flag|error|amount|betrag|balance|saldo|debit"
    r"|credit|price|cost|count|quantity|volume|temp|temperature|humidity|power|energy|usage|consumption|voltage|current"
    r"|description|message|msg|memo|notes?|comments?|details|content|text|payee|verwendungszweck)"
    r"(?![a-z]|[ _](?:type|name|kind|id))"
)
_SHORT_NAME = re.compile(r"\D{1,24}\d{0,2}")
_OBSERVED_TEXT = r"(?i)^(?:on|off|open|closed|ok|error)$|^\d+:\d\d(?:[: ]|$)|^\W*\d+(?:[.,]\d+ ?| )\D{0,5}$|^.{100}"
_MANY_GROUPS = 10
_MIN_GROUPS = 3
_FEW_ROWS = 10
_TEXT_RANK = 2


def separating_tags(
    groups: Groups, columns: Mapping[str, Sequence[Any]], is_resolved: Callable[[list[Row]], bool]
) -> list[str]:
    """Return a few columns that, as tags, separate the series among colliding rows, or an empty list.

    ``columns`` has the values of each eligible column in the first rows of the table. ``is_resolved`` tells whether a
    time zone would separate some rows. The result includes keys of ``ORIGINS`` only if no column replaces them.
    """

    def excess(tags: Sequence[str]) -> int:
        return sum(len(part) - 1 for part in split(groups, tags) if not is_resolved(part))

    total = excess([])
    ranks = {name: rank for name, first in columns.items() if (rank := _rank(name, first, groups))}
    candidates = sorted(ranks, key=ranks.__getitem__) + list(ORIGINS)
    if excess(candidates):
        # If the rows have to be numbered anyway, only the columns of regular series are worth a tag.
        candidates = [name for name in candidates if name in ORIGINS or _coverage(name, groups) >= 0.5]
    least = excess(candidates)
    if 4 * least >= total:
        # Each series may have several rows per timestamp. Its name then occurs at nearly all of them.
        candidates = [name for name in candidates if name in ranks and ranks[name][0] <= _TEXT_RANK]
        candidates = [name for name in candidates if _coverage(name, groups) >= 0.9]
        least = excess(candidates)
        if len(groups) < 2 or least == total:
            return []
    for name in candidates[::-1]:
        # A column that is not named like an identifier can separate a few more rows by chance.
        tolerated = least if name in ORIGINS or IDENTIFIER.search(name) else least + (total - least) // 10
        if excess([other for other in candidates if other != name]) <= tolerated:
            candidates.remove(name)
    return [name for name in (*columns, *ORIGINS) if name in candidates]


def origin(prefix: str, key: str) -> str:
    """Return the part of ``Rows.prefix`` that a key of ``ORIGINS`` stands for."""
    file, _, sheet = prefix.partition(", sheet ")
    return file if ORIGINS[key] == "file" else sheet


def _coverage(name: str, groups: Groups) -> float:
    """Return the share of a column's values that the average group contains."""
    in_groups = [{row.values[name] for row in group if name in row.values} for group in groups]
    return sum(map(len, in_groups)) / len(groups) / len(set().union(*in_groups))


def _rank(name: str, first: Sequence[Any], groups: Groups) -> tuple[int, int] | None:
    """Return a sort key that puts likely identifiers first, or None if a column must not be a tag."""
    in_groups = [{row.values.get(name) for row in group} for group in groups]
    values = {value for own in in_groups for value in own if value is not None}
    if max(map(len, in_groups)) < 2:
        return None
    # An identifier repeats its values across timestamps, unlike a measured value or the number of a transaction.
    # A few rows cannot show this, so a short name is enough there.
    are_names = len(first) <= _FEW_ROWS and all(isinstance(one, str) and _SHORT_NAME.fullmatch(one) for one in first)
    if not are_names and len(set(first)) > max(len(first) // 2, *map(len, groups)):
        return None
    is_named = bool(IDENTIFIER.search(name))
    # A few collisions in a long table can be separated by chance. A series would collide in more of its rows.
    if not is_named and len(groups) < _MIN_GROUPS and len(first) > _FEW_ROWS * sum(map(len, groups)):
        return None
    is_text, coverage = all(isinstance(value, str) for value in values), _coverage(name, groups)
    is_observed = _OBSERVED.search(name) and (not is_named or name.lower().endswith("code"))
    if is_observed and not (is_text and coverage == 1 and len(groups) > 2):
        return None
    if is_text:
        cells = pa.array(values, pa.string())
        if not is_named and (matches(cells, _OBSERVED_TEXT) | are_dates(cells)).mean() >= 0.5:
            return None
        return 5 if is_observed else 0 if is_named else _TEXT_RANK, -sum(map(len, in_groups))
    is_whole = all(not isinstance(value, float) or value.is_integer() for value in values)
    if is_named and is_whole:
        return 1, -len(values)
    is_regular = coverage >= (0.6 if is_whole and len(groups) >= _MANY_GROUPS else 1) and len(groups) > 2
    return (3 if is_whole else 4, -len(values)) if is_regular and set(first) - {None} <= values else None


def split(groups: Groups, tags: Sequence[str]) -> Groups:
    """Return the groups of rows that would still overwrite each other if the given fields became tags."""
    parts: dict[Hashable, list[Row]] = defaultdict(list)
    for index, group in enumerate(groups):
        for row in group:
            parts[index, *(origin(row.prefix, tag) if tag in ORIGINS else row.values.get(tag) for tag in tags)].append(
                row
            )
    return [part for part in parts.values() if len(part) > 1 and conflict(part)]
