"""The health checker detects late, stale and missing reports, and attributes them to the correct fault."""

from __future__ import annotations

from typing import Any

import pytest

from tests.fault.checks import messages as said
from tests.fault.checks.health import check_health, detections


def page(t: float, node: int, kind: str, *messages: str) -> dict[str, Any]:
    return {"kind": "page", "t": t, "node": node, "page": kind, "messages": sorted(messages)}


def fault(name: str, begun: float, healed: float, nodes: list[int], touched: list[int] | None = None) -> dict[str, Any]:
    times = {"begun": begun, "struck": begun, "healed": healed}
    return {"kind": "fault", "name": name, "nodes": nodes, "touched": touched or nodes, "ready": True, **times}


QUIET = [page(0, node, kind) for node in (1, 2, 3) for kind in ("health", "ready", "status")]


def detection(history: list[dict[str, Any]], name: str) -> tuple[float | None, float | None, str]:
    """Return when an endpoint reported and cleared the first fault, and why the fault was skipped, if it was."""
    one = next(one for one in detections([*QUIET, *history], [1, 2, 3]) if one.page == name)
    return one.reported_s, one.cleared_s, one.skipped


def test_every_healthy_node_has_to_report_a_fault() -> None:
    pause = fault("pause", 10, 14, [3])
    both = [page(11.5, 1, "health", said.DOWN), page(11.8, 2, "health", said.DOWN), page(14.4, 1, "health")]
    history = [pause, *both, page(15.5, 2, "health", said.HINTS)]
    assert detection(history, "health") == (1.8, 1.5, "")
    assert detection([pause, both[0]], "health") == (None, None, ""), "node 2 does not report it"
    other = [page(11.5, node, "health", said.DOWN.replace(".3:", ".2:")) for node in (1, 2)]
    assert detection([pause, *other], "health") == (None, None, ""), "the wrong node is reported"
    before = [page(9, 1, "health", said.DOWN), page(9, 2, "health", said.DOWN)]
    assert detection([pause, *before], "health")[2] == "reported before it began"
    second = [before[0], both[1], page(14, 2, "health")]
    assert detection([pause, *second], "health") == (1.8, 0.0, ""), "node 2 is a witness still"


def test_fault_without_healthy_witness_is_skipped() -> None:
    pause = fault("pause", 10, 14, [3])
    assert detection([pause, fault("kill", 12, 13, [1])], "health") == (None, None, ""), "node 2 is healthy"
    overlapping = [fault("kill", 12, 13, [1]), fault("isolate", 12, 13, [2])]
    assert detection([pause, *overlapping], "health")[2] == "no other node is healthy"
    assert detection([pause, overlapping[0]], "ready")[2] == "another fault may take the leader away"
    assert detection([pause, fault("kill", 13, 16, [3])], "health")[2] == "another fault of the same node"


def test_witnesses_are_members_at_start_of_fault() -> None:
    pause = fault("pause", 10, 14, [3])
    members = [
        {"kind": "member", "t": 9, "node": 1, "joined": False},
        {"kind": "member", "t": 9, "node": 4, "joined": True},
    ]
    reports = [page(9.5, 4, "health"), page(11, 4, "health", said.DOWN), page(14, 4, "health")]
    assert detection([pause, fault("kill", 12, 13, [2]), *members, *reports], "health") == (1.0, 0.0, "")


@pytest.mark.parametrize(("slow_until", "cleared"), [(9, 2.4), (4, 6.0)])
def test_packets_lost_after_a_slow_link_are_retransmitted_late(slow_until, cleared):
    faults = [fault("slow_link", 1, slow_until, [1]), fault("loss", 10, 11, [3])]
    reports = [page(10.5, 2, "health", said.LOSSY_LINK), page(17, 2, "health")]
    assert detection([*faults, *reports], "health") == (0.5, cleared, "")


@pytest.mark.parametrize(("slow_until", "paused", "is_judged"), [(9, 12, False), (9, 15, True), (4, 12, True)])
def test_a_fault_overlaps_an_isolation_until_its_packets_are_retransmitted(slow_until, paused, is_judged):
    faults = [fault("slow_link", 1, slow_until, [1]), fault("isolate", 10, 11, [3]), fault("pause", paused, 20, [3])]
    reasons = {one.skipped for one in detections([*QUIET, *faults], [1, 2, 3]) if one.kind == "pause"}
    assert reasons == {"" if is_judged else "another fault of the same node"}


def test_message_lasting_until_next_fault_is_not_stale() -> None:
    reports = [page(11, 1, "health", said.DOWN), page(11, 2, "health", said.DOWN)]
    history = [fault("pause", 10, 14, [3]), *reports, fault("loss", 16, 17, [1, 2], [1, 2])]
    verdict = check_health([*QUIET, *history], [1, 2, 3], 2.0, 5.0)
    assert verdict.figures["faults"]["pause health"] == {
        "judged": 1, "short": 0, "skipped": 0, "late": 0, "stale": 0, "reported": [1.0], "cleared": []
    }  # fmt: skip


@pytest.mark.parametrize(
    ("kind", "page_name", "node", "message"),
    [
        ("disk_full", "health", 3, said.DISK_FULL),
        ("disk_full", "health", 3, "silent"),
        ("disk_stall", "status", 1, said.DISK_STALLS),
        ("clock", "health", 1, said.CLOCK_AHEAD),
        ("clock", "health", 3, said.CLOCK_BEHIND),
        ("pause", "ready", 3, "silent"),
        ("pause", "status", 1, "down: 10.77.0.3:8088"),
        ("isolate", "health", 3, said.CUT_OFF),
        ("isolate", "status", 3, said.UNREACHED),
        ("delay", "health", 1, said.SLOW_LINK),
        ("loss", "health", 1, said.LOSSY_LINK),
        ("kill", "status", 1, said.OPENING),
        ("pause", "health", 1, said.COPY_BLOCKED),
    ],
)
def test_message_is_matched_to_fault(kind: str, page_name: str, node: int, message: str) -> None:
    one_is_enough = kind in ("clock", "delay", "loss")
    witnesses = [node] if one_is_enough or node == 3 else [1, 2]
    reports = [page(11, witness, page_name, message) for witness in witnesses]
    if kind == "isolate":
        reports += [page(11, witness, page_name, said.DOWN, "down: 10.77.0.3:8088") for witness in (1, 2)]
    assert detection([fault(kind, 10, 14, [3]), *reports], page_name)[0] == 1.0
    hints = [page(11, witness, page_name, said.HINTS) for witness in (1, 2)]
    assert detection([fault(kind, 10, 14, [3]), *hints], page_name)[0] is None


def test_messages_explained_by_other_fault_are_ignored_after_heal() -> None:
    pause = fault("pause", 10, 14, [3])
    reports = [page(11, node, "status", said.UNANSWERED) for node in (1, 2)] + [page(15, 2, "status")]
    cut = fault("isolate", 16, 20, [2])
    unreached = said.UNREACHED.replace(".1:", ".2:")
    later = [page(15, 1, "status"), page(17, 1, "status", unreached), page(24, 1, "status")]
    assert detection([pause, cut, *reports, *later], "status")[1] == 1.0, "it reports the fault of node 2"
    assert detection([pause, *reports, *later], "status")[1] == 10.0, "without that fault it is about node 3"
    for message in (said.STRANDED, said.LEADERLESS):
        later[1] = page(17, 1, "status", message)
        assert detection([pause, cut, *reports, *later], "status")[1] == 1.0
        assert detection([pause, *reports, *later], "status")[1] == 10.0
    clock = fault("clock", 16, 20, [2])
    assert detection([pause, clock, *reports, *later], "status")[1] == 10.0, "a wrong clock takes no leader away"
    later[1] = page(17, 1, "status", said.UNANSWERED)
    assert detection([pause, cut, *reports, *later], "status")[1] == 10.0, "this is about node 3 alone"
    ended = fault("isolate", 12, 13, [2])
    later[1] = page(19, 1, "status", unreached)
    assert detection([pause, ended, *reports, *later], "status")[1] == 10.0, "the other fault ended long before"


@pytest.mark.parametrize(
    ("kind", "message"), [("disk_full", said.OPENING), ("pause", said.COPY_BLOCKED.replace(".3:", ".9:"))]
)
def test_unrelated_message_is_not_matched_to_fault(kind: str, message: str) -> None:
    reports = [page(11, node, "status", message) for node in (1, 2)]
    assert detection([fault(kind, 10, 14, [3]), *reports], "status")[0] is None


def test_late_missing_and_stale_reports_are_found() -> None:
    def problems(*pages: dict[str, Any]) -> list[str]:
        return check_health([*QUIET, fault("disk_full", 10, 14, [3]), *pages], [1, 2, 3], 2.0, 5.0).problems

    status = said.DISK_STALLS
    elsewhere = [page(11, 1, "status", status), page(11, 2, "status", status), page(11, 3, "ready", "not ready: full")]
    gone = [page(15, 1, "status"), page(15, 2, "status"), page(15, 3, "ready")]
    reported = page(11, 3, "health", said.DISK_FULL)
    assert problems(*elsewhere, reported, *gone, page(15, 3, "health")) == []
    late = page(13, 3, "health", said.DISK_FULL)
    assert "reported after 3 s" in problems(*elsewhere, late, *gone, page(15, 3, "health"))[0]
    assert "never reported" in problems(*elsewhere, *gone)[0]
    assert "cleared after 7 s" in problems(*elsewhere, reported, *gone, page(21, 3, "health"))[0]
    assert "still there: " in problems(*elsewhere, reported, *gone)[0]


def test_a_short_fault_may_be_reported_late_and_has_to_be_cleared_in_time() -> None:
    loss = fault("loss", 10, 11, [3])

    def problems(cleared_s: float) -> list[str]:
        health = [page(13, 1, "health", said.LOSSY_LINK), page(cleared_s, 1, "health")]
        status = [page(11, 1, "status", said.LOSSY_LINK), page(12, 1, "status")]
        return check_health([*QUIET, loss, *health, *status], [1, 2, 3], 2.0, 5.0).problems

    assert problems(15.0) == []
    assert problems(17.0) == ["loss at 10.000 for 1 s on /health: cleared after 6 s"]


def test_message_at_start_of_next_fault_belongs_to_next_fault() -> None:
    faults = [fault("disk_full", 10, 12, [3]), fault("pause", 30, 34, [3])]
    pages = [page(10.5, 3, "health", said.DISK_FULL), page(12.5, 3, "health"), page(30, 3, "health", "silent")]
    assert detection([*faults, *pages], "health") == (0.5, 0.5, "")


def test_restart_is_timed_from_the_opening_of_the_ports() -> None:
    reports = [one for node in (1, 2) for one in (page(11, node, "health", said.DOWN), page(21, node, "health"))]
    assert detection([fault("kill", 10, 12, [3]) | {"launch_s": 3}, *reports], "health") == (1.0, 6.0, "")


def test_the_removal_of_a_node_is_not_attributed_to_a_healed_fault() -> None:
    reports = [page(t, node, "health", *messages) for node in (1, 2) for t, messages in ((11, [said.DOWN]), (15, []))]
    history = [fault("pause", 10, 14, [3]), *reports, page(29, 1, "health", said.DOWN), page(30, 1, "health")]
    for exit_s, cleared_s in ((5, 16), (31, 1), (40, 16)):
        left = {"kind": "member", "t": exit_s, "node": 4, "joined": False}
        assert detection([*history, left], "health") == (1, cleared_s, "")
