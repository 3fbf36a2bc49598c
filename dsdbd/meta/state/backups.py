"""Decides when and on which node the next scheduled backup runs, and reports backup problems.

This module performs no I/O.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, NamedTuple

if TYPE_CHECKING:
    from dsdbd.meta.state import BackupRun, MetaState

_HOUR_NS = 3_600 * 10**9
_RETRY_INTERVAL_DIVISOR = 4
"""The retry delay after a failed backup is the backup interval divided by this value, up to half an hour."""
_OVERDUE_INTERVALS = 2
"""The number of backup intervals without a successful backup after which a backup is overdue."""


class Candidate(NamedTuple):
    """A node that is configured for scheduled backups: its UUID, destination, interval and start time."""

    uuid: str
    destination: str
    interval_ns: int
    started_ns: int
    due_ns: int | None = None
    """When the next backup is due by the time of day, or None if only the interval counts."""


class LastBackup(NamedTuple):
    """A summary of the latest backup; ``age_s`` is the age of the last successful backup, or None."""

    destination: str
    node: str
    age_s: int | None
    is_running: bool


def may_start_backup(run: BackupRun | None, node: Candidate, now_ns: int, *, is_away: bool) -> bool:
    """Return True if a node may start a backup now; ``is_away`` means the last backup's node is unreachable.

    The node that made the last successful backup has priority, because its destination is known to work. After a
    failure, other nodes go first, unless the failed node has restarted, perhaps with corrected settings. A node whose
    backup was interrupted by a restart waits, so that a backup that crashes the daemon cannot cause a crash loop.
    """
    if run is None:
        return True
    pause_ns, is_own = min(node.interval_ns // _RETRY_INTERVAL_DIVISOR, _HOUR_NS // 2), run.node == node.uuid
    if not run.ended_ns:
        return (is_own or is_away) and now_ns >= run.begun_ns + pause_ns
    if is_own and run.ended_ns < node.started_ns and (run.problem or run.destination != node.destination):
        return True
    if run.problem and is_away and run.ended_ns < node.started_ns:
        return True  # this node may be the replacement of the failed node
    if run.problem:
        return now_ns >= run.ended_ns + pause_ns * (2 if is_own else 1)
    due_ns = run.good_ns + node.interval_ns if node.due_ns is None else node.due_ns
    return now_ns >= due_ns + (0 if is_own else pause_ns)


def last_backup(state: MetaState, now_ns: int) -> LastBackup | None:
    """Return a summary of the latest scheduled backup, or None if there has been none."""
    run = state.backup
    if run is None:
        return None
    age_s = max(0, now_ns - run.good_ns) // 10**9 if run.good_ns else None
    return LastBackup(run.destination, _address(state, run.node), age_s, not run.ended_ns)


def problems(state: MetaState, now_ns: int) -> list[str]:
    """Return a warning if the last backup failed or a backup is overdue."""
    run = state.backup
    if run is None:
        return []
    if run.problem:
        return [
            (
                f"the last backup, by {_address(state, run.node)}, failed: {run.problem}. It will be retried "
                "automatically"
            )
        ]
    if run.good_ns and now_ns > run.good_ns + _OVERDUE_INTERVALS * run.interval_ns:
        age = f"the last successful backup to {run.destination} is {(now_ns - run.good_ns) // _HOUR_NS} hours old"
        return [f"{age}: start {_address(state, run.node)} or another node with [backup] destination"]
    return []


def _address(state: MetaState, uuid: str) -> str:
    return next((node.tcp_addr for node in state.nodes if node.uuid == uuid), "a node that was removed")
