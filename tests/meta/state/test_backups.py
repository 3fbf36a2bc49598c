"""Scheduling of automatic backups, and how their status is reported."""

from __future__ import annotations

from dsdbd.meta.state import BackupRun, DataNode, MetaState
from dsdbd.meta.state.backups import Candidate, last_backup, may_start_backup, problems

HOUR_NS = 3_600 * 10**9
DAY_NS = 24 * HOUR_NS
GOOD = BackupRun("a", "/backup", DAY_NS, DAY_NS, DAY_NS + HOUR_NS, good_ns=DAY_NS)
RUNNING = BackupRun("a", "/backup", DAY_NS, 2 * DAY_NS, good_ns=DAY_NS)
FAILED = BackupRun("a", "/backup", DAY_NS, 2 * DAY_NS, 2 * DAY_NS + 1, "no space", DAY_NS)


def begins_after(run: BackupRun, uuid: str, *, is_away: bool = False) -> float | None:
    """Return the hours from the last backup's start until a node may start the next, or None if over a week."""
    node = Candidate(uuid, "/backup", DAY_NS, 0)
    hours = (half / 2 for half in range(2 * 7 * 24))
    return next(
        (at for at in hours if may_start_backup(run, node, run.begun_ns + int(at * HOUR_NS) + 1, is_away=is_away)), None
    )


def test_node_of_last_successful_backup_has_priority() -> None:
    assert may_start_backup(None, Candidate("b", "/backup", DAY_NS, 0), 0, is_away=False)
    assert begins_after(GOOD, "a") == 24
    assert begins_after(GOOD, "b") == 24.5


def test_failed_node_yields_to_other_nodes() -> None:
    assert begins_after(FAILED, "b") == 0.5
    assert begins_after(FAILED, "a") == 1


def test_restart_retries_failed_or_reconfigured_backup_immediately() -> None:
    again = Candidate("a", "/backup", DAY_NS, FAILED.ended_ns + 1)
    assert may_start_backup(FAILED, again, FAILED.ended_ns + 2, is_away=False)
    assert not may_start_backup(FAILED, again._replace(uuid="b"), FAILED.ended_ns + 2, is_away=False)
    assert not may_start_backup(GOOD, again, GOOD.ended_ns + 2, is_away=False)
    assert may_start_backup(GOOD, again._replace(destination="/other"), GOOD.ended_ns + 2, is_away=False)


def test_running_backup_is_replaced_only_if_its_node_restarts_or_is_down() -> None:
    assert begins_after(RUNNING, "b") is None
    assert begins_after(RUNNING, "b", is_away=True) == 0.5
    assert begins_after(RUNNING, "a") == 0.5


def state_with(run: BackupRun | None) -> MetaState:
    return MetaState(data_nodes=(DataNode(1, "a", "db1:8086", "db1:8088"),), backup=run)


def test_failed_and_overdue_backups_are_reported() -> None:
    assert problems(state_with(None), 0) == []
    assert last_backup(state_with(None), 0) is None
    assert problems(state_with(GOOD), 2 * DAY_NS) == []
    assert last_backup(state_with(GOOD), 2 * DAY_NS) == ("/backup", "db1:8088", 86400, False)
    assert last_backup(state_with(RUNNING), 2 * DAY_NS) == ("/backup", "db1:8088", 86400, True)
    assert problems(state_with(FAILED), 2 * DAY_NS) == [
        "the last backup, by db1:8088, failed: no space. It will be retried automatically"
    ]
    assert problems(state_with(GOOD), 4 * DAY_NS) == [
        (
            "the last successful backup to /backup is 72 hours old: "
            "start db1:8088 or another node with [backup] destination"
        )
    ]


def test_replacement_retries_a_failed_backup_immediately() -> None:
    failed = BackupRun("lost", "/backup", 10**15, 10, 20, "no directory", 0, 0)
    replacement = Candidate("new", "/backup", 10**15, started_ns=30)
    assert may_start_backup(failed, replacement, 40, is_away=True)
    assert not may_start_backup(failed, replacement, 40, is_away=False)
    assert not may_start_backup(failed, replacement._replace(started_ns=5), 40, is_away=True)
