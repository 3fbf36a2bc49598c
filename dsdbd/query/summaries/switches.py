"""Reconstructs a state with two values, such as a door, from a summary of version 0.3.0, which lacks its transitions.

The result has the true sum, the true first transition and, for a number, the true number of transitions. It is
therefore exact if the state left its first value once. Further transitions are evenly spaced.
"""

from __future__ import annotations

from typing import Any

import numpy as np

from dsdbd.query.summaries.field import FieldSummaries


def restore_switches(summaries: FieldSummaries, values: Any) -> None:
    """Replace the estimated ``values`` of each summary that hides a state with two values."""
    is_chosen = summaries.hides_state & (summaries.has_two_values if summaries.is_number else True)
    if not is_chosen.any():
        return
    counts, ages = summaries.counts, summaries.ages
    first, last, low, high, total = map(summaries.floats, ("first", "last", "min", "max", "sum"))
    starts_low, ends_away = first == low, first != last
    other = np.where(starts_low, high, low)
    away = np.rint((total - first * counts) / (other - first))
    # Next to a distant outlier, several values have almost the variance of two values.
    is_chosen &= (starts_low | (first == high)) & ((last == low) | (last == high))
    size = np.abs(first) * (counts - away) + np.abs(other) * away
    is_chosen &= np.abs(first * (counts - away) + other * away - total) <= 1e-12 * size
    lead = np.rint((counts - 1) * (1 - np.where(starts_low, summaries["maxage"], summaries["minage"]) / ages))
    if summaries.is_number:
        returns = np.rint(summaries.floats("fall") / (high - low)) - (ends_away & ~starts_low)
    else:
        returns = 1.0 * (~ends_away | ((lead + away < counts) & (away > 1)))
    runs = returns + ends_away
    is_chosen &= (returns >= 0) & (runs >= 1) & (runs <= away) & (away + returns < counts)
    lead = np.where(returns > 0, np.clip(lead, 1, counts - away - returns), counts - away)
    is_away = _alternation(*(one[is_chosen].astype(np.int64) for one in (counts, lead, away, runs, returns)))
    is_high = is_away == np.repeat(starts_low[is_chosen], counts[is_chosen])
    ends = (np.repeat(summaries[name][is_chosen], counts[is_chosen]) for name in ("max", "min"))
    values[np.repeat(is_chosen, counts)] = np.where(is_high, *ends)


def _alternation(counts: Any, lead: Any, away: Any, runs: Any, returns: Any) -> Any:
    """Return a mask of ``counts`` points for each summary.

    After ``lead`` false points, it has ``away`` true points in ``runs`` runs, of which ``returns`` end before the last
    point.
    """
    owner = np.repeat(np.arange(len(runs)), runs)
    number = np.arange(len(owner)) - (np.cumsum(runs) - runs)[owner]

    def shares(total: Any, parts: Any) -> Any:
        total, parts = total[owner], np.maximum(parts[owner], 1)
        return ((number + 1) * total // parts - number * total // parts) * (number < parts)

    lengths = np.stack([lead[owner] * (number == 0), shares(away, runs), shares(counts - lead - away, returns)], 1)
    return np.repeat(np.tile([False, True, False], len(owner)), lengths.ravel())
