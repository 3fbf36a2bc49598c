"""Derives values for -time-format from cells that are not recognized as times. This module performs no I/O."""

from __future__ import annotations

import re
import shlex
from collections.abc import Iterator
from typing import Any

import pyarrow.compute as pc

from dsdb_cli.importing.tables.arrays import to_ascii
from dsdb_cli.importing.tables.times import patterns
from dsdb_cli.importing.tables.times.date_order import spread
from dsdb_cli.importing.tables.times.parts import captured, times_of_parts
from dsdbd.model.timestamps import DAY_NS, format_rfc3339nano

_MAX_CELLS = 500
_MAX_CHARS = 70
_EVIDENT_PARTS = {
    r"%": "%%",
    r"(?<!\d)\d\d?h ?- ?\d\d?h$": "%Hh-%Hh",
    r"(?<!\d)\d\d?:\d\d?:\d\d?": "%H:%M:%S",
    r"(?<=%S[.,:])\d+": "%f",
    r"(?<=%[Sf])( ?)[+-]\d\d:?\d\d": r"\1%z",
    r"(?<!\d)\d\d?([:h])\d\d": r"%H\1%M",
    r"(?i)(?:(?<=%[MS])|(?<![a-z]))[ap]\.? ?m\b\.?": "%p",
    rf"\b(?:{'|'.join([*patterns.ZONE_HOURS, *patterns.AMBIGUOUS_ZONES])})\b(?:[+-][\d:]+)?": "%Z",
    rf"(?i)(?<![^\W\d_])(?:{'|'.join(patterns.MONTHS)})[^\W\d_]*\.?": "%b",
    r"(?i)(?<![a-z])([qtk] ?|quarte?a?[rl] |qtr\.? ?)[1-4](?!\d)": r"\1%q",
    r"(?i)(?<!\d)[1-4](?=[qt](?![a-z])|\.? (?:quart|trim|kvart))": "%q",
    r"(?i)(?<![a-z])([kc]?w ?|week |wk ?)\d\d?(?!\d)": r"\1%V",
}
"""Replaces, in this order, the parts of a time whose meaning does not depend on their position."""
_INTERVAL = re.compile(r" [-–] |[–~]| [a-zà]{1,5} |[./]\d+-\d+[./]")
_DIGITS_IN = {"Y": 4, "j": 3}


def format_choices(cells: Any, flags: str = "") -> str:
    """Return each format that fits nearly all cells, with the time that it gives, or an empty string if none fits.

    The format that gives the smallest steps is first. ``flags`` precede each -time-format.
    """
    cells = to_ascii(pc.unique(cells.filter(pc.not_equal(cells, ""))).slice(0, _MAX_CELLS))
    example = str(cells[len(cells) // 2]) if len(cells) else ""
    found: dict[bytes, tuple[float, str]] = {}
    for form in dict.fromkeys(_formats(example)) if len(example) <= _MAX_CHARS else ():
        try:
            parts, is_match = captured(cells, patterns.format_pattern(form))
        except ValueError:
            continue
        times = times_of_parts(parts)
        if times.is_valid.sum() >= 0.9 * len(cells):
            valid, cell = times.time_ns[times.is_valid], cells.filter(is_match).filter(times.is_valid)[-1]
            choice = f'{flags}-time-format {shlex.quote(form)} if "{cell}" is {format_rfc3339nano(int(valid[-1]))}'
            found.setdefault(valid.tobytes(), (spread(valid // DAY_NS), choice))
    return ", or ".join(choice for _, choice in sorted(found.values(), key=lambda one: one[0])[:3])


def _formats(cell: str) -> Iterator[str]:
    """Yield the formats that assign a usual order of components to the numbers of a cell."""
    for pattern, directive in _EVIDENT_PARTS.items():
        cell = re.sub(pattern, directive, cell)
    if "%q" in cell or "%V" in cell:
        dates, periods = [], ["Y", "y"]
    elif "%b" in cell:
        dates, periods = ["dY", "Yd", "dy"], ["Y", "y"]
    else:
        dates, periods = ["Ymd", "dmY", "mdY", "dmy", "mdy", "ymd", "Yj"], ["Ym", "mY", "Y"]
    has_clock = "%H" in cell
    orders = [date + clock for date in dates for clock in (("",) if has_clock else ("", "H", "HM", "HMS"))]
    for order in orders if has_clock else orders + periods:
        for letters in (order, 2 * order) if _INTERVAL.search(cell) else (order,):
            if form := _with_directives(cell, list(letters)):
                yield form
                if order not in periods:
                    yield re.sub(r"^[^\W\d]{2,}|(?<=\()[^\W\d]+(?=\))", "%a", form)


def _with_directives(cell: str, letters: list[str]) -> str:
    """Replace the digits of a cell with the directives ``letters``. Return an empty string if they do not fit."""
    pieces = re.split(r"(\d+)", cell)
    for index in range(1, len(pieces), 2):
        digits, pieces[index] = max(2, len(pieces[index])), ""
        while digits > 0 and letters:
            digits -= _DIGITS_IN.get(letters[0], 2)
            pieces[index] += f"%{letters.pop(0)}"
        if digits or (len(pieces[index]) == 4 and "%y" in pieces[index]):  # 2020 is not a day and a year.
            return ""
    return "" if letters else "".join(pieces)
