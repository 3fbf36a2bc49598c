"""After a process is killed at any point, all acknowledged writes are present and no partial batch is."""

from __future__ import annotations

import random
from pathlib import Path

import pytest

from tests.helpers.examples import by_profile
from tests.storage.crash_child import BATCHES, ROWS, crash_child, rows_of
from tests.storage.storage_model import open_store, scan, series_of

pytestmark = pytest.mark.slow


def check(home: Path, acknowledged: set[int], tried: int) -> None:
    """Check that acknowledged batches are complete and correct, and unacknowledged batches complete or absent."""
    store = open_store(home)
    try:
        assert store.problems() == []
        found: dict[int, int] = {}
        for series, time_ns, values in [*scan(store.shard(1)), *scan(store.shard(2))]:
            number, row = divmod(time_ns, ROWS)
            assert values == {"i": number, "s": f"row {row}"} and series == series_of(rows_of(number)[0][0])
            found[number] = found.get(number, 0) + 1
        assert set(found.values()) <= {ROWS}
        assert acknowledged <= set(found), sorted(acknowledged - set(found))
        assert set(found) <= set(range(tried))
    finally:
        store.close()


def test_acknowledged_writes_survive_repeated_random_kills(tmp_path: Path) -> None:
    chance = random.Random(5)
    acknowledged: set[int] = set()
    lives = by_profile(quick=4, full=8)
    for life in range(lives):
        with crash_child(tmp_path, life * BATCHES) as (process, printed):
            for _ in range(chance.randrange(3, 60)):
                line = printed.readline()
                assert line, "the process ended before it was killed"
                acknowledged.add(int(line))
            process.kill()
            acknowledged |= {int(line) for line in printed.read().split()}
        check(tmp_path, acknowledged, (life + 1) * BATCHES)
    assert len(acknowledged) >= 3 * lives
