"""Checks that default reads return every acknowledged point, warn or fail while a single link is broken."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Any

from tests.fault.checks.verdict import Verdict
from tests.fault.faults.schedule import LINKS
from tests.fault.workload.history import OK

_KEEP_NODES_UP = LINKS | {"join", "drain", "secret", "concurrent_secrets"}
_MAX_PROBLEMS = 5


def check_link_reads(history: Sequence[dict[str, Any]], allowed_s: float) -> Verdict:
    """Find reads that silently miss a point written during a fault, later than ``allowed_s`` after its start.

    A read is skipped if another fault may have stopped the third node, because each end is then fully isolated.
    """
    faults = [one for one in history if one["kind"] == "fault"]
    outages = [one for one in faults if one["name"] not in _KEEP_NODES_UP]
    reads = [one for one in history if one["kind"] == "link read"]
    counts = dict.fromkeys(("verified", "stale", "warned", "failed", "skipped"), 0)
    problems, latest_s = [], 0.0
    for fault in (one for one in faults if one["name"] in LINKS):
        for read in (one for one in reads if fault["struck"] <= one["begun"] <= fault["healed"]):
            if any(one["begun"] < read["t"] and one["healed"] > fault["struck"] for one in outages):
                counts["skipped"] += 1
                continue
            after_s = read["begun"] - fault["struck"]
            missed = sum(written_s >= fault["begun"] for written_s in read["missed"])
            if read["outcome"] != OK:
                result = "failed"
            else:
                result = "warned" if read["warned"] else "stale" if missed else "verified"
            if result == "stale":
                latest_s = max(latest_s, after_s)
            if after_s <= allowed_s:
                continue
            counts[result] += 1
            if result == "stale":
                problems.append(
                    f"{read['way']} on node {read['node']} silently missed {missed} points at {read['begun']}, "
                    f"{after_s:.1f} s after the fault {fault['name']} between nodes {fault['touched']}"
                )
    return Verdict("silently stale", problems[:_MAX_PROBLEMS], {**counts, "latest_s": round(latest_s, 2)})
