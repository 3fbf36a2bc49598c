"""Counts the statements that a node coordinates, by language, database, user and shape."""

from __future__ import annotations

import sys
from typing import TYPE_CHECKING, Self

import msgspec

from dsdbd.model.memo import LimitedDict, MemoLimit
from dsdbd.query_tracking.shape_totals import Key, Totals, trimmed
from dsdbd.query_tracking.shapes import CUT, Language, fingerprint, shapes_of

if TYPE_CHECKING:
    from collections.abc import Callable

PATH = "/internal/queries/stats"
Report = list[tuple[Key, Totals]]
"""The totals of a node. Their times are relative to the time of the report, so the nodes' clocks may differ."""
_CACHE_BYTES = 2 << 20
_MAX_DATABASE_CHARS = 255


class QueryStats:
    """The query statistics of a node since it started. Must be used on the event loop."""

    def __init__(self, monotonic_s: Callable[[], float]) -> None:
        self.now_s = monotonic_s
        self._totals: dict[Key, Totals] = {}
        self._shapes: LimitedDict[int, tuple[str, ...]] = LimitedDict(MemoLimit(_CACHE_BYTES))

    def begin(self, language: Language, text: str, database: str, user: str | None) -> Call:
        """Start timing the first statement of a query."""
        key = fingerprint(language, text)
        if (shapes := self._shapes.get(key)) is None:
            shapes = shapes_of(language, text)
            self._shapes.put(key, shapes, sum(map(sys.getsizeof, shapes)))
        return Call(self, language, database[:_MAX_DATABASE_CHARS], user or "", shapes, self.now_s())

    def reject(self, language: Language, text: str, database: str, user: str | None) -> None:
        """Count a query that failed before it could run, as an error of its first statement."""
        self.begin(language, text, database, user).end_statement(failed=True)

    def totals_of(self, key: Key, now_s: float) -> Totals:
        """Return the totals of a shape, making room for them if the shape is new."""
        if (totals := self._totals.get(key)) is None:
            self._totals = trimmed(self._totals, now_s)
            totals = self._totals[key] = Totals(now_s, now_s)
        return totals

    def report(self, only_user: str) -> Report:
        """Return a copy of the totals of one user, or of all users if ``only_user`` is empty."""
        now_s = self.now_s()
        return [
            ((language, _encodable(database), user, _encodable(shape)), totals.shifted(-now_s))
            for (language, database, user, shape), totals in self._totals.items()
            if only_user in ("", user)
        ]


class Call(msgspec.Struct, gc=False):
    """Times the statements of one query. As a context manager, it ends the first statement if nothing else has."""

    stats: QueryStats
    language: Language
    database: str
    user: str
    shapes: tuple[str, ...]
    started_s: float
    ended: int = 0

    def end_statement(self, *, failed: bool, duration_s: float | None = None) -> None:
        """Count the current statement, and start timing the next one. ``duration_s`` replaces the elapsed time."""
        now_s = self.stats.now_s()
        shape = self.shapes[self.ended] if self.ended < len(self.shapes) else CUT
        totals = self.stats.totals_of((self.language, self.database, self.user, shape), now_s)
        totals.add(now_s - self.started_s if duration_s is None else duration_s, now_s, failed=failed)
        self.started_s = now_s
        self.ended += 1

    def __enter__(self) -> Self:
        return self

    def __exit__(self, error_type: object, *_: object) -> None:
        if not self.ended:
            self.end_statement(failed=error_type is not None)


def _encodable(text: str) -> str:
    return text if text.isascii() else text.encode(errors="replace").decode()
