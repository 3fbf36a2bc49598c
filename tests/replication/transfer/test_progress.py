"""The progress of a shard transfer: its status row and the duration of its phases."""

from __future__ import annotations

from dsdbd.replication.transfer.progress import MoveProgress


def test_unset_progress_values_are_null() -> None:
    row = MoveProgress(7, "d", "rp", 8, 0).as_row()
    assert (row["shard"], row["from"], row["replaces"], row["ended_ns"], row["state"]) == (
        7,
        None,
        None,
        None,
        "waiting",
    )


def test_phase_durations_accumulate_across_attempts() -> None:
    progress = MoveProgress(7, "d", "p", 3, 0)
    for phase, now_s in (("waiting", 10.0), ("files", 11.0), ("waiting", 14.0), ("files", 14.5), ("done", 20.0)):
        progress.enter(phase, now_s)
    assert progress.phases_s == {"waiting": 1.5, "files": 8.5}
    assert "phases_s" not in progress.as_row()
