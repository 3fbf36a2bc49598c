"""Explains the rows that have no valid time. This module performs no I/O."""

from __future__ import annotations

import re
from collections.abc import Iterator, Sequence
from typing import Any

import numpy as np
import pyarrow.compute as pc

from dsdb_cli.importing.source import InputProblem, Skipped
from dsdb_cli.importing.tables.arrays import matches
from dsdb_cli.importing.tables.cells.blocks import Block
from dsdb_cli.importing.tables.cells.layout import is_value
from dsdb_cli.importing.tables.cells.plan import HeaderPlan
from dsdb_cli.importing.tables.names import flag_value
from dsdb_cli.importing.tables.rows import rejected_rows
from dsdb_cli.importing.tables.sparse import dense, stored
from dsdb_cli.importing.tables.times.patterns import are_dates
from dsdbd.model.columns import Bools, Int64s

_MAX_TEXT_ROWS = 200
_FOOTNOTE = re.compile(r"\d\d?[.)/]? +[^\W\d]\D{10}")
_DAY_NUMBER = r"^[2-5]\d{4}(?:\.\d+)?$"


def are_undated(block: Block, plan: HeaderPlan) -> Bools:
    """Return a mask of the rows that lack the date, but have the rest of the time or a label in the next column."""
    first, *others = plan.time.positions
    found: Bools = np.asarray(pc.equal(dense(block.columns[first]), ""))
    if not found.any() or not block.header_line or (not others and first + 2 >= len(block.columns)):
        return found & False
    following = dense(block.columns[others[-1] if others else first + 1])
    return found & matches(following, "." if others else r"\pL|^\d\d?$|:")


def fill_flag(block: Block, plan: HeaderPlan, given: Sequence[str]) -> str:
    """Return -fill-down with the ``given`` columns and the time columns that are empty in many rows."""
    first, *others = plan.time.positions
    sparse = [first, *(at for at in others[:-1] if matches(dense(block.columns[at]), "^$").mean() > 0.3)]
    return f"-fill-down {flag_value([*given, *(plan.names[at] for at in sparse)])}"


def untimed_rows(
    prefix: str, block: Block, plan: HeaderPlan, times: Any, rest: Bools, filled_down: Sequence[str]
) -> Iterator[InputProblem | Skipped]:
    """Skip the prose and the headings of days among the rows ``rest``, and reject the others with their cause."""
    first, cause = plan.time.positions[0], "the row has no valid timestamp"
    filled = np.zeros(len(block.lines), np.int64)
    for rows, cells in map(stored, block.columns):
        filled[rows] += np.asarray(pc.not_equal(cells, ""))
    is_text = _are_text(block, filled, rest)
    flag = fill_flag(block, plan, filled_down)
    empty = f"{cause}, because {plan.time_names[0]} is empty"
    causes = {f"{empty} (if the row above has it, use {flag})": are_undated(block, plan)}
    if len(plan.time_names) > 1:
        dates, alone = dense(block.columns[first]), np.flatnonzero(rest & (filled == 1))
        is_text[alone] |= are_dates(dates.take(alone))
        causes[empty] = np.asarray(pc.equal(dates, ""))
    elif first in block.typed:
        causes[f"{cause} (for spreadsheet day numbers, use -time-format excel)"] = matches(times, _DAY_NUMBER)
    if is_text.any():
        yield Skipped("with only text", int(is_text.sum()))
    rest = rest & ~is_text
    for text, applies in (*causes.items(), (cause, rest)):
        yield from rejected_rows(prefix, block.lines[rest & applies], text, times.filter(rest & applies))
        rest = rest & ~applies


def _are_text(block: Block, filled: Int64s, has_no_time: Bools) -> Bools:
    """Return a mask of the rows that look like prose, such as a legend: mostly empty, with no timestamp or values.

    ``filled`` is the number of cells in each row.
    """
    found: Bools = has_no_time & (filled == 1) & matches(dense(block.columns[0]), r"^\D+$")
    others = np.flatnonzero(has_no_time & ~found)[:_MAX_TEXT_ROWS]
    columns = [dense(column.take(others)).to_pylist() for column in block.columns]
    for index, row in zip(others, zip(*columns, strict=True), strict=True):
        cells = list(filter(None, row))
        is_prose = bool(row[0]) and not row[0][0].isdigit() and not any(map(is_value, cells))
        is_footnote = len(cells) == 1 and bool(_FOOTNOTE.match(row[0]))
        found[index] = is_footnote or (is_prose and (len(cells) == 1 or 2 * len(cells) <= len(row)))
    return found
