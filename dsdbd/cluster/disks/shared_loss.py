"""Passes a loss that the operator has accepted for process 1 on to the other processes, which share its disks.

They count their own generations, so the number in ``-accept-lost-data`` means nothing to them. Process 1 checks its
directories before they start, and leaves a file in each one's metadata directory that is valid for one startup.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

from dsdbd.cluster.disks.identity import RECORD_FILE, Kind
from dsdbd.system.disk import durable_files
from dsdbd.system.disk.directories import PROCESSES_DIR

if TYPE_CHECKING:
    from pathlib import Path

_PREFIX = "accepted-loss-"


def pass_on(meta_dir: Path, kind: Kind) -> None:
    """Let the other processes accept the loss of their part of a directory. Raises OSError."""
    for record in meta_dir.glob(f"{PROCESSES_DIR}/*/meta/{RECORD_FILE}"):
        durable_files.write_atomic(record.with_name(_PREFIX + kind), b"")


def received(meta_dir: Path) -> list[Kind]:
    """Return the directories whose loss process 1 has accepted."""
    return [kind for kind in Kind if (meta_dir / (_PREFIX + kind)).exists()]


def forget(meta_dir: Path) -> None:
    """Keep the acceptance from applying to a later loss. Raises OSError."""
    for kind in received(meta_dir):
        (meta_dir / (_PREFIX + kind)).unlink()
        durable_files.fsync_dir(meta_dir)
