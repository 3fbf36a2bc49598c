"""A process that writes to a Store until it is killed, printing the number of every acknowledged batch.

The arguments are the directory and the first batch number.
"""

from __future__ import annotations

import os
import sys
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import BinaryIO

import numpy.ma  # noqa: F401 - NumPy would import it lazily in every forked process

from dsdbd.storage import ShardKey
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


def main() -> None:
    home, first = Path(sys.argv[1]), int(sys.argv[2])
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
