"""Formats the results as Markdown tables, and compares them with the scaling targets."""

from __future__ import annotations

from typing import TYPE_CHECKING, NamedTuple

if TYPE_CHECKING:
    from collections.abc import Iterator, Sequence

    from benchmarks.scale.results import Results

_METRICS = {
    "requests": ("Requests between nodes per request", ".2f"),
    "bytecodes": ("Bytecodes per request, summed over all nodes", ",.0f"),
    "cpu_ms": ("CPU time per request in ms, summed over all nodes, without the idle cost", ".2f"),
    "capacity": ("Projected capacity in requests/s: one second / the busiest node's CPU time per request", ",.0f"),
    "imbalance": ("Busiest node / mean: CPU time, unless stated otherwise", ".2f"),
    "quota_rate": ("Measured requests/s with an equal CPU quota per node", ",.0f"),
    "quota_ratio": ("Measured rate / projected rate for that quota", ".2f"),
    "idle": ("Idle cost per node", ".1f"),
}


class _Target(NamedTuple):
    """A bound on the ratio between two sizes or, without ``sizes``, on the highest value at any size."""

    metric: str
    rows: Sequence[str]
    bound: float
    sizes: tuple[int, int] | None = None


_EVERYDAY = ("agent-write, few", "agent-write, many", "host-panel, few", "host-panel, many")
_BULK = ("bulk-write, few", "bulk-write, many")
_TARGETS = (
    _Target("requests", ["agent-write"], 2),
    _Target("requests", ["week-panel"], 1),
    _Target("bytecodes", ["agent-write", "host-panel"], 1.4, (24, 3)),
    _Target("capacity", (*_EVERYDAY, "remote-write, many", "bulk-write, many"), 2.6, (12, 3)),
    _Target("capacity", _EVERYDAY, 4, (12, 1)),
    _Target("capacity", _EVERYDAY, 1.2, (3, 1)),
    _Target("cpu_ms", _BULK, 2.5, (3, 1)),
    _Target("cpu_ms", _BULK, 4.5, (12, 1)),
    _Target("imbalance", ["skew, few", "skew, many", "skew, stored values", "new-skew, few"], 1.5),
)
_LABELS = {"capacity": "projected capacity", "cpu_ms": "CPU time", "imbalance": "busiest node / mean"}


def _table(title: str, head: list[str], rows: list[list[str]]) -> str:
    widths = [max(3, *map(len, column)) for column in zip(head, *rows, strict=True)]
    lines = [head, ["-" * width for width in widths], *rows]
    text = "".join(f"| {' | '.join(map(str.ljust, line, widths))} |\n" for line in lines)
    return f"## {title}\n\n{text}\n" if rows else ""


def _verdicts(results: Results) -> Iterator[list[str]]:
    for metric, rows, bound, sizes in _TARGETS:
        for row in rows:
            values = results.medians(metric, row)
            if not values or not values.keys() >= set(sizes or ()):
                continue
            value = values[sizes[0]] / values[sizes[1]] if sizes else max(values.values())
            scope = f"{sizes[0]} nodes / {sizes[1]}" if sizes else "worst size"
            relation, is_met = ("at least", value >= bound) if metric == "capacity" else ("at most", value <= bound)
            label = f"{_LABELS.get(metric, metric)}, {scope}"
            yield [label, row, f"{value:.2f}", f"{relation} {bound}", "met" if is_met else "MISSED"]


def report(results: Results, sizes: Sequence[int], top: int) -> str:
    """Return the ``top`` functions of each profile, a table for each metric, the targets and the failures."""
    text = ""
    for title, profile in results.profiles.items():
        text += _table(title, ["bytecodes", "function"], [[f"{count:,.0f}", name] for name, count in profile[:top]])
    for metric, (title, style) in _METRICS.items():
        rows = []
        for row in results.samples.get(metric, ()):
            values = results.medians(metric, row)
            rows.append([row, *(format(values[size], style) if size in values else "" for size in sizes)])
        text += _table(title, ["nodes", *map(str, sizes)], rows)
    text += _table("Targets", ["metric", "workload", "result", "target", ""], list(_verdicts(results)))
    return text + "".join(f"FAILED: {failure}\n" for failure in results.failures)
