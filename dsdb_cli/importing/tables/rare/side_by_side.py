"""Separates tables that stand side by side, so that each value gets the time of its own table."""

from __future__ import annotations

import re
from collections.abc import Iterator, Sequence
from dataclasses import replace
from typing import Any

import numpy as np
import pyarrow.compute as pc

from dsdb_cli.importing.options import SourceOptions
from dsdb_cli.importing.source import SourceError
from dsdb_cli.importing.tables.arrays import matches
from dsdb_cli.importing.tables.cells.blocks import Block, CellReader
from dsdb_cli.importing.tables.cells.plan import are_periods, plain_names, unique_names
from dsdb_cli.importing.tables.names import existing_tags, find_columns, flag_value
from dsdb_cli.importing.tables.times.column_names import PART_NAMES, is_time_name, name_word, named_time_columns
from dsdb_cli.importing.tables.times.patterns import UNIX_TIME, are_dates
from dsdbd.model.columns import Bools

_SAMPLE_CELLS = 200
_CALENDAR_WORDS = {word for part in ("year", "quarter", "month", "day") for word in PART_NAMES[part] if len(word) > 2}


def separated(reader: CellReader, options: SourceOptions) -> CellReader:
    """Return a reader with separate blocks for each table, or ``reader`` if each row has only one time.

    A row also has one time if -time names a column that some table lacks, or if a further time is an existing field.
    """
    layout, time, target = reader.layout, options.table.time, options.table.target
    if not layout.header_rows:
        return reader
    header = plain_names([*layout.header_rows[0], *[""] * len(layout.names)][: len(layout.names)])
    stems = _stems(header)
    if all(header[2:-1]) and not any(stems.count(stem) > 1 for stem in stems[layout.key :][:1]):
        return reader
    first = next(reader.blocks(), None)
    if first is None or first.names != layout.names:
        return reader
    tables, doubtful = _find_tables(first, header, is_csv=bool(layout.delimiter))
    clocks = [[at for at in span if at == key or _is_plain_time(header[at])] for key, span in tables.items()]
    blocks = (block for block in reader.blocks() if block.names == layout.names)
    measurement, names = options.measurement or reader.measurement, unique_names(plain_names(layout.names))
    if options.table.detects:
        differ = len(tables) > 1 and any(_differ(block, clocks[0], own) for block in blocks for own in clocks[1:])
        if not differ or (target and any(target.types(measurement, header[key]) for key in tables)):
            return reader
    elif len(tables) < 2 or {names[key] for key in tables} & {*options.table.types, *options.tags}:
        return reader
    for at in (at for own in clocks for at in own):
        names[at] = _stem(header[at]) if _is_plain_time(header[at]) else header[at] or names[at]
    spans = _named_spans(tables, names, header, [*options.tags, *existing_tags(measurement, header, options)])
    if time and any(find_columns([*own.values()], time.split(","))[1] for own in spans.values()):
        return reader
    if doubtful and not time:
        own = unique_names(plain_names(layout.names))
        raise SourceError(
            f"{reader.prefix}{layout.header_line}: {doubtful} follows an empty column, and may be the time of a second "
            f'table. If it is a field, use -time {flag_value(own[at] for at in clocks[0])}. Otherwise, name it "Date".'
        )
    return _SideBySide(reader, spans)


def _named_spans(
    tables: dict[int, range], names: Sequence[str], header: Sequence[str], tags: Sequence[str]
) -> dict[range, dict[int, str]]:
    """Name the columns of each table. A tag before the first time also applies to the tables that lack it."""
    keys = {header[at] for at in find_columns(header, tags)[0]}
    shared = {at: header[at] for at in range(min(tables)) if header[at] in keys}
    return {
        span: {at: header[at] if header[at] in keys else names[at] for at in span}
        | {at: key for at, key in shared.items() if key not in header[span.start : span.stop]}
        for span in tables.values()
    }


class _SideBySide:
    """Divides the blocks of another reader. ``spans`` has the columns of each table and their names."""

    def __init__(self, reader: CellReader, spans: dict[range, dict[int, str]]) -> None:
        self.name, self.prefix, self.measurement = reader.name, reader.prefix, reader.measurement
        self.layout, self.preamble = reader.layout, reader.preamble
        self._reader, self._spans = reader, spans

    def description(self) -> list[str]:
        return [*self._reader.description(), f"{len(self._spans)} tables side by side"]

    def blocks(self) -> Iterator[Block]:
        for block in self._reader.blocks():
            if block.names != self.layout.names:
                yield block
                continue
            for span, names in self._spans.items():
                rows = _filled(block, span)
                yield replace(
                    block,
                    names=tuple(names.values()),
                    columns=[block.columns[at].filter(rows) for at in names],
                    lines=block.lines[rows],
                    typed={at - span.start: mask[rows] for at, mask in block.typed.items() if at in span},
                    short_rows=0 if span.start else block.short_rows,
                    unmatched_lines=block.unmatched_lines[: 0 if span.start else None],
                )


def _find_tables(block: Block, header: Sequence[str], *, is_csv: bool) -> tuple[dict[int, range], str]:
    """Return the time column and all columns of each table, and the name of any such column that may be a field.

    A further time can also be a value, such as a due date. It starts a table if it has the name of the first time
    column, or if it follows an empty column and has a generic name or rows of its own.
    """
    samples = [cells.filter(pc.not_equal(cells, "")).slice(0, _SAMPLE_CELLS) for cells in block.columns]
    times = [at for at, cells in enumerate(samples) if _are_times(header[at], cells)]
    numbers = [
        at
        for at, cells in enumerate(samples)
        if at not in times and not _is_plain_time(header[at]) and matches(cells, r"^\W{0,2}\d[^:]*$").any()
    ]
    gaps = [at for at, cells in enumerate(samples) if not header[at] and not len(cells)]
    starts, stems, doubtful = dict.fromkeys(times[:1], 0), _stems(header), ""
    for at in times[1:]:
        first, value = times[0], next((one for one in numbers if one > max(starts)), at)
        # "date1, quantity, date2, price" is one table, unlike "date1, temp1, date2, temp2".
        is_numbered = re.search(r"[^.\d]\d+$", header[at]) and not re.search(r"\d$", "".join(header[at + 1 : at + 2]))
        is_twin = stems[at] == stems[first] and not (is_numbered and is_csv)
        if is_twin and first and at - first - 1 in gaps and at - 1 in numbers and first - 1 in numbers:
            starts[at] = at - first
            continue
        has_same_labels = is_twin and at - first > value and header[at - first : at] == header[:first]
        start = at - first if has_same_labels else at
        rows = _filled(block, [at])
        is_note = not header[at] and (at + 1 == len(header) or _filled(block, [at + 1])[rows].mean() < 0.5)
        if value >= start or (is_note and not any(header[at:])):
            continue
        has_own_rows = (rows & ~_filled(block, range(start))).any()
        is_apart = start - 1 in gaps and (not header[at] or _is_plain_time(header[at]) or has_own_rows)
        if (is_twin or start - 1 in gaps) and at < numbers[-1]:
            starts[at] = start
            doubtful = doubtful if is_twin or is_apart else header[at]
        elif is_twin and start - 1 not in gaps:
            return {}, ""  # The times follow their values, as in "Date, Max, Date, Min, Date".
    spans = list(map(range, starts.values(), [*list(starts.values())[1:], len(header)]))
    if is_csv and not gaps and len(set(map(len, spans))) > 1:
        return {}, ""  # Version 0.3.0 stores a repeated date in an irregular header as a field, which can be correct.
    return dict(zip(starts, spans, strict=True)), doubtful


def _are_times(name: str, cells: Any) -> bool:
    found = are_periods(cells) | matches(cells, UNIX_TIME) if is_time_name(name) else are_dates(cells)
    return bool(len(cells) and found.mean() > 0.5)


def _stem(name: str) -> str:
    """Remove the number from a name such as "Date 2" or "Date.1"."""
    return re.sub(r"(?<=[^\W\d_])[ ._]?\d{1,3}$", "", name)


def _stems(header: Sequence[str]) -> list[str]:
    """Return the names without numbers, and without the name of the next column, as in "Gold Date, Gold"."""
    rests = [name.replace(later, "").strip(" _.-") for name, later in zip(header, [*header[1:], ""], strict=False)]
    are_named = [rest != name and _is_plain_time(rest) for name, rest in zip(header, rests, strict=True)]
    return [f"* {rests[at]}" if are_named[at] else _stem(name) for at, name in enumerate(header)]


def _is_plain_time(name: str) -> bool:
    return bool(named_time_columns([_stem(name)])) or name_word(_stem(name)) in _CALENDAR_WORDS


def _filled(block: Block, columns: Sequence[int]) -> Bools:
    """Return a mask of the rows that have a cell in any of the columns."""
    found: Bools = np.logical_or.reduce([np.asarray(pc.not_equal(block.columns[at], "")) for at in columns])
    return found


def _differ(block: Block, left: Sequence[int], right: Sequence[int]) -> bool:
    """Return whether a row has a time in the columns ``right`` that is not the time in the columns ``left``."""
    rows = _filled(block, right)
    return [block.columns[at].filter(rows) for at in left] != [block.columns[at].filter(rows) for at in right]
