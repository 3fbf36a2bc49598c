"""Derives the column names from a header of several rows. This module performs no I/O.

One row provides the names. The other rows (column levels, group headings and units) only complete the names that would
be missing or not unique. ``key`` is the position of the time column, and all rows have the same length.
"""

from __future__ import annotations

import re
from collections import defaultdict
from collections.abc import Sequence

from dsdb_cli.importing.tables.cells.units import is_unit
from dsdb_cli.importing.tables.times.column_names import is_time_name, named_time_columns

Cells = Sequence[str]
_UNIT = re.compile(r"[\[(].*[\])]|.*[°%].*|UTC|TS|[ymdhsYMDHST:/. -]{6,}|\d+[sdn]|")
_UNIT_ONLY = re.compile(
    r"[\[(][^\[(]*[\])]|[°º%].{0,3}|-+|1|deg(?:rees?)?[ _]?(?:[cfkt]|north|east|true)?|celsius|fahrenheit"
    r"|kelvin|percent|(?:milli|centi|kilo)?(?:met(?:er|re)s|volts|watts|amps)|feet|knots|cfs|psu|ntu"
    r"|[a-zµμ]{1,4}\^?[23²³]?/(?-i:[a-zL]{1,3})\^?[23²³]?|[a-z]{1,3} [a-z]-[123]|m[²³]",
    re.IGNORECASE,
)
_TIME_UNIT = re.compile(
    r"[\[(][^\[(]*[\])]|UTC|GMT|TS|[ymdhsjtYMDHSJT:/. -]{6,}|\d+[sdn]|m?s|-|(?i:units?|einheit|\w+ since .*)"
)
_STATISTICS = {"mean", "median", "min", "max", "sum", "count", "size", "std", "var", "first", "last", "nunique"}
_SYMBOL_LEVELS = ("Ticker", "Symbols")


def resembles_unit(cell: str) -> bool:
    """Return whether a cell is a unit or a format, or contains one."""
    return bool(_UNIT.fullmatch(cell)) or is_unit(cell)


def is_units(row: Cells, key: int) -> bool:
    """Return whether most of the filled cells after the time column are nothing but units."""
    cells = [cell for cell in row[key + 1 :] if cell] or [cell for cell in row[:key] if cell]
    if all(re.fullmatch("[A-Z]|[A-Z]{3}", cell) for cell in cells):
        return False  # A and B, or EUR and USD, are more often names.
    return 2 * sum(is_unit(cell) or bool(_UNIT_ONLY.fullmatch(cell)) for cell in cells) > len(cells)


def level_count(rows: Sequence[Cells], key: int) -> int:
    """Return the number of pandas' column levels that precede the last row, if that row names the index, or else 0."""
    *levels, index = rows
    start = max((position + 1 for position, cell in enumerate(index) if cell), default=0)
    if not levels or not key < start < len(index) or not any(levels[-1][start:]):
        return 0
    is_named = any(map(is_time_name, index)) and not _TIME_UNIT.fullmatch(index[key])
    count = 0
    for row in reversed(levels):
        labels = [cell for cell in row[:start] if cell]
        if any(map(is_time_name, labels)):
            return 0
        is_setting = bool(labels) and not any(row[start + 1 :]) and _are_distinct(levels[-1][start:])
        if not row[start] or len(labels) > is_named or (count > 1 and is_setting):
            break
        count += 1
    return count


def is_next_level(header: Cells, row: Cells, key: int) -> bool:
    """Return whether a row continues a header that has repeated names and an unnamed index, even if it has numbers."""
    return not any([*header[: key + 1], *row[: key + 1]]) and not _are_distinct(list(filter(None, header)))


def name_row(rows: Sequence[Cells], found: int, key: int) -> int:
    """Return the index of the row of names, given the row ``found`` that most resembles a header on its own."""
    if levels := level_count(rows, key):
        candidates = range(len(rows) - 1 - levels, len(rows) - 1)
        return next((one for one in candidates if not _is_qualifier(rows[one], key)), candidates[0])
    while found and _is_above(rows[found - 1], rows[found], key):
        found -= 1
    if found + 1 < len(rows) and _is_below(rows[found + 1], rows[found], key):
        found += 1
    return found


def _is_qualifier(level: Cells, key: int) -> bool:
    """Return whether a level has units, one symbol or a setting, none of which is a good name."""
    values = set(level[key + 1 :]) - {""}
    is_setting = level[0] in _SYMBOL_LEVELS or level[0].endswith(":")
    return (is_setting and len(values) == 1) or is_units(level, key)


def _is_above(upper: Cells, row: Cells, key: int) -> bool:
    """Return whether the names are in the row ``upper`` rather than in the ``row`` below it."""
    names = upper[key + 1 :] or upper[:key]
    cells = row[key + 1 :] or row[:key]
    is_setting = upper[key].endswith(":") or not any(re.search(r"[^\W\d]", name) for name in names)
    if is_setting or (_is_qualifier(upper, key) and not _names_time(upper[key])):
        return False
    is_full = all(name or not cell for name, cell in zip(names, cells, strict=True))
    if _names_time(upper[key]) and not row[key]:
        return is_full or any(names[1:])
    if not _names_time(row[key]) and not _TIME_UNIT.fullmatch(row[key]) and set(cells) <= _STATISTICS:
        return bool(names[0]) and (is_full and len(names) > 1 if upper[key] else not row[key])
    if not is_full:
        return False
    if _names_time(upper[key]):
        is_plain = bool(named_time_columns([upper[key]]))  # "Time" is a column, but "Time step" can be a setting.
        has_units = is_units(row, key) and not _names_time(row[key])
        return (is_plain or has_units) if _TIME_UNIT.fullmatch(row[key]) else is_plain and has_units
    if not upper[key]:
        if len(names) == 1 and row[key] and not _TIME_UNIT.fullmatch(row[key]) and cells[0].isalpha():
            return False  # The row is a complete header such as "time,kWh", so the cell above it can be a title.
        return _is_qualifier(row, key) or (len(names) > 1 and not any([*upper[:key], *row[: key + 1]]))
    # With two columns, the upper row can be a setting such as "Station,Ulm".
    is_labelled = row[key] in _SYMBOL_LEVELS or bool(_TIME_UNIT.fullmatch(row[key]))
    return _is_qualifier(row, key) and (is_labelled or (len(names) > 1 and not _names_time(row[key])))


def _is_below(lower: Cells, row: Cells, key: int) -> bool:
    """Return whether the names are in the row ``lower``, because the ``row`` above it has units."""
    is_full = all(name or not cell for name, cell in zip(lower, row, strict=True))
    has_units = bool(_TIME_UNIT.fullmatch(row[key])) and _names_time(lower[key])
    return is_full and not is_units(lower, key) and (has_units or (not row[key] and _is_qualifier(row, key)))


def _names_time(cell: str) -> bool:
    return is_time_name(cell) and not _TIME_UNIT.fullmatch(cell)


def _are_distinct(cells: Cells) -> bool:
    return len(set(cells)) == len(cells)


def column_names(rows: Sequence[Cells], main: int, key: int) -> list[str]:
    """Return the names in row ``main``, completed from the other rows."""
    names, below = list(rows[main]), rows[main + 1 :]
    if levels := level_count(rows, key):
        below = [_spread(row, key) for row in below[:-2]] + list(below[-2:])
        names = [index or name for index, name in zip(rows[-1], names, strict=True)]
    for row in below:
        names[: key + 1] = [
            name or (cell if _names_time(cell) else "") for name, cell in zip(names[: key + 1], row, strict=False)
        ]
    if levels or (below and not is_units(below[0], key)):
        for position, group in enumerate(_spread(rows[main], key)):
            if position > key and not names[position] and any(row[position] for row in below):
                names[position] = group or below[0][position]
    if below and not any(map(is_time_name, rows[main][: key + 1])) and _has_names(below[0], key):
        names[key + 1 :] = joined_names([rows[main], below[0]], key)[key + 1 :]
    # The title of each of several tables side by side is above its time column.
    before = -1 if (names[key] and names.count(names[key]) > 1) or not any(names[key + 1 :]) else key
    return distinguished(names, [_spread(row, before) for row in rows[:main]], below, key)


def _has_names(level: Cells, key: int) -> bool:
    """Return whether a lower level could name the columns by itself, so that neither level can be omitted."""
    cells = level[key + 1 :]
    are_words = all(cell[:1].isalpha() for cell in cells) and 2 * sum(map(resembles_unit, cells)) <= len(cells)
    return are_words and _are_distinct(cells) and not _is_qualifier(level, key) and not _TIME_UNIT.fullmatch(level[key])


def equal_names(names: Cells) -> list[list[int]]:
    """Return the positions of each name that occurs more than once."""
    groups = defaultdict(list)
    for position, name in enumerate(names):
        groups[name].append(position)
    return [same for name, same in groups.items() if name and len(same) > 1]


def distinguished(names: Cells, above: Sequence[Cells], below: Sequence[Cells], key: int) -> list[str]:
    """Extend equal names with the cells of one lower row that distinguishes them, or else of all rows that help."""
    result = list(names)
    levels = [*(_spread(row, key) for row in below[:-1]), *below[-1:]]
    for same in equal_names(names):
        single = [row for row in below if _are_distinct([row[one] for one in same])][:1]
        for row in single or [*levels, *reversed(above)]:
            pairs = [(result[one], row[one]) if single or row in levels else (row[one], result[one]) for one in same]
            if len(set(pairs)) > len({result[one] for one in same}):
                for one, pair in zip(same, pairs, strict=True):
                    result[one] = " ".join(pair).strip()
    return result


def joined_names(rows: Sequence[Cells], key: int) -> list[str]:
    """Return names that consist of the cells of all rows. The time column keeps the cell that names it."""
    spread = [*(_spread(row, key) for row in rows[:-1]), rows[-1]]
    names = [" ".join(dict.fromkeys(filter(None, cells))) for cells in zip(*spread, strict=True)]
    names[key] = next((row[key] for row in rows if _names_time(row[key])), names[key])
    return names


def _spread(row: Cells, key: int) -> Cells:
    """Repeat each heading after the time column in the empty cells to its right, which is how merged cells appear."""
    if is_units(row, key):
        return row
    cells = list(row)
    for position in range(key + 2, len(cells)):
        cells[position] = cells[position] or cells[position - 1]
    return cells
