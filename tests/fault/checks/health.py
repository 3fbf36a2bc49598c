"""Checks that the health endpoints report every fault promptly and clear it soon after it is healed.

An endpoint reports a fault if one of its messages mentions the victim or the failed component; other problems are
ignored. Nodes affected by a concurrent fault are not used as witnesses, and a fault whose message predates it is
skipped. After the heal, a message that also mentions the victim of another current or recent fault, such as "A cannot
reach B", is ignored: it persists for as long as that fault, which is checked separately.

A daemon that has not opened its ports is still down, and must be reported. A restart is therefore timed from that
moment, which precedes the WAL replay. ``check_launches`` limits the time before it.
"""

from __future__ import annotations

import re
from collections.abc import Iterable
from dataclasses import dataclass
from typing import Any, NamedTuple

from tests.fault.checks.verdict import Verdict
from tests.fault.faults.schedule import CLOCKS, RESTARTS
from tests.fault.machine.netns import address
from tests.fault.nodes.observer import SILENT

PAGES = ("health", "ready", "status")
_STOPPED = RESTARTS | {"pause", "pause_leader"}
_CUT = frozenset({"isolate", "isolate_leader", "one_way", "bridge", "link"})
_SLOW = frozenset({"loss", "delay"})
_DISK = frozenset({"disk_full", "disk_stall"})
_UNREADY = _STOPPED | _DISK | {"isolate", "isolate_leader"}
"""Faults during which the victim must not be ready."""
JUDGED = _STOPPED | _CUT | _SLOW | _DISK | CLOCKS
_HARMLESS = CLOCKS | {"join", "drain", "reload", "secret", "concurrent_secrets"}
"""Faults that make no node unreachable."""
_ROUNDING_S = 0.001
"""The precision of history timestamps. A sample taken as the next fault starts belongs to that fault."""
_SETTLE_S = 0.5
"""How long a victim is excluded as a witness after it becomes ready again."""
_RECENT_S = 5.0
"""How long a fault may still be reported after it is healed."""
_SLOW_RETRANSMISSION_S = 3.6
"""TCP's retransmission timeout during ``slow_link``: three times the round trip of up to 1.2 s (RFC 6298)."""
_MAX_OBSERVED_S = 20.0
"""How long after the heal a page is observed."""
_LEAVING_S = 5.0
"""How long before its exit a removed node may cause an election, and finds all other nodes unreachable."""
_PATH = re.compile(r"/\S+")

# Parts of the product's messages. test_messages.py finds each in the source of dsdbd.
NO_LEADER = ("the meta nodes have no leader", "no meta node reports a leader")
COPY_BLOCKED = "cannot be copied to this node yet: "
LINK_PROBLEMS = ("packet loss: ", "high latency: ", "the node is responding too slowly")
WRITE_BACKLOG = ("of hints are queued for data node", "is missing writes for shards", "unverified since this node")
OTHER_OWNERS_DOWN = "may lack writes that only unreachable owners have"
DISK_CHECKS = ("disk", "storage")
PARTITION_CHECK = "partition"
_BLOCKED_COPY = re.compile(".*" + re.escape(COPY_BLOCKED))


class Detection(NamedTuple):
    """How one endpoint reported one fault.

    Delays are in seconds from the injection (``reported_s``) and from the heal (``cleared_s``). None means never.
    """

    kind: str
    page: str
    begun: float
    reported_s: float | None = None
    cleared_s: float | None = None
    length_s: float = 0.0
    skipped: str = ""
    """The reason why the fault was not checked."""
    remaining: str = ""
    """The message that was still present at the last observation, ``cleared_s`` after the heal."""


@dataclass(frozen=True)
class _Sample:
    t: float
    messages: tuple[str, ...]


class _PageHistory:
    """The samples of one page of one node, in order."""

    def __init__(self) -> None:
        self.samples: list[_Sample] = []

    def between(self, begin_s: float, end_s: float) -> list[_Sample]:
        """Return the samples in a period. The last earlier sample is treated as taken at the start of the period."""
        before = [one for one in self.samples if one.t <= begin_s]
        first = [_Sample(begin_s, before[-1].messages)] if before else []
        return first + [one for one in self.samples if begin_s < one.t <= end_s]


class _Target(NamedTuple):
    """A fault from the perspective of a node that must report it."""

    kind: str
    is_victim: bool
    """Whether the reporting node is the victim."""
    victims: tuple[str, ...]
    far: tuple[str, ...]
    """Addresses at the other ends of the broken links."""


def reporting_message(
    fault: dict[str, Any], node: int, page: str, messages: Iterable[str], healthy: Iterable[int]
) -> str:
    """Return the message of ``node`` that reports a fault, or "". ``healthy`` lists the unaffected nodes."""
    victims = set(fault["nodes"])
    ends = set(fault["touched"]) - victims or set(healthy) - victims
    is_victim = node in victims
    target = _Target(fault["name"], is_victim, _addresses(victims), _addresses(ends if is_victim else victims))
    return next((message for message in messages if _reports(target, page, message)), "")


def _addresses(numbers: Iterable[int]) -> tuple[str, ...]:
    return tuple(f"{address(number)}:" for number in sorted(numbers))


def _reports(target: _Target, page: str, message: str) -> bool:
    kind, is_victim, victims, far = target
    check = message.partition(": ")[0]
    # The transfer target is healthy. The rest of the message identifies the node that blocks the transfer.
    message = _BLOCKED_COPY.sub("", message)
    if page == "ready":
        return is_victim
    if message == SILENT:
        # A daemon that exited because of a disk fault does not respond.
        return is_victim and kind in _DISK
    names_victim = any(one in message for one in victims)
    is_down = page == "status" and check == "down" and names_victim
    if kind in _DISK:
        own = (is_victim and check in DISK_CHECKS) if page == "health" else names_victim and _is_disk_problem(message)
        return own or is_down
    if kind in CLOCKS:
        return "clock" in message and (is_victim or names_victim or page == "status")
    if "clock" in message or _is_disk_problem(message) or _contains(message, WRITE_BACKLOG):
        return False
    if kind in _STOPPED:
        # Lost or delayed packets belong to another fault, of a link whose far end is the victim.
        return not is_victim and (is_down or (names_victim and not _contains(message, LINK_PROBLEMS)))
    return (is_victim and check == PARTITION_CHECK) or any(one in message for one in far)


def _contains(message: str, parts: Iterable[str]) -> bool:
    return any(part in message for part in parts)


def _is_disk_problem(message: str) -> bool:
    return _contains(_PATH.sub("", message), ("disk", "space"))


def _without_other_faults(fault: dict[str, Any], others: list[dict[str, Any]], sample: _Sample) -> tuple[str, ...]:
    """Return a sample's messages. After the heal, omit messages explained by other current or recent faults."""
    if sample.t <= fault["healed"]:
        return sample.messages
    recent = [
        one for one in others if one["name"] not in _HARMLESS and one["begun"] <= sample.t < _end_s(one) + _RECENT_S
    ]
    ends = _addresses({node for one in recent for node in one["touched"]} - set(fault["touched"]))
    return tuple(
        message
        for message in sample.messages
        # These messages do not name the nodes that are down, so another fault may have caused them.
        if not _contains(message, ends) and not (recent and _contains(message, (*NO_LEADER, OTHER_OWNERS_DOWN)))
    )


def detections(history: Iterable[dict[str, Any]], nodes: Iterable[int]) -> list[Detection]:
    """Return how each endpoint reported each fault in a history. ``nodes`` lists the initial members."""
    records = list(history)
    faults = sorted((one for one in records if one["kind"] == "fault"), key=lambda one: one["begun"])
    pages: dict[tuple[int, str], _PageHistory] = {}
    for record in records:
        if record["kind"] == "page":
            key = (record["node"], record["page"])
            pages.setdefault(key, _PageHistory()).samples.append(_Sample(record["t"], tuple(record["messages"])))
    found = []
    for fault in faults:
        if fault["name"] in JUDGED:
            members = _members(records, nodes, fault["begun"])
            others = [one for one in faults if one is not fault]
            last_s = _observed_until_s(records, fault["healed"])
            found += [
                _detection(fault, others, page, pages, members, last_s)
                for page in PAGES
                if page != "ready" or fault["name"] in _UNREADY
            ]
    return found


def _members(records: list[dict[str, Any]], nodes: Iterable[int], t: float) -> list[int]:
    found = set(nodes)
    for one in records:
        if one["kind"] == "member" and one["t"] <= t:
            (found.add if one["joined"] else found.discard)(one["node"])
    return sorted(found)


def _observed_until_s(records: list[dict[str, Any]], healed_s: float) -> float:
    """Return the time after which messages are no longer attributed to a healed fault."""
    exits = [one["t"] for one in records if one["kind"] == "member" and not one["joined"] and one["t"] > healed_s]
    return float(min([healed_s + _MAX_OBSERVED_S, *(max(healed_s, t - _LEAVING_S) for t in exits)]))


def _detection(
    fault: dict[str, Any],
    others: list[dict[str, Any]],
    page: str,
    pages: dict[tuple[int, str], _PageHistory],
    nodes: list[int],
    last_s: float,
) -> Detection:
    kind, touched = fault["name"], fault["touched"]
    begun_s, healed_s = fault["struck"], fault["healed"]
    result = Detection(kind, page, begun_s, length_s=round(healed_s - begun_s, 2))
    overlapping = [one for one in others if set(one["touched"]) & set(touched)]
    end_s = min([last_s, *(one["begun"] for one in overlapping if one["begun"] > fault["begun"])])
    if any(one["begun"] <= fault["begun"] < _recovered_s(one, others) for one in overlapping) or end_s < healed_s:
        return result._replace(skipped="another fault of the same node")
    healthy = [node for node in nodes if not _is_hit(node, touched, others, fault["begun"], healed_s)]
    if page == "ready" and len(healthy) < len(nodes):
        return result._replace(skipped="another fault may take the leader away")
    witnesses = [node for node in _witnesses(fault, page, nodes) if (node, page) in pages and node in healthy]
    if not set(witnesses) - set(fault["nodes"]) and page != "ready" and kind not in _DISK:
        return result._replace(skipped="no other node is healthy")
    if not witnesses:
        return result._replace(skipped="no node is healthy")
    any_later_fault = page == "ready" or bool(set(fault["nodes"]) & set(witnesses) and kind in _CUT | _SLOW)
    reports = []
    for node in witnesses:
        later = [one for one in others if one["begun"] > healed_s and (any_later_fault or node in one["touched"])]
        until_s = min([end_s, *(one["begun"] for one in later)])
        samples = [
            (sample.t, reporting_message(fault, node, page, _without_other_faults(fault, others, sample), healthy))
            for sample in pages[node, page].between(fault["begun"], until_s - _ROUNDING_S)
        ]
        if samples and samples[0][1] and samples[0][0] <= fault["begun"]:
            continue
        reports.append(_report(samples, begun_s, _recovered_s(fault, others), until_s))
    return _combine(result, reports) if reports else result._replace(skipped="reported before it began")


def _recovered_s(fault: dict[str, Any], others: list[dict[str, Any]]) -> float:
    """Return the time from which a healed fault no longer keeps requests from reaching the daemon."""
    has_long_timeouts = fault["name"] in _CUT | {"loss"} and any(
        one["name"] == "slow_link" and one["begun"] < fault["healed"] and fault["begun"] < one["healed"] + _RECENT_S
        for one in others
    )
    return float(fault["healed"] + (_SLOW_RETRANSMISSION_S if has_long_timeouts else fault.get("launch_s", 0.0)))


class _Report(NamedTuple):
    reported_s: float
    cleared_s: float
    remaining: str


def _report(samples: list[tuple[float, str]], begun_s: float, healed_s: float, until_s: float) -> _Report | None:
    """Return when one witness reported and cleared a fault, or None if it never reported it."""
    reporting = [number for number, (_, message) in enumerate(samples) if message]
    if not reporting:
        return None
    reported_s = max(0.0, samples[reporting[0]][0] - begun_s)
    if reporting[-1] + 1 < len(samples):
        return _Report(reported_s, max(0.0, samples[reporting[-1] + 1][0] - healed_s), "")
    return _Report(reported_s, until_s - healed_s, samples[reporting[-1]][1])


def _combine(result: Detection, reports: list[_Report | None]) -> Detection:
    """Combine reports by using the slowest witness. For clock faults and slow links, the first report suffices."""
    known = [one for one in reports if one is not None]
    one_is_enough = result.kind in _SLOW | CLOCKS
    if not known or (len(known) < len(reports) and not one_is_enough):
        return result
    last = max(known, key=lambda one: one.cleared_s)
    return result._replace(
        reported_s=round((min if one_is_enough else max)(one.reported_s for one in known), 2),
        cleared_s=round(last.cleared_s, 2),
        remaining=last.remaining,
    )


def _witnesses(fault: dict[str, Any], page: str, nodes: list[int]) -> list[int]:
    """Return the nodes that must report a fault."""
    kind, victims = fault["name"], fault["nodes"]
    if page == "ready" or (kind in _DISK and page == "health"):
        return list(victims)
    if kind in _STOPPED | _DISK:
        return [node for node in nodes if node not in victims]
    return list(fault["touched"]) if kind in ("bridge", "link") and page == "health" else nodes


def _is_hit(node: int, touched: list[int], others: list[dict[str, Any]], begun_s: float, healed_s: float) -> bool:
    """Return True if another fault affects ``node`` between ``begun_s`` and ``healed_s``."""
    return node not in touched and any(
        node in one["touched"] and one["begun"] < healed_s and _end_s(one) > begun_s for one in others
    )


def _end_s(fault: dict[str, Any]) -> float:
    return float(fault["healed"] + fault.get("ready_s", 0.0) + _SETTLE_S)


def check_health(history: list[dict[str, Any]], nodes: Iterable[int], seen_s: float, cleared_s: float) -> Verdict:
    """Check that faults are reported within ``seen_s`` and cleared within ``cleared_s`` of the heal."""
    verdict = Verdict("health")
    rows: dict[str, dict[str, list[float]]] = {}
    counts: dict[str, dict[str, int]] = {}
    for one in detections(history, nodes):
        name = f"{one.kind} {one.page}"
        times = rows.setdefault(name, {"reported": [], "cleared": []})
        count = counts.setdefault(name, dict.fromkeys(("judged", "short", "skipped", "late", "stale"), 0))
        if one.skipped:
            count["skipped"] += 1
            continue
        where = f"{one.kind} at {one.begun:.3f} for {one.length_s:g} s on /{one.page}"
        is_late = one.reported_s is None or one.reported_s > seen_s
        # A fault shorter than the reporting deadline need not be reported, but any report must still clear in time.
        is_short = is_late and one.length_s < seen_s
        count["short" if is_short else "judged"] += 1
        if is_late and not is_short:
            count["late"] += 1
            reported = "never reported" if one.reported_s is None else f"reported after {one.reported_s:g} s"
            verdict.problems.append(f"{where}: {reported}")
        if one.reported_s is None or one.cleared_s is None:
            continue
        if not is_short:
            times["reported"].append(one.reported_s)
        if one.remaining and one.cleared_s <= cleared_s:
            continue
        times["cleared"].append(one.cleared_s)
        if one.cleared_s > cleared_s:
            count["stale"] += 1
            remaining = f", still there: {one.remaining[:120]!r}" if one.remaining else ""
            verdict.problems.append(f"{where}: cleared after {one.cleared_s:g} s{remaining}")
    verdict.figures = {"faults": {name: {**counts[name], **rows[name]} for name in sorted(rows)}}
    return verdict
