"""The checkers detect each deliberately broken build. ``make soak`` runs these campaigns."""

from __future__ import annotations

from pathlib import Path

import pytest

from tests.fault.marks import IN_SANDBOX
from tests.fault.report import failed_checkers, problems, render
from tests.fault.short_run import run

pytestmark = [pytest.mark.slow, *IN_SANDBOX, pytest.mark.timeout(900)]


def test_lost_writes_of_a_build_without_fsync_are_found(tmp_path: Path) -> None:
    report = run(tmp_path, "--scenario", "power", "--broken", "no-fsync")
    assert "lost" in failed_checkers(report), render(report, tmp_path, 0.0)


def test_lost_hints_are_found(tmp_path: Path) -> None:
    report = run(tmp_path, "--scenario", "away", "--broken", "handoff-in-memory,no-repair", "--settle-s", "5")
    assert {"lost", "diverged"} <= failed_checkers(report), render(report, tmp_path, 0.0)


def test_stale_reads_during_a_broken_link_are_found(tmp_path: Path) -> None:
    report = run(tmp_path, "--scenario", "link", "--broken", "no-link-reports")
    assert "silently stale" in failed_checkers(report), render(report, tmp_path, 0.0)


def test_points_that_pruned_reads_miss_are_found(tmp_path: Path) -> None:
    report = run(tmp_path, "--nodes", "4", "--kinds", "reload", "--once", "--most", "1", "--broken", "misplace")
    assert "pruned" in failed_checkers(report), render(report, tmp_path, 0.0)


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
