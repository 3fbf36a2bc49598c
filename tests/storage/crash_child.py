"""A process that writes to a Store until it is killed, printing the number of every acknowledged batch.

The arguments are the directory, the first batch number, a crash point or ``none``, and optionally ``stop``. With
``stop``, the process writes a few batches without flushing and reaches the crash point during shutdown. A crash point
is ``call:when:count``: the process sends itself SIGKILL before or after the count-th call of a file operation.
"""

from __future__ import annotations

import os
import signal
import sys
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Any, BinaryIO

import numpy.ma  # noqa: F401 - NumPy would import it lazily in every forked process

from dsdbd.storage import ShardKey
from dsdbd.system.disk import durable_files
from tests.live.preloaded import ForkedProcess, start_module
from tests.storage.storage_model import KEY, open_store, put

ROWS = 20
BATCHES = 140
"""The number of batches that a process writes if it is not killed."""
KEYS = (KEY, ShardKey("db", "autogen", 2))


@contextmanager
def crash_child(*arguments: object) -> Iterator[tuple[ForkedProcess, BinaryIO]]:
    """Run this module in a child process, yield the process and its output, and kill it on exit."""
    reading, writing = os.pipe()
    with open(reading, "rb") as printed:
        with open(writing, "wb") as output:
            process = start_module(__name__, [str(argument) for argument in arguments], output)
        try:
            yield process, printed
        finally:
            process.kill()
            process.wait()


def rows_of(number: int) -> list:
    return [(f"h{number % 5}", number * ROWS + row, {"i": number, "s": f"row {row}"}) for row in range(ROWS)]


def die_at(owner: Any, name: str, when: str, count: int) -> None:
    original: Callable[..., Any] = getattr(owner, name)
    calls = 0

    def wrapped(*arguments: Any, **options: Any) -> Any:
        nonlocal calls
        calls += 1
        if calls == count and when == "before":
            os.kill(os.getpid(), signal.SIGKILL)
        result = original(*arguments, **options)
        if calls == count and when == "after":
            os.kill(os.getpid(), signal.SIGKILL)
        return result

    setattr(owner, name, wrapped)


OWNERS: dict[str, Any] = {
    "pwrite": os,
    "fdatasync": os,
    "fsync": os,
    "rename": Path,
    "unlink": Path,
    "mkdir": Path,
    "fsync_dir": durable_files,
}


def arm(point: str) -> None:
    if point != "none":
        name, when, count = point.split(":")
        die_at(OWNERS[name], name, when, int(count))


def write_and_stop(home: Path, point: str) -> None:
    store = open_store(home, wal_segment_bytes=8_000)
    for number in range(60):
        put(store, number, rows_of(number), KEYS[number % 2])
        os.write(1, b"%d\n" % number)
    arm(point)
    store.close(flush_s=30.0)


def main() -> None:
    home, first, point = Path(sys.argv[1]), int(sys.argv[2]), sys.argv[3]
    if sys.argv[4:] == ["stop"]:
        write_and_stop(home, point)
        return
    arm(point)
    store = open_store(home, wal_segment_bytes=8_000, merge_files=2, head_max_bytes=1 << 20)
    for number in range(first, first + BATCHES):
        put(store, number, rows_of(number), KEYS[number % 2])
        os.write(1, b"%d\n" % number)
        # The second shard is flushed less often, so most WAL files contain both flushed and unflushed rows.
        if number % 7 == 6:
            store.flush(None if number % 70 == 69 else 1)
            for shard in store.shards():
                shard.merge()
    store.close()
