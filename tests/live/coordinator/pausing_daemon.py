"""A daemon that pauses before a step while the file ``pause-STEP`` exists next to its configuration file."""

from __future__ import annotations

import asyncio
import contextlib
import os
import sys
from collections.abc import Callable
from pathlib import Path
from typing import Any

import dsdbd.main
import dsdbd.node
from dsdbd.coordinator.reads.cluster_reader import ClusterReader
from dsdbd.coordinator.reads.row_reader import RowReader
from dsdbd.coordinator.schema_changes.rewriter import Rewriter
from dsdbd.coordinator.schema_changes.stored_rows import StoredRows
from dsdbd.coordinator.writes.deletes import Deleter
from dsdbd.coordinator.writes.replica_writer import ReplicaWriter

_STEPS = {
    "check": (Rewriter, "check"),
    "write-copies": (StoredRows, "write"),
    "delete-originals": (Rewriter, "delete_originals"),
    "finish": (Rewriter, "finish"),
    "send-points": (ReplicaWriter, "store"),
    "send-tombstones": (Deleter, "_delete_at_owners"),
}


def _count_arrival(flag: Path) -> None:
    """Append one byte to the file, if it exists."""
    with contextlib.suppress(FileNotFoundError), os.fdopen(os.open(flag, os.O_WRONLY | os.O_APPEND), "w") as file:
        file.write(".")


def _add_pause(owner: type, method: str, flag: Path, applies: Callable[..., bool] = lambda *_: True) -> None:
    original = getattr(owner, method)

    async def pausing(*args: Any, **options: Any) -> Any:
        if not applies(*args):
            return await original(*args, **options)
        await asyncio.to_thread(_count_arrival, flag)
        while await asyncio.to_thread(flag.exists):
            await asyncio.sleep(0.01)
        return await original(*args, **options)

    setattr(owner, method, pausing)


def main() -> int:
    root = Path(sys.argv[sys.argv.index("-config") + 1]).parent
    for step, (owner, method) in _STEPS.items():
        _add_pause(owner, method, root / f"pause-{step}")
    # A reader stops when it knows the shards and the columns, and asks for rows.
    flag = root / "pause-read-rows"
    _add_pause(ClusterReader, "_gather", flag, lambda _, request, *__: request.kind not in ("schema", "show"))
    _add_pause(RowReader, "scan", flag)
    return dsdbd.main.main()
