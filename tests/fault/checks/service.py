"""Checks that writes succeed while a majority is healthy, counters never decrease, and no daemon leaks or exits."""

from __future__ import annotations

from collections.abc import Iterable
from itertools import combinations
from typing import Any

from tests.fault.checks.verdict import Verdict
from tests.fault.workload.history import OK


def majority_times(
    history: Iterable[dict[str, Any]], nodes: Iterable[int], begin_s: float, end_s: float, replicas: int = 3
) -> list[tuple[float, float]]:
    """Return the periods in which a majority of nodes was up and connected. ``nodes`` lists the initial members."""
    members = set(nodes)
    down: set[int] = set()
    cut: set[tuple[int, int]] = set()
    spans: list[tuple[float, float]] = []
    since_s: float | None = begin_s
    for record in history:
        if record["kind"] == "state":
            (down.discard if record["healthy"] else down.add)(record["node"])
        elif record["kind"] == "link":
            (cut.discard if record["healthy"] else cut.add)((record["source"], record["to"]))
        elif record["kind"] == "member":
            (members.add if record["joined"] else members.discard)(record["node"])
        else:
            continue
        has_majority = _has_majority(members, down, cut, replicas)
        if has_majority and since_s is None:
            since_s = record["t"]
        elif not has_majority and since_s is not None:
            spans.append((since_s, record["t"]))
            since_s = None
    if since_s is not None:
        spans.append((since_s, end_s))
    return spans


def _has_majority(members: set[int], down: set[int], cut: set[tuple[int, int]], replicas: int) -> bool:
    """Return True if a majority of the nodes, and of the owners of every possible shard, is up and connected."""
    up = sorted(members - down)
    needed = max(len(members) // 2 + 1, len(members) - (replicas - 1) // 2)
    return any(
        all((a, b) not in cut and (b, a) not in cut for a, b in combinations(group, 2))
        for group in combinations(up, needed)
    )


def check_available(history: list[dict[str, Any]], nodes: Iterable[int], limit_s: float, replicas: int = 3) -> Verdict:
    """Check that quorum writes never stall for more than ``limit_s`` while a majority is healthy."""
    verdict = Verdict("unavailable")
    acked = sorted(
        record["t"]
        for record in history
        if record["kind"] in ("probe", "write", "shared") and record["outcome"] == OK and record["level"] == "quorum"
    )
    worst_s, when_s = 0.0, 0.0
    if acked:
        for begin_s, end_s in majority_times(history, nodes, acked[0], acked[-1], replicas):
            last_s = begin_s
            for now_s in [*(t for t in acked if begin_s < t < end_s), end_s]:
                if now_s - last_s > worst_s:
                    worst_s, when_s = now_s - last_s, last_s
                last_s = now_s
    else:
        verdict.problems.append("no write at quorum was ever acknowledged")
    if worst_s > limit_s:
        verdict.problems.append(
            f"no write at quorum for {worst_s:.1f} s from {when_s:.3f} on, though a majority was healthy"
        )
    verdict.figures = {"worst_s": round(worst_s, 2), "from": round(when_s, 3)}
    return verdict


def check_launches(history: Iterable[dict[str, Any]], limit_s: float) -> Verdict:
    """Check that every restarted daemon opens its ports within ``limit_s``."""
    restarts = [one for one in history if one["kind"] == "fault" and one.get("launch_s")]
    verdict = Verdict("slow launch")
    verdict.problems += [
        f"{one['name']} at {one['struck']:.3f}: the daemon opened its ports after {one['launch_s']:g} s"
        for one in restarts
        if one["launch_s"] > limit_s
    ]
    verdict.figures = {key: [one[key] for one in restarts] for key in ("launch_s", "ready_s")}
    return verdict


def check_counters(history: Iterable[dict[str, Any]]) -> Verdict:
    """Check that no counter decreases during the lifetime of a process."""
    verdict = Verdict("counters went down")
    last: dict[tuple[int, int, str], float] = {}
    compared = 0
    for record in history:
        if record["kind"] != "sample":
            continue
        for name, value in record["counters"].items():
            compared += 1
            key = (record["node"], record["pid"], name)
            if value < last.get(key, value):
                verdict.problems.append(f"node {record['node']}: {name} went from {last[key]:g} to {value:g}")
            last[key] = value
    verdict.figures = {"compared": compared}
    return verdict


def check_bounded(history: Iterable[dict[str, Any]], memory_bytes: int, files: int) -> Verdict:
    """Check that no process exceeds its memory or open file limit, or is killed by the OOM killer."""
    verdict = Verdict("not bounded")
    most_memory = most_files = 0
    for record in history:
        if record["kind"] == "sample":
            most_memory, most_files = max(most_memory, record["memory"]), max(most_files, record["files"])
        elif record["kind"] == "oom":
            verdict.problems.append(f"OOM kills on node {record['node']} at its memory limit: {record['kills']}")
    if most_memory > memory_bytes:
        verdict.problems.append(f"a node used {most_memory >> 20} MiB of memory; the limit is {memory_bytes >> 20}")
    if most_files > files:
        verdict.problems.append(f"a node had {most_files} files open; the limit is {files}")
    verdict.figures = {"memory_mib": most_memory >> 20, "files": most_files}
    return verdict


def check_last(history: Iterable[dict[str, Any]], nodes: Iterable[int], operations: int) -> Verdict:
    """Check that every kind of operation succeeds on every node after the last heal."""
    verdict = Verdict("last operations failed")
    done: dict[int, int] = {}
    for record in history:
        if record["kind"] != "last":
            continue
        if record["outcome"] == OK:
            done[record["node"]] = done.get(record["node"], 0) + 1
        else:
            verdict.problems.append(f"node {record['node']}: {record['op']}: {record['why']}")
    verdict.problems += [
        f"node {number} did {done.get(number, 0)} of its {operations} last operations"
        for number in nodes
        if done.get(number, 0) < operations
    ]
    verdict.figures = {"operations": sum(done.values())}
    return verdict


def check_alive(history: Iterable[dict[str, Any]], allowed: frozenset[int] = frozenset()) -> Verdict:
    """Check that daemons exited only with ``allowed`` codes and became ready after each fault."""
    verdict = Verdict("ended or not ready")
    exits = 0
    for record in history:
        if record["kind"] == "exit":
            exits += 1
            if record["code"] not in allowed:
                verdict.problems.append(f"node {record['node']} ended with {record['code']}: {record['log'][-400:]}")
        elif record["kind"] == "fault" and not record["ready"]:
            verdict.problems.append(f"nodes {record['nodes']} were not ready after {record['name']}")
        elif record["kind"] == "stuck":
            verdict.problems.append(f"a membership change failed: {record['why']}")
        elif record["kind"] == "read" and record.get("invented") is not None:
            verdict.problems.append(f"a read on node {record['node']} gave {record['invented']}, which no client wrote")
    verdict.figures = {"exits": exits}
    return verdict
