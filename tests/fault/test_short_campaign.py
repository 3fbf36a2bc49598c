"""A short campaign finds no problems in the product, and the checkers detect each broken build."""

from __future__ import annotations

from pathlib import Path

import pytest

from tests.fault.faults.schedule import ALONE, KINDS, MEMBERSHIP
from tests.fault.machine import sandbox
from tests.fault.marks import IN_SANDBOX
from tests.fault.report import acknowledged, failed_checkers, faults, load_report, problems, render

pytestmark = [*IN_SANDBOX, pytest.mark.timeout(900)]
_TIMEOUT_S = 840.0


def run(work: Path, *arguments: str) -> dict[str, object]:
    sandbox.run("tests.fault.campaign", ["--work", str(work), *arguments], work, _TIMEOUT_S)
    return load_report(work)


def test_no_fault_loses_data(tmp_path: Path) -> None:
    kinds = sorted(set(KINDS) - ALONE - MEMBERSHIP | {"power_cut_all"})
    options = ["--seed", "5", "--once", "--most", "15", "--least-points", "50000", "--points-s", "2000"]
    # Relaxed limits for a busy host.
    options += [
        "--minutes",
        "8",
        "--round-s",
        "480",
        "--settle-s",
        "120",
        "--unavailable-s",
        "60",
        "--seen-s",
        "60",
        "--cleared-s",
        "60",
    ]
    report = run(tmp_path, *options, "--clock-round", "1", "--kinds", ",".join(kinds))
    page = render(report, tmp_path, 0.0)
    assert not problems(report), page
    assert faults(report) >= 12, page
    assert acknowledged(report) >= 50_000, page


def test_lost_writes_of_a_build_without_fsync_are_found(tmp_path: Path) -> None:
    report = run(tmp_path, "--scenario", "power", "--broken", "no-fsync")
    assert "lost" in failed_checkers(report), render(report, tmp_path, 0.0)


def test_lost_hints_are_found(tmp_path: Path) -> None:
    report = run(tmp_path, "--scenario", "away", "--broken", "handoff-in-memory,no-repair", "--settle-s", "5")
    assert {"lost", "diverged"} <= failed_checkers(report), render(report, tmp_path, 0.0)


def test_wrong_versions_values_reads_metadata_counters_and_quorums_are_found(tmp_path: Path) -> None:
    broken = "no-repair,first-wins,merge-by-arrival,invent,no-delete,stale-reads,lost-metadata,counters,wait-for-all"
    report = run(tmp_path, "--scenario", "leaders", "--broken", broken, "--unavailable-s", "2", "--settle-s", "5")
    expected = {"diverged", "invented", "resurrected", "not linearizable", "counters went down", "unavailable"}
    expected |= {"superseded", "metadata lost"}
    assert expected <= failed_checkers(report), render(report, tmp_path, 0.0)


def test_exits_leaks_peers_kept_down_and_unreported_faults_are_found(tmp_path: Path) -> None:
    report = run(tmp_path, "--scenario", "pause", "--broken", "grudge,leak,blind,watchdog", "--settle-s", "2")
    page = render(report, tmp_path, 0.0)
    assert {"last operations failed", "not bounded", "health", "ended or not ready"} <= failed_checkers(report), page
    found = "\n".join(problems(report))
    assert "on /health: never reported" in found, page
    assert "of memory" in found, page
    assert "files open" in found, page
