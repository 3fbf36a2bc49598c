"""The timestamps at which each part of an expression is evaluated, and the samples that it needs."""

from __future__ import annotations

from collections.abc import Iterator
from typing import NamedTuple

import numpy as np

from dsdbd.model.columns import Int64s
from dsdbd.promql.reading.selection import Grid, Selection
from dsdbd.promql.reading.stretches import INNER
from dsdbd.promql.syntax import tree

DEFAULT_LOOKBACK_MS = 300_000
_DEFAULT_SUBQUERY_STEP_MS = 60_000
"""Prometheus' default evaluation interval."""
_MIN_STRETCH_MS = 600_000
"""The step, or the length of a single window, from which stretches are much fewer than samples."""


class Steps(NamedTuple):
    """``size`` evaluation timestamps at regular intervals."""

    first_ms: int
    step_ms: int
    size: int

    @property
    def last_ms(self) -> int:
        """The last timestamp."""
        return self.first_ms + self.step_ms * (self.size - 1)

    def times_ms(self) -> Int64s:
        """Return all timestamps."""
        if self.step_ms:
            return np.arange(self.first_ms, self.first_ms + self.size * self.step_ms, self.step_ms)
        return np.full(self.size, self.first_ms)

    def part(self, start: int, size: int) -> Steps:
        """Return up to ``size`` steps, starting at the index ``start``."""
        return Steps(self.first_ms + start * self.step_ms, self.step_ms, min(size, self.size - start))


class Query(NamedTuple):
    """An expression with the parameters of its request. An instant query has equal start and end, and no step."""

    expression: tree.Node
    start_ms: int
    end_ms: int
    step_ms: int = 0
    lookback_ms: int = DEFAULT_LOOKBACK_MS

    def steps(self) -> Steps:
        """Return the steps of the whole query."""
        size = (self.end_ms - self.start_ms) // self.step_ms + 1 if self.step_ms else 1
        return Steps(self.start_ms, self.step_ms, size)

    def window_ends(self, shift: tree.Shift, steps: Steps) -> Steps:
        """Return the end of the window of a selector or subquery at each step."""
        if shift.at is None:
            return Steps(steps.first_ms - shift.offset_ms, steps.step_ms, steps.size)
        at_ms = self.start_ms if shift.at == "start" else self.end_ms if shift.at == "end" else shift.at
        return Steps(at_ms - shift.offset_ms, 0, steps.size)

    def range_ms(self, node: tree.Selector | tree.RangeSelector | tree.Subquery) -> int:
        """Return the length of a node's windows. A window excludes its start and includes its end."""
        return self.lookback_ms if isinstance(node, tree.Selector) else node.range_ms

    def inner_steps(self, subquery: tree.Subquery, steps: Steps) -> Steps:
        """Return the steps of a subquery, which are the multiples of its resolution that fall in any window."""
        ends, step_ms = self.window_ends(subquery.shift, steps), subquery.step_ms or _DEFAULT_SUBQUERY_STEP_MS
        first = (ends.first_ms - subquery.range_ms) // step_ms + 1
        return Steps(first * step_ms, step_ms, ends.last_ms // step_ms + 1 - first)

    def selection(self, selector: tree.Selector | tree.RangeSelector, steps: Steps) -> Selection:
        """Return the samples that a selector needs."""
        ends = self.window_ends(selector.shift, steps)
        function = "last_over_time" if isinstance(selector, tree.Selector) else selector.function
        start_ms, grid = ends.first_ms - self.range_ms(selector), None
        if isinstance(selector, tree.RangeSelector) and function in INNER:
            step_ms = ends.step_ms if ends.size > 1 else 0
            if (step_ms or selector.range_ms) >= _MIN_STRETCH_MS:
                grid = Grid(step_ms, start_ms % step_ms, ends.first_ms % step_ms) if step_ms else Grid(0)
        return Selection(selector.matchers, start_ms + 1, ends.last_ms, function, None, grid)

    def selections(self, steps: Steps) -> list[Selection]:
        """Return the distinct selections that the expression needs at the given steps."""
        return list(dict.fromkeys(self._selections(self.expression, steps)))

    def _selections(self, node: tree.Node, steps: Steps) -> Iterator[Selection]:
        if isinstance(node, tree.Selector | tree.RangeSelector):
            yield self.selection(node, steps)
        elif isinstance(node, tree.Subquery):
            steps = self.inner_steps(node, steps)
        for child in tree.children(node) if steps.size else ():
            yield from self._selections(child, steps)
