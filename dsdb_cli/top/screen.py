"""Lays out the `dsdb top` screen for a terminal of any size. This module performs no I/O."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from dataclasses import dataclass
from enum import Enum

from dsdb_cli.output.table import counted, size_text
from dsdb_cli.terminal import shown
from dsdb_cli.top.cells import Cell, Column, Line, fitted, number_text, side_by_side, table, text_width, time_text
from dsdb_cli.top.cluster import Activity, Cluster, Node, RunningQuery

RED, YELLOW, GREEN, SELECTED = "ansired", "ansiyellow", "ansigreen", "reverse"
_STATE_STYLES = {"pass": GREEN, "warn": YELLOW, "fail": RED, "up": GREEN, "unknown": YELLOW, "down": RED}
_WIDE_SCREEN_COLUMNS = 110
"""The minimum terminal width at which the optional columns are shown."""
_NODE_COLUMNS = (
    Column("NODE", least=12),
    Column("ROLES"),
    Column("STATE"),
    Column("POINTS/S", to_right=True),
    Column("WRITES/S", to_right=True, from_width=_WIDE_SCREEN_COLUMNS),
    Column("QUERIES/S", to_right=True),
    Column("CPU", to_right=True),
    Column("MEM", to_right=True),
    Column("MEMORY", to_right=True, from_width=_WIDE_SCREEN_COLUMNS),
    Column("DISK", to_right=True),
    Column("FREE", to_right=True, from_width=_WIDE_SCREEN_COLUMNS),
    Column("UP", to_right=True, from_width=_WIDE_SCREEN_COLUMNS),
)
_QUERY_COLUMNS = (
    Column("TIME", to_right=True),
    Column("ID", to_right=True),
    Column("NODE", least=12, from_width=_WIDE_SCREEN_COLUMNS),
    Column("USER", least=8),
    Column("DATABASE", least=8),
    Column("QUERY", least=10),
)
_ALMOST_FULL = 0.9
TIME_FORMAT = "%H:%M:%S"
_MAX_PROBLEM_LINES = 3


class Order(Enum):
    """The sort order of the nodes. Unreachable nodes are always listed first."""

    ADDRESS = "address"
    POINTS = "points/s"
    QUERIES = "queries/s"
    PROCESSOR = "cpu"
    MEMORY = "mem"
    DISK = "disk"

    def next(self) -> Order:
        """Return the next sort order, wrapping around after the last."""
        orders = list(Order)
        return orders[(orders.index(self) + 1) % len(orders)]


_ORDER_KEYS: dict[Order, Callable[[Activity], float]] = {
    Order.ADDRESS: lambda _: 0.0,
    Order.POINTS: lambda activity: activity.points,
    Order.QUERIES: lambda activity: activity.queries,
    Order.PROCESSOR: lambda activity: activity.processor / activity.processors,
    Order.MEMORY: lambda activity: _share(activity.memory_bytes, activity.memory_total_bytes),
    Order.DISK: lambda activity: _used(activity),
}


@dataclass(frozen=True, slots=True)
class View:
    """The time of the last update, and the user's choices: the sort order and the selected query."""

    time: str
    order: Order = Order.ADDRESS
    selected: RunningQuery | None = None


def screen_lines(cluster: Cluster, view: View, width: int | None, height: int | None) -> list[Line]:
    """Return the screen's lines, limited to ``width`` and ``height``. A limit of None means unlimited."""
    queries, measurements, writers = cluster.queries(), cluster.measurements(), cluster.writers()
    lines = [_summary(cluster, view.time), *_problems(cluster, _MAX_PROBLEM_LINES if height else None)]
    wanted = [len(cluster.nodes), len(queries), max(len(measurements), len(writers))]
    if height is not None:
        # Each table needs a blank line and a header line.
        wanted = shares(height - len(lines) - 2 * len(wanted), wanted)
    first_query = _first_shown(queries, view.selected, wanted[1])
    sections = (
        _nodes(cluster, view.order, wanted[0], width),
        _queries(queries[first_query : first_query + wanted[1]], view.selected, width),
        _rates(measurements[: wanted[2]], writers[: wanted[2]], width),
    )
    for section in sections:
        lines += [[], *section]
    return [cut(line, width) for line in lines[:height]]


def shares(space: int, wanted: Sequence[int]) -> list[int]:
    """Distribute ``space`` screen lines evenly among the tables, giving no table more lines than it needs."""
    given = [0] * len(wanted)
    while space > 0 and given != list(wanted):
        for index, most in enumerate(wanted):
            if given[index] < most and space > 0:
                given[index] += 1
                space -= 1
    return given


def cut(line: Line, width: int | None) -> Line:
    """Truncate a styled line to ``width`` terminal columns."""
    if width is None:
        return line
    left, kept = width, []
    for style, text in line:
        part = fitted(text, left)
        kept.append((style, part))
        left -= text_width(part)
        if part != text:
            break
    return kept


def plain_text(line: Line) -> str:
    """Return the text of a line without its styles."""
    return "".join(text for _, text in line).rstrip()


def _summary(cluster: Cluster, read_at: str) -> Line:
    activities = list(cluster.activities())
    nodes, hosts = len(cluster.nodes), sum(node.process == 1 for node in cluster.nodes)
    parts = (
        counted(nodes, "node") + (f" on {counted(hosts, 'host')}" if hosts < nodes else ""),
        f"{number_text(sum(one.points for one in activities))} points/s",
        f"{number_text(sum(one.writes for one in activities))} writes/s",
        f"{number_text(sum(one.queries for one in activities))} queries/s",
        f"{sum(one.running for one in activities)} running",
    )
    status = (_STATE_STYLES.get(cluster.status, ""), shown(cluster.status))
    return [("", f"{read_at}  "), status, ("", "  " + "  ".join(parts))]


def _problems(cluster: Cluster, most: int | None) -> list[Line]:
    """Return one line per problem, starting with the nodes that are down."""
    down = tuple(f"{node.tcp_addr} " for node in cluster.nodes if node.state == "down")
    problems = sorted(cluster.problems, key=lambda problem: not problem.startswith(down))
    silent = [node.tcp_addr for node in cluster.nodes if node.state == "up" and node.activity is None]
    if any(cluster.activities()):
        problems += [f"{address} runs an older version that does not report its activity" for address in silent]
    elif silent:
        problems.append("the connected node runs an older version that does not report node activity")
    more = 0 if most is None else len(problems) - most
    lines: list[Line] = [[(YELLOW, shown(problem))] for problem in problems[:most]]
    if more > 0:
        lines[-1:] = [[(YELLOW, f"and {more + 1} more; run 'dsdb status' to see them all")]]
    return lines


def _nodes(cluster: Cluster, order: Order, most: int, width: int | None) -> list[Line]:
    def key(node: Node) -> tuple[bool, float, str]:
        activity = node.activity
        return activity is not None, 0.0 if activity is None else -_ORDER_KEYS[order](activity), node.tcp_addr

    by_host: dict[int | str, list[Node]] = {}
    for node in sorted(cluster.nodes, key=key):
        by_host.setdefault(node.host, []).append(node)
    nodes = [node for processes in by_host.values() for node in sorted(processes, key=lambda one: one.process)][:most]
    return table(_NODE_COLUMNS, [_node_row(node) for node in nodes], width)


def _node_row(node: Node) -> list[Cell]:
    roles = ",".join("leader" if role == "meta" and node.is_leader else role for role in node.roles)
    state = "warn" if node.state == "up" and node.message else node.state
    if state == "down" and node.paused_s:
        state = "paused"
    row = [
        Cell(node.tcp_addr),
        Cell(roles if node.process == 1 else f"process {node.process}"),
        Cell(state, _STATE_STYLES.get(state, "")),
    ]
    activity = node.activity
    if activity is None:
        return row + [Cell("-")] * (len(_NODE_COLUMNS) - len(row))
    return [
        *row,
        Cell(number_text(activity.points)),
        Cell(number_text(activity.writes)),
        Cell(number_text(activity.queries)),
        _percent(activity.processor / activity.processors),
        _percent(_share(activity.memory_bytes, activity.memory_total_bytes)),
        Cell(size_text(activity.memory_bytes)),
        _percent(_used(activity)),
        Cell(size_text(activity.disk_free_bytes)),
        Cell(time_text(activity.uptime_s)),
    ]


def _percent(share: float) -> Cell:
    return Cell(f"{share:.0%}", RED if share >= _ALMOST_FULL else "")


def _share(part: int, whole: int) -> float:
    return part / whole if whole else 0.0


def _used(activity: Activity) -> float:
    """Return the fraction of the disk that is in use."""
    return 1 - _share(activity.disk_free_bytes, activity.disk_total_bytes) if activity.disk_total_bytes else 0.0


def _first_shown(queries: Sequence[RunningQuery], selected: RunningQuery | None, most: int) -> int:
    """Return the index of the first query to display, so that the selected query is visible."""
    index = next((index for index, one in enumerate(queries) if is_same(one, selected)), 0)
    return max(0, index - most + 1)


def is_same(one: RunningQuery, other: RunningQuery | None) -> bool:
    """Return True if both values describe the same running query, possibly in different status updates."""
    return other is not None and (one.host, one.query.qid) == (other.host, other.query.qid)


def _queries(queries: Sequence[RunningQuery], selected: RunningQuery | None, width: int | None) -> list[Line]:
    rows = [
        [
            Cell(time_text(query.duration_s)),
            Cell(str(query.qid)),
            Cell(host),
            Cell(query.user or query.address or "-"),
            Cell(query.database or "-"),
            Cell(("(killed) " if query.killed else "") + " ".join(query.text.split())),
        ]
        for host, query in queries
    ]
    titles, *lines = table(_QUERY_COLUMNS, rows, width)
    marked = [
        [(SELECTED, text) for _, text in line] if is_same(running, selected) else line
        for running, line in zip(queries, lines, strict=True)
    ]
    return [titles, *marked]


def _rates(
    measurements: Sequence[tuple[str, float]], writers: Sequence[tuple[str, float]], width: int | None
) -> list[Line]:
    """Return the tables of write rates by measurement and by writer, side by side."""
    half = None if width is None else (width - 2) // 2
    tables = [
        table(
            (Column("POINTS/S", to_right=True), Column(title, least=10)),
            [[Cell(number_text(rate)), Cell(name)] for name, rate in rates],
            half,
        )
        for title, rates in (("MEASUREMENT", measurements), ("WRITER", writers))
    ]
    left, right = tables
    widest = max(sum(text_width(text) for _, text in line) for line in left)
    return side_by_side(left, right, (half or widest) + 2)
