"""The one-page report of a campaign: seed, faults, statistics, and the problems that the checkers found."""

from __future__ import annotations

import json
from collections import Counter
from pathlib import Path
from statistics import median
from typing import Any

from tests.fault.workload.history import OK, read


def load_report(work: Path) -> dict[str, Any]:
    """Load a campaign's ``report.json``. If it is missing, return a void report with the tail of the output."""
    path = work / "report.json"
    if path.exists():
        return dict(json.loads(path.read_text()))
    output = work / "output"
    return {"rounds": [], "void": output.read_text()[-4000:] if output.exists() else "it did not start"}


def acknowledged(report: dict[str, Any]) -> int:
    """Return the number of points acknowledged at quorum or all, across all rounds."""
    return sum(one["verdicts"]["lost"]["acknowledged"] for one in report["rounds"])


def faults(report: dict[str, Any]) -> int:
    """Return the number of faults across all rounds."""
    return sum(one["faults"] for one in report["rounds"])


def problems(report: dict[str, Any]) -> list[str]:
    """Return the problems that the checkers found, in round order."""
    found = [f"void: {report['void']}"] if "void" in report else []
    for one in report["rounds"]:
        for name, verdict in one["verdicts"].items():
            found += [f"round {one['round']}: {name}: {sentence}" for sentence in verdict["problems"]]
    return found


def failed_checkers(report: dict[str, Any]) -> set[str]:
    """Return the names of the checkers that found a problem."""
    return {name for one in report["rounds"] for name, verdict in one["verdicts"].items() if not verdict["ok"]}


def render(report: dict[str, Any], work: Path, took_s: float) -> str:
    """Format the report as text."""
    rounds = report["rounds"]
    kinds: Counter[str] = Counter()
    for one in rounds:
        kinds.update(one["kinds"])
    worst_s = max((one["verdicts"]["unavailable"]["worst_s"] for one in rounds), default=0.0)
    total: Counter[str] = Counter()
    for one in rounds:
        total["lost"] += one["verdicts"]["lost"]["lost"]
        total["missing"] += one["verdicts"]["lost"]["missing"]
        total["hidden"] += one["verdicts"]["hidden"]["hidden"]
        total["warned"] += one["verdicts"]["hidden"]["warned"]
        total["answers"] += one["verdicts"]["hidden"]["answers"]
        total["diverged"] += one["verdicts"]["diverged"]["different"]
        total["registers"] += one["verdicts"]["not linearizable"]["keys"]
        total["operations"] += one["verdicts"]["not linearizable"]["operations"]
    lines = [
        f"seed {report.get('seed')}, {report.get('nodes')} nodes, {len(rounds)} rounds, {took_s / 60:.1f} minutes",
        f"faults {faults(report)}: " + ", ".join(f"{kind} {number}" for kind, number in kinds.most_common()),
        *_unsupported(report),
        *_memory(report),
        f"points acknowledged at quorum or all: {acknowledged(report):,}",
        f"lost {total['lost']}, missing on a replica {total['missing']}, diverged {total['diverged']}",
        f"answers that missed acknowledged points {total['hidden']} of {total['answers']}",
        f"results that missed acknowledged points and had a warning {total['warned']}",
        _link_reads(rounds),
        f"registers {total['registers']}, operations on them {total['operations']}",
        f"longest unavailability with a healthy majority: {worst_s:.1f} s",
        _restarts(rounds),
        "replicas equal after the heal: " + ", ".join(_settled(one) for one in rounds),
        *_balancing(rounds),
        *(f"archive: {one['verdicts']['archive']}" for one in rounds if "archive" in one["verdicts"]),
        *(f"pruned reads: {one['verdicts']['pruned']}" for one in rounds if "pruned" in one["verdicts"]),
        *_health(rounds),
        *_requests(work, len(rounds)),
        *(f"PROBLEM {sentence}" for sentence in problems(report)),
        f"histories, logs and report.json: {work}",
    ]
    return "\n".join(lines)


def _restarts(rounds: list[dict[str, Any]]) -> str:
    listening, ready = (
        _spread([value for one in rounds for value in one["verdicts"]["slow launch"][key]])
        for key in ("launch_s", "ready_s")
    )
    return f"restarts, median (longest): listening after {listening}, ready after {ready}"


def _link_reads(rounds: list[dict[str, Any]]) -> str:
    verdicts = [one["verdicts"]["silently stale"] for one in rounds]
    names = ("verified", "stale", "warned", "failed", "skipped")
    counts = ", ".join(f"{name} {sum(one[name] for one in verdicts)}" for name in names)
    latest_s = max((one["latest_s"] for one in verdicts), default=0.0)
    return f"default reads during a broken link: {counts}; last silently stale read {latest_s:.1f} s after a break"


def _balancing(rounds: list[dict[str, Any]]) -> list[str]:
    def total(verdict: str, name: str) -> int:
        return sum(one["verdicts"][verdict][name] for one in rounds)

    return [
        f"shard moves completed: {sum(one['moves'] for one in rounds)}",
        f"balancing started {total('moves', 'automatic')} moves and ended {total('moves', 'groups_ended')} groups",
        "last balancing activity after the heal: "
        + ", ".join(f"{one['verdicts']['moves']['stopped_s']} s" for one in rounds),
        f"current points acknowledged {total('current', 'acknowledged'):,}, reads checked {total('current', 'reads')}",
    ]


def _unsupported(report: dict[str, Any]) -> list[str]:
    kinds = report.get("unsupported")
    return [f"faults that this machine cannot inject: {', '.join(kinds)}"] if kinds else []


def _memory(report: dict[str, Any]) -> list[str]:
    limit = report.get("memory")
    if limit is None:
        return []
    most_mib = max((one["verdicts"]["not bounded"]["memory_mib"] for one in report["rounds"]), default=0)
    how = "a cgroup" if limit["cgroup"] else "[data] max-memory, because no cgroup could be created"
    return [f"memory of each node limited to {limit['limit_mib']} MiB by {how}; largest daemon {most_mib} MiB resident"]


def _settled(one: dict[str, Any]) -> str:
    return f"{one['settled_s']} s" if one["settled"] else f"not within {one['settled_s']} s ({one['unsettled'][:300]})"


def _health(rounds: list[dict[str, Any]]) -> list[str]:
    """Format the time taken to report and clear faults, by fault kind and health endpoint."""
    total: dict[str, dict[str, Any]] = {}
    for one in rounds:
        for name, row in one["verdicts"].get("health", {}).get("faults", {}).items():
            sums = total.setdefault(name, {})
            for column, value in row.items():
                sums[column] = sums[column] + value if column in sums else value
    lines = ["health: fault and page: judged (late, stale), reported and cleared after, median (longest); not judged"]
    for name, row in sorted(total.items()):
        figures = f"{row['judged']} ({row['late']}, {row['stale']})"
        spreads = f"{_spread(row['reported'])}, {_spread(row['cleared'])}"
        lines.append(f"  {name}: {figures}, {spreads}; {row['skipped']} overlapped, {row['short']} too short")
    return lines


def _spread(values: list[float]) -> str:
    return f"{median(values):.1f} s ({max(values):.1f} s)" if values else "-"


def _requests(work: Path, rounds: int) -> list[str]:
    outcomes: Counter[tuple[str, str]] = Counter()
    for number in range(rounds):
        for record in read(work / f"history{number}.jsonl"):
            if "outcome" in record:
                outcomes[record["kind"], record["outcome"]] += 1
    kinds = sorted({kind for kind, _ in outcomes})
    return ["requests: kind, ok, refused, unknown"] + [
        f"  {kind}: {outcomes[kind, OK]}, {outcomes[kind, 'refused']}, {outcomes[kind, 'unknown']}" for kind in kinds
    ]
