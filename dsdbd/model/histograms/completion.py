"""Infers the cumulative counts of histograms at bounds that they do not have. Unknown counts are NaN."""

from __future__ import annotations

from collections.abc import Callable, Collection, Iterator, Sequence
from typing import Any

import numpy as np

from dsdbd.model.histograms.classic import bound_text

POWERS_OF_TWO = [bound_text(2.0**power) for power in range(-20, 41)]
"""The default bounds of a delta histogram that is stored as a native histogram."""


def counts_at(bounds: Sequence[str], own: Sequence[str], counts: Any, totals: Any) -> Any:
    """Return the counts by histogram and bound, given the ``counts`` at the histograms' ``own`` ascending bounds."""
    padded = np.column_stack([np.zeros(len(totals)), counts, totals])
    wanted, stored = list(map(float, bounds)), np.array(list(map(float, own)))
    below = padded[:, stored.searchsorted(wanted, "right")]
    return np.where(below == padded[:, stored.searchsorted(wanted) + 1], below, np.nan)


def completed_fields(
    bounds: Collection[str], wanted: Collection[str], floats: Callable[[str], Any], is_completed: Any
) -> Iterator[tuple[str, Any]]:
    """Yield the name and the values of each ``wanted`` field among the bucket fields ``bounds`` of OpenTelemetry rows.

    ``floats`` returns the stored values of a field. Only the rows that ``is_completed`` marks gain values.
    """
    names = sorted(bounds, key=float)
    count, least, most = map(floats, ("count", "min", "max"))
    is_completed = is_completed & ~np.isnan(count)
    above, nearest = {}, count
    for name in reversed(names):
        nearest = np.fmin(nearest, floats(name))
        if name in wanted:
            above[name] = nearest
    below = np.zeros(len(count))
    for name in names:
        below = np.fmax(below, own := floats(name))
        if name in above:
            cases = [below == above[name], most <= float(name), least > float(name)]
            yield name, np.where(is_completed & np.isnan(own), np.select(cases, [below, count, 0], np.nan), own)
