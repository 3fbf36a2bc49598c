"""Determines the order of day, month and year in dates such as 01/02/26. This module performs no I/O."""

from __future__ import annotations

import math
from collections import Counter
from typing import Any

import numpy as np
import pyarrow as pa
import pyarrow.compute as pc

from dsdb_cli.importing.tables.arrays import first_of, integers, to_numpy
from dsdb_cli.importing.tables.times import patterns
from dsdb_cli.importing.tables.times.parts import captured, times_of_parts
from dsdbd.model.columns import Int64s
from dsdbd.model.timestamps import DAY_NS

_ORDERS = {
    "day-first": {"day": "a", "month": "b", "year": "c"},
    "month-first": {"month": "a", "day": "b", "year": "c"},
    "year-first": {"year": "a", "month": "b", "day": "c"},
}
_MAX_STEP_NS = 3 * 3_600 * 10**9
_MAX_DATES = 40_000
_MIN_SORTED_DATES = 12
_DECISIVE = math.log(300)
"""The evidence of one step that takes a day in one order and about a year in the other."""


def in_order(parts: dict[str, Any], order: str) -> dict[str, Any]:
    """Assign the three numbers of a date to day, month and year according to ``order``."""
    return parts | {name: parts[group] for name, group in _ORDERS[order].items()}


class DateOrder:
    """Collects the dates of a column, and excludes the orders that they contradict.

    Attributes:
        warning: Set by ``decide`` if dates with dots would be more recent with the year first.
    """

    def __init__(self, now_ns: int) -> None:
        self.warning = ""
        self._today = now_ns // DAY_NS
        self._dates: dict[str, None] = {}
        self._counterexamples: dict[str, str] = {}
        self._date_changes = 0
        self._midnights: Counter[str] = Counter()

    def __bool__(self) -> bool:
        return bool(self._dates)

    @property
    def have_dots(self) -> bool:
        """Whether there are dates, and they are written with dots."""
        return "." in next(iter(self._dates), "")

    @property
    def fit_several_orders(self) -> bool:
        """Whether more than one order gives valid dates."""
        return len(self._counterexamples) < len(_ORDERS) - 1

    def add(self, cells: Any) -> None:
        """Collect evidence from cells that match ``patterns.UNORDERED``."""
        if not len(cells):
            return
        # The first characters contain the date, and have far fewer distinct values than the cells.
        starts = pc.utf8_slice_codeunits(cells, 0, 12).dictionary_encode()
        parts, _ = captured(starts.dictionary, f"(?P<date>{patterns.UNORDERED_DATE})")
        fits = {}
        for order, groups in _ORDERS.items():
            day, month = integers(parts[groups["day"]]), integers(parts[groups["month"]])
            has_year = to_numpy(pc.binary_length(parts[groups["year"]])) > 1
            fits[order] = has_year & (day >= 1) & (day <= 31) & (month >= 1) & (month <= 12)
        is_date = np.any(list(fits.values()), axis=0)
        for order, own in fits.items():
            if example := first_of(parts["date"], is_date & ~own):
                self._counterexamples.setdefault(order, example)
        if len(self._dates) < _MAX_DATES:
            self._dates |= dict.fromkeys(pc.unique(parts["date"].filter(is_date)).to_pylist())
        if not self._counterexamples.keys() & {"day-first", "month-first"}:
            dates = to_numpy(parts["date"].dictionary_encode().indices.take(starts.indices))
            self._add_midnights(cells, np.flatnonzero(np.diff(dates)))

    def _add_midnights(self, cells: Any, changes: Int64s) -> None:
        """Count, for each order, the date changes between adjacent rows that are at most a few hours apart."""
        self._date_changes += len(changes)
        parts, _ = captured(cells.take(np.concatenate([changes, changes + 1])), patterns.UNORDERED)
        for order in ("day-first", "month-first") if len(changes) else ():
            before, after = np.split(times_of_parts(in_order(parts, order)).time_ns, 2)
            self._midnights[order] += int((np.abs(after - before) <= _MAX_STEP_NS).sum())

    def decide(self) -> tuple[str, str]:
        """Return the most likely order, and a message that names the flag if that order is not certain enough."""
        if not self:
            return "day-first", ""
        orders = [order for order in _ORDERS if order not in self._counterexamples]
        if not orders:
            examples = " and ".join(f'"{date}"' for date in dict.fromkeys(self._counterexamples.values()))
            return "day-first", (
                f"has {examples}, so the order of day and month is inconsistent. Correct the file, or split it and "
                "use -dates day-first or -dates month-first"
            )
        dates = pa.array(list(self._dates))
        parts, _ = captured(dates, patterns.UNORDERED_DATE)
        times = {order: times_of_parts(in_order(parts, order)) for order in orders}
        valid = np.all([own.is_valid for own in times.values()], axis=0)
        if not valid.any():
            return orders[0], ""
        days = {order: own.time_ns[valid] // DAY_NS for order, own in times.items()}
        if order := self._certain_order(days, parts):
            return order, ""
        days = dict(sorted(days.items(), key=lambda one: (self._is_future(one[1]), spread(one[1]))))
        shown = int(np.argmax([len(set(readings)) for readings in zip(*days.values(), strict=True)]))
        readings = " or ".join(f"{own.astype('M8[D]')[shown]} ({order})" for order, own in days.items())
        flags = " or ".join(f"-dates {order}" for order in days)
        return orders[0], f'has dates such as "{dates.filter(valid)[shown]}", which may be {readings}. Use {flags}'

    def _certain_order(self, days: dict[str, Int64s], parts: dict[str, Any]) -> str:
        """Choose among the possible orders, given the day numbers that each yields. Return "" if it is unclear."""
        order = next(iter(days))
        has_dots = pc.all(pc.equal(parts["separator"], ".")).as_py()
        if order == "day-first" and "month-first" in days and (days[order] != days["month-first"]).any():
            order = self._continuous_order(parts) or ("day-first" if has_dots else "")
        if not order or self._part_may_differ(order, parts, has_dots=has_dots):
            return ""
        if order == "year-first":
            return "" if self._is_future(days[order]) else order
        is_clear = "year-first" not in days or self._ends_with_year(days[order], days["year-first"], has_dots=has_dots)
        return order if is_clear else ""

    def _part_may_differ(self, order: str, parts: dict[str, Any], *, has_dots: bool) -> bool:
        """Return True if some of the dates would be read as day first in a file of their own, instead of ``order``."""
        own, usual = (times_of_parts(in_order(parts, one)) for one in (order, "day-first"))
        own_days, usual_days = (one.time_ns[own.is_valid & usual.is_valid] // DAY_NS for one in (own, usual))
        if has_dots:
            return bool((own_days != usual_days).any())
        return order == "year-first" and bool((2 * np.abs(np.diff(usual_days)) < np.abs(np.diff(own_days))).any())

    def _continuous_order(self, parts: dict[str, Any]) -> str:
        """Return "day-first" or "month-first", whichever leaves no long gaps between the rows, or "" if unclear.

        For example, 1/5 23:45 followed by 1/6 00:00 indicates month-first dates.
        """
        first, second, years = (len(np.unique(integers(parts[group]))) for group in "abc")
        if years > 1 and sorted((first, second)) == [1, 12]:
            # Data sampled on the same day of each month is far more likely than data on twelve days of a single month
            # each year.
            return "month-first" if first == 12 else "day-first"
        orders = list(+self._midnights)
        return orders[0] if len(orders) == 1 and 2 * self._midnights[orders[0]] > self._date_changes else ""

    def _ends_with_year(self, last: Int64s, first: Int64s, *, has_dots: bool) -> bool:
        """Return True if the year clearly comes last, given the day numbers with the year last and first."""
        if (last == first).all() or (len(last) >= _MIN_SORTED_DATES and _is_sorted(last) and not _is_sorted(first)):
            return True
        evidence = spread(first) - spread(last)
        if evidence < -_DECISIVE or (self._is_future(last) and not self._is_future(first)):
            return False
        if evidence > _DECISIVE or (self._is_future(first) and not self._is_future(last)):
            return True
        if has_dots and -1 <= self._today - first.max() < abs(self._today - last.max()):
            self.warning = (
                f'"{next(iter(self._dates))}" is read with the year last. If it starts with the year, use -dates '
                "year-first."
            )
        return has_dots

    def _is_future(self, days: Int64s) -> bool:
        return bool(days.max() > self._today + 366)


def spread(days: Int64s) -> float:
    """Return the logarithm of the product of the steps between consecutive dates."""
    return float(np.log(np.maximum(np.abs(np.diff(days)), 1)).sum())


def _is_sorted(days: Int64s) -> bool:
    steps = np.diff(days)
    return bool((steps >= 0).all() or (steps <= 0).all())
