"""Collects the values and failures of a scenario, and formats them as Markdown."""

from __future__ import annotations

import contextlib
import statistics
import subprocess
import time
from dataclasses import dataclass, field
from typing import TYPE_CHECKING, Literal

from benchmarks.aged.servers import DSDB, SERVERS, VICTORIA
from benchmarks.tsbs.client import BadAnswer
from benchmarks.tsbs.report import markdown, number
from benchmarks.tsbs.systems import ServerFailed

if TYPE_CHECKING:
    from collections.abc import Callable, Iterator

AGES = (1, 10)
FAILURES = (ServerFailed, BadAnswer, OSError, subprocess.TimeoutExpired)
TARGET_HEADER = ["Target", "Measured", "Required", "Result"]
_REPEAT_BUDGET_S = 2.0


def expect(found: object, expected: object) -> None:
    """Raise ServerFailed if a result is wrong."""
    if found != expected:
        raise ServerFailed(f"WRONG RESULT: {found!s:.120} instead of {expected!s:.120}")


def time_ms(request: Callable[[], object], expected: object, repeats: int = 1, pause_s: float = 0.0) -> float:
    """Return the median time of a request, and check every result. A slow request is repeated less often."""
    taken_s: list[float] = []
    while len(taken_s) < repeats and sum(taken_s) < _REPEAT_BUDGET_S:
        time.sleep(pause_s)
        began_s = time.perf_counter()
        found = request()
        taken_s.append(time.perf_counter() - began_s)
        expect(found, expected)
    return statistics.median(taken_s) * 1000


@dataclass
class Column:
    """The results of one server with one history, by row. A string describes a failure."""

    cells: dict[str, float | str] = field(default_factory=dict)

    @contextlib.contextmanager
    def attempt(self, row: str) -> Iterator[None]:
        """Record a failure in the block as the result of a row."""
        try:
            yield
        except FAILURES as error:
            self.cells[row] = " ".join(str(error).split())[:400]

    def time(
        self, row: str, request: Callable[[], object], expected: object, repeats: int = 1, pause_s: float = 0.0
    ) -> None:
        """Record the median time of a request in milliseconds, or its failure."""
        with self.attempt(row):
            self.cells[row] = time_ms(request, expected, repeats, pause_s)


@dataclass(frozen=True)
class Target:
    """A requirement for DSDB with ten times the history. Without a bound, the measurement only has to succeed."""

    row: str
    relative_to: Literal["1x", "VictoriaMetrics"] | None = None
    at_most: float | None = None
    at_least: float | None = None


@dataclass
class Table:
    """The results of a scenario, by server and by the size of the history."""

    columns: dict[tuple[str, int], Column] = field(default_factory=dict)

    def column(self, system: str, age: int) -> Column:
        """Return a column, which is created on first use."""
        return self.columns.setdefault((system, age), Column())

    def _cell(self, row: str, system: str, age: int) -> float | str | None:
        return self.columns.get((system, age), Column()).cells.get(row)

    def _ratio(self, row: str, system: str, age: int) -> float | None:
        ours, base = self._cell(row, DSDB, 10), self._cell(row, system, age)
        return ours / base if isinstance(ours, int | float) and isinstance(base, int | float) and base else None

    def failures(self, system: str) -> list[str]:
        """Describe the failed requests and wrong results of a server."""
        return [
            f"{system} {age}x, {row}: {cell}"
            for (name, age), column in self.columns.items()
            for row, cell in column.cells.items()
            if name == system and isinstance(cell, str)
        ]

    def text(self) -> str:
        """Return the table with its ratios, followed by the list of failures."""
        systems = [name for name in SERVERS if (name, 1) in self.columns]
        lines = [["Measurement"]]
        for name in systems:
            lines[0] += [f"{name} 1x", "10x", "10x / 1x" if name == DSDB else "dsdb / this, 10x"]
        for row in dict.fromkeys(row for column in self.columns.values() for row in column.cells):
            lines.append([row])
            for name in systems:
                cells = [
                    *(self._cell(row, name, age) for age in AGES),
                    self._ratio(row, name, 1 if name == DSDB else 10),
                ]
                lines[-1] += ["failed" if isinstance(cell, str) else number(cell) for cell in cells]
        failures = "\n".join(f"- {failure}" for name in systems for failure in self.failures(name))
        return f"{markdown(lines).rstrip()}\n\n{failures}".rstrip()

    def verdict(self, target: Target) -> list[str]:
        """Return a row of the table of targets."""
        value = self._cell(target.row, DSDB, 10)
        if target.relative_to and not isinstance(value, str):
            value = self._ratio(target.row, *((DSDB, 1) if target.relative_to == "1x" else (VICTORIA, 10)))
        label = target.row + (f", relative to {target.relative_to}" if target.relative_to else "")
        bounds = {"at most": target.at_most, "at least": target.at_least}
        required = next((f"{words} {bound:g}" for words, bound in bounds.items() if bound is not None), "succeeds")
        if value is None:
            return [label, "", required, "not measured"]
        if isinstance(value, str):
            return [label, "failed", required, "MISSED"]
        is_met = (target.at_least or 0) <= value and (target.at_most is None or value <= target.at_most)
        return [label, number(value), required, "met" if is_met else "MISSED"]
