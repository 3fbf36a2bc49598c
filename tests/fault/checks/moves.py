"""Checks that shards stop moving after the last fault."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Any

from tests.fault.checks.verdict import Verdict


def check_moves_stop(history: Sequence[dict[str, Any]], healed_s: float, limit_s: float) -> Verdict:
    """Check that the cluster is balanced and idle from ``limit_s`` after the heal. Paused balancing is a problem."""
    verdict = Verdict("moves")
    samples = [one for one in history if one["kind"] == "balancing"]
    active = [one for one in samples if one["activity"]]
    stopped_s = active[-1]["t"] - healed_s if active else 0.0
    if not samples:
        verdict.problems.append("balancing was not observed")
    elif stopped_s > limit_s or samples[-1]["activity"]:
        verdict.problems.append(f"{stopped_s:.0f} s after the last fault, {active[-1]['activity']}")
    verdict.figures = {
        "stopped_s": round(stopped_s, 1),
        "automatic": _total(history, "balancing.movesStarted"),
        "groups_ended": _total(history, "balancing.groupsEnded"),
    }
    return verdict


def _total(history: Sequence[dict[str, Any]], name: str) -> int:
    """Add up the last sampled values of a counter in all processes."""
    samples = (one for one in history if one["kind"] == "sample" and name in one["counters"])
    return sum({(one["node"], one["pid"]): one["counters"][name] for one in samples}.values())
