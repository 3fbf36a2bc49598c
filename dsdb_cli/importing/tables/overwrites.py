"""Finds rows that would overwrite each other with different values, and suggests tags to distinguish them."""

from __future__ import annotations

import re
from collections import defaultdict
from collections.abc import Callable, Hashable, Iterable, Iterator, Sequence
from dataclasses import dataclass
from datetime import UTC, datetime
from typing import Any

import numpy as np
import pyarrow as pa

from dsdb_cli.importing.reconciling.key_file import KeyFile, distinct
from dsdb_cli.importing.reconciling.point_keys import Keys, hashes
from dsdb_cli.importing.source import SourceError
from dsdb_cli.importing.tables.arrays import matches, to_numpy
from dsdb_cli.importing.tables.names import flag_value
from dsdb_cli.importing.tables.rows import Rows, Table
from dsdbd.model.timestamps import format_rfc3339nano

_FILTER_BITS = 23
_FILTER_SHIFT = np.uint64(64 - _FILTER_BITS)
_MAX_SAMPLED_KEYS = 5_000
_MAX_SAMPLED_CELLS = 300_000
_IDENTIFIER = re.compile(r"(?i:(?<![a-z])(?:id|no|nr|code|station|stn|sensor|channel|device|meter|site)$)|[a-z]I[dD]$")
_CLOCK_CHANGE_MONTHS = (3, 4, 9, 10, 11)
_CLOCK_CHANGE_HOURS = (23, 0, 1, 2, 3, 4)


@dataclass(frozen=True, slots=True)
class _Row:
    prefix: str
    number: int
    time_ns: int
    is_local: bool
    values: dict[str, Any]


_Groups = list[list[_Row]]
"""Groups of rows that share the same series and timestamp."""


class Overwrites:
    """Detects rows of a table that have the same series and timestamp but different values for a field."""

    def __init__(self, keys: KeyFile) -> None:
        # A fixed-size bitmap of (series, timestamp) hashes. It selects every row whose hash occurs more than once, and
        # a few other rows.
        self._may_repeat = np.zeros(1 << _FILTER_BITS, np.bool_)
        self.has_duplicates = False
        for rows in keys.parts():
            repeated = rows[1:, 0][rows[1:, 0] == rows[:-1, 0]]
            self._may_repeat[repeated >> _FILTER_SHIFT] = True
            self.has_duplicates |= len(repeated) > 0

    def reject(self, table: Table, rows: Callable[[], Iterator[Rows]]) -> None:
        """Raise SourceError if two rows of the table have different values for one series, timestamp and field."""
        cells = self._conflicting_cells(rows())
        if len(cells):
            raise SourceError(_message(table, [group for group in _sample(rows(), cells) if _conflict(group)]))

    def _conflicting_cells(self, table: Iterable[Rows]) -> Keys:
        """Return a sorted sample of the (series, timestamp, field) hashes for which rows have different values."""
        sample = np.empty(0, np.uint64)
        with KeyFile(with_values=True) as cells:
            for rows in table:
                keys = rows.keys()
                chosen = self._may_repeat[keys >> _FILTER_SHIFT]
                for name, values in rows.filter(chosen).fields.items():
                    present = to_numpy(values.is_valid())
                    cells.add(_cell_keys(keys[chosen][present], name), _value_hashes(values.drop_null()))
            for part in cells.parts():
                differs = (part[1:, 0] == part[:-1, 0]) & (part[1:, 1] != part[:-1, 1])
                sample = np.concatenate([sample, distinct(part[1:, 0][differs])])[:_MAX_SAMPLED_KEYS]
        return sample


def _cell_keys(keys: Keys, field: str) -> Keys:
    found: Keys = keys ^ hashes([field])
    return found


def _value_hashes(values: Any) -> Keys:
    if pa.types.is_string(values.type):
        encoded = values.dictionary_encode()
        return hashes(encoded.dictionary.to_pylist()).take(np.asarray(encoded.indices))
    numbers = to_numpy(values)
    # Adding zero turns -0.0 into 0.0.
    found: Keys = (numbers + 0.0 if numbers.dtype == np.float64 else numbers.astype(np.int64)).view(np.uint64)
    return found


def _sample(table: Iterable[Rows], cells: Keys) -> _Groups:
    """Collect the rows whose (series, timestamp, field) hash is in ``cells``, grouped by series and timestamp."""
    groups: dict[int, list[_Row]] = defaultdict(list)
    sampled = 0
    for rows in table:
        keys = rows.keys()
        if sampled < _MAX_SAMPLED_CELLS:
            chosen = np.zeros(len(rows), np.bool_)
            for name in rows.fields:
                own = _cell_keys(keys, name)
                chosen |= cells.take(cells.searchsorted(own), mode="clip") == own
        else:
            # The sample is full. Keep collecting rows only for the first series and timestamp, so that there is always
            # a conflict to show.
            first = next(iter(groups))
            if _conflict(groups[first]):
                break
            chosen = keys == first
        some = rows.filter(chosen)
        columns = {name: values.to_pylist() for name, values in some.fields.items()}
        for index, key in enumerate(keys[chosen].tolist()):
            values = {name: column[index] for name, column in columns.items() if column[index] is not None}
            row = _Row(
                some.prefix, int(some.numbers[index]), int(some.times[index]), bool(some.is_local[index]), values
            )
            groups[key].append(row)
        sampled += len(some) * len(columns)
    return list(groups.values())


def _conflict(group: Sequence[_Row]) -> tuple[_Row, _Row, str] | None:
    """Return the first two rows with the same series and timestamp that differ in a field, and that field."""
    seen: dict[str, _Row] = {}
    for row in group:
        for name, value in row.values.items():
            earlier = seen.setdefault(name, row)
            if earlier.values[name] != value or type(earlier.values[name]) is not type(value):
                return earlier, row, name
    return None


def _message(table: Table, groups: _Groups) -> str:
    found = _conflict(groups[0])
    assert found is not None
    earlier, later, field = found
    place = f"{earlier.prefix}{earlier.number}"
    same = "the same time and tags" if table.tags else "the same time"
    tags = _separating_tags(table, groups)
    remedies = [f"Use -tags {flag_value([*table.tags, *tags])} to store them as separate series."] if tags else []
    if timed := next((tag for tag in tags if _has_times(groups, tag)), ""):
        remedies = [
            (
                f"Column {timed} distinguishes the rows and contains times: use -time to select it, alone or together "
                "with the date column."
            )
        ]
    if not table.zone and all(_is_near_clock_change(group) for group in groups):
        remedies.append("If the clocks went back at this time, specify the time zone, as in -timezone Europe/Berlin.")
    remedy = (
        " ".join(remedies)
        or "No column distinguishes the rows. If the timestamp spans several columns, list them with -time."
    )
    return (
        f"{later.prefix}{later.number}: this row has {same} ({format_rfc3339nano(later.time_ns)}) as {place}, but a "
        f"different value for {field}, so one would overwrite the other. Nothing was written. {remedy} "
        "To keep only the last value for each time, use -keep-last."
    )


def _has_times(groups: _Groups, field: str) -> bool:
    cells = pa.array([row.values[field] for row in groups[0] if isinstance(row.values.get(field), str)], pa.string())
    return len(cells) > 0 and bool(matches(cells, r"\d:\d\d").all())


def _is_near_clock_change(group: Sequence[_Row]) -> bool:
    moment = datetime.fromtimestamp(group[0].time_ns // 10**9, UTC)
    is_night = moment.hour in _CLOCK_CHANGE_HOURS and (moment.weekday(), moment.hour == 23) in ((6, False), (5, True))
    return group[0].is_local and len(group) == 2 and moment.month in _CLOCK_CHANGE_MONTHS and is_night


def _separating_tags(table: Table, groups: _Groups) -> list[str]:
    """Return a few columns that, if imported as tags, would stop the rows from overwriting each other.

    Returns an empty list if no such columns are found.
    """
    rows = [row for group in groups for row in group]
    values: dict[str, set[Hashable]] = defaultdict(set)
    for row in rows:
        for name, value in row.values.items():
            values[name].add(value)
    # A column that identifies a series repeats its values across timestamps, whereas a measured value rarely does.
    largest = max(map(len, groups))
    most = max(len(rows) // 4, largest if len(groups) > 1 else 0)
    tiers: list[list[str]] = [[], [], [], []]
    for name, own in sorted(values.items(), key=lambda item: len(item[1])):
        kind = type(next(iter(own)))
        repeats = len(own) <= (min(most, 2 * largest) if kind is float else most) or bool(_IDENTIFIER.search(name))
        if len(own) > 1 and table.can_be_tag(name) and (kind is str or repeats):
            tiers[3 if not repeats else 0 if kind is str else 2 if kind is float else 1].append(name)
    candidates: list[str] = []
    for tier in tiers:
        candidates += tier
        chosen = _choose(groups, candidates)
        if chosen and len(chosen) < len(values):
            return [name for name in values if name in chosen]
    return []


def _choose(groups: _Groups, candidates: Sequence[str]) -> list[str]:
    """Choose columns to import as tags, so that no rows overwrite each other.

    Columns are added greedily, and redundant ones are then removed.
    """
    if _split(groups, candidates):
        return []
    chosen: list[str] = []
    remaining = groups
    while remaining:
        splits = {name: _split(remaining, [name]) for name in candidates if name not in chosen}
        best = min(splits, key=lambda name: sum(len(group) ** 2 for group in splits[name]))
        chosen.append(best)
        remaining = splits[best]
    for name in list(chosen):
        if not _split(groups, [other for other in chosen if other != name]):
            chosen.remove(name)
    return chosen


def _split(groups: _Groups, tags: Sequence[str]) -> _Groups:
    """Return the groups of rows that would still overwrite each other if the given fields became tags."""
    parts: dict[Hashable, list[_Row]] = defaultdict(list)
    for index, group in enumerate(groups):
        for row in group:
            parts[index, *map(row.values.get, tags)].append(row)
    return [part for part in parts.values() if len(part) > 1 and _conflict(part)]
