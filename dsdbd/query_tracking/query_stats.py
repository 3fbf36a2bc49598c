"""Counts the statements that a node coordinates, by language, database, user and shape."""

from __future__ import annotations

import sys
from itertools import chain
from typing import TYPE_CHECKING, Self

import msgspec

from dsdbd.model.memo import LimitedDict, MemoLimit
from dsdbd.query_tracking.shape_totals import Key, Totals, merged, trimmed
from dsdbd.query_tracking.shapes import CUT, Language, fingerprint, shapes_of, without_secrets

if TYPE_CHECKING:
    from collections.abc import Callable

PATH = "/internal/queries/stats"
Report = list[tuple[Key, Totals]]
"""The totals of a node. Their times are relative to the time of the report, so the nodes' clocks may differ."""
_CACHE_BYTES = 2 << 20
_MAX_DATABASE_CHARS = 255
_BATCH_STATEMENTS, _BATCH_CHARS = 32, 8_000
"""Statements are counted in batches, which costs less CPU time than counting each between two queries."""


class QueryStats:
    """The query statistics of a node, by day. Must be used on the event loop."""

    def __init__(self, monotonic_s: Callable[[], float], day: int) -> None:
        self.now_s = monotonic_s
        self.has_history = False
        """Whether the totals include those that were saved at the last shutdown, if there were any."""
        self._days: dict[int, dict[Key, Totals]] = {}
        self._waiting: list[tuple[Call, int, float, float, bool]] = []
        self._waiting_chars = 0
        self.set_day(day)
        self._shapes: LimitedDict[int, tuple[str, ...]] = LimitedDict(MemoLimit(_CACHE_BYTES))

    def begin(self, language: Language, text: str, database: str, user: str | None) -> Call:
        """Start timing the first statement of a query."""
        return Call(self, language, text, database[:_MAX_DATABASE_CHARS], user or "", self.now_s())

    def reject(self, language: Language, text: str, database: str, user: str | None) -> None:
        """Count a query that failed before it could run, as an error of its first statement."""
        self.begin(language, text, database, user).end_statement(failed=True)

    def add(self, call: Call, duration_s: float, now_s: float, *, failed: bool) -> None:
        """Count the current statement of a call."""
        self._waiting.append((call, call.ended, duration_s, now_s, failed))
        self._waiting_chars += len(call.text)
        if len(self._waiting) >= _BATCH_STATEMENTS or self._waiting_chars >= _BATCH_CHARS:
            self._count_waiting()

    def _count_waiting(self) -> None:
        waiting, self._waiting, self._waiting_chars = self._waiting, [], 0
        for call, number, duration_s, now_s, failed in waiting:
            if not number:
                call.shapes = self._shapes_of(call.language, call.text)
            key = call.language, call.database, call.user, call.shapes[number] if number < len(call.shapes) else CUT
            self._totals_of(key, now_s).add(duration_s, now_s, failed=failed)

    def _shapes_of(self, language: Language, text: str) -> tuple[str, ...]:
        key = fingerprint(language, text)
        if (shapes := self._shapes.get(key)) is None:
            shapes = shapes_of(language, text)
            self._shapes.put(key, shapes, sum(map(sys.getsizeof, shapes)))
        return shapes

    def _totals_of(self, key: Key, now_s: float) -> Totals:
        """Return the totals of a shape, making room for them if the shape is new."""
        if (totals := self._days[self._day].get(key)) is None:
            today = self._days[self._day] = trimmed(self._days[self._day], now_s)
            totals = today[key] = Totals(now_s, now_s)
        return totals

    def set_day(self, day: int) -> None:
        """Count further calls for the given day, and forget all other days except the previous one."""
        self._count_waiting()
        self._day, self._days = day, {number: self._days.get(number, {}) for number in (day - 1, day)}

    def reports(self, only_user: str) -> dict[int, Report]:
        """Return a copy of each day's totals for one user, or for all users if ``only_user`` is empty."""
        self._count_waiting()
        now_s = self.now_s()
        return {
            day: [
                ((language, _encodable(database), user, _encodable(shape)), totals.shifted(-now_s))
                for (language, database, user, shape), totals in entries.items()
                if only_user in ("", user)
            ]
            for day, entries in self._days.items()
        }

    def report(self, only_user: str) -> Report:
        """Return the sum of the ``reports``."""
        return list(merged(chain.from_iterable(self.reports(only_user).values())).items())

    def restore(self, reports: dict[int, Report], age_s: float) -> None:
        """Add the ``reports`` that were made ``age_s`` ago, unless their days have been forgotten."""
        self._count_waiting()
        for day, entries in self._days.items():
            earlier = ((key, totals.shifted(self.now_s() - age_s)) for key, totals in reports.get(day, ()))
            self._days[day] = merged(chain(entries.items(), earlier))


class Call(msgspec.Struct):
    """Times the statements of one query. As a context manager, it ends the first statement if nothing else has."""

    stats: QueryStats
    language: Language
    text: str
    database: str
    user: str
    started_s: float
    shapes: tuple[str, ...] = ()
    ended: int = 0

    def end_statement(self, *, failed: bool, duration_s: float | None = None) -> None:
        """Count the current statement, and start timing the next one. ``duration_s`` replaces the elapsed time."""
        now_s = self.stats.now_s()
        self.stats.add(self, now_s - self.started_s if duration_s is None else duration_s, now_s, failed=failed)
        self.started_s = now_s
        self.ended += 1

    def __enter__(self) -> Self:
        return self

    def __exit__(self, error_type: object, *_: object) -> None:
        if not self.ended:
            self.end_statement(failed=error_type is not None)


def redacted(report: Report) -> Report:
    """Remove the passwords that version 0.4.0 left in the shapes of mistyped statements."""
    return [
        ((language, database, user, without_secrets(shape)), totals)
        for (language, database, user, shape), totals in report
    ]


def _encodable(text: str) -> str:
    return text if text.isascii() else text.encode(errors="replace").decode()
