"""The summary of discarded values, compared with a list of all writes."""

from __future__ import annotations

import contextlib
import itertools
import random

import pytest

from dsdbd.storage import Replica
from dsdbd.storage.shard.discards import DISCARDS_FILE, Discard, merged, stored_discards
from tests.helpers.examples import by_profile
from tests.storage.storage_model import open_store, put


def covers(records, version, by):
    return any(one.first <= version <= one.last and by <= one.until for one in records)


@pytest.mark.slow
@pytest.mark.parametrize("shared_values", [0, 12, 100_000])
@pytest.mark.parametrize("seed", range(by_profile(quick=1, full=2)))
def test_each_value_is_stored_or_recorded(tmp_path, seed, shared_values):
    rng, written = random.Random(seed), {}
    for versions in (range(10, 300, 10), range(300, 600, 10)):
        with contextlib.closing(open_store(tmp_path, shared_values=shared_values)) as store:
            for version in rng.sample(versions, len(versions)):
                at, fields = rng.randrange(15), rng.choice(["f", "i", "fi"])
                put(store, version, [("a", at, dict.fromkeys(fields, 1))])
                for field in fields:
                    written.setdefault((at, field), []).append(version)
                shard = store.shard(1)
                replica = Replica(shard, 0, 100)
                rng.choice([shard.flush, replica.digests, replica.digests, lambda one=shard: one.merge(full=True)])()
                known = replica.overwrites()
                for some in written.values():
                    assert all(any(one.first <= old <= one.last for one in known) for old in sorted(some)[:-1])
            shard.flush()
            exported = replica.export("m", with_overwritten=True)
            stored = {
                (int(points.time_ns[row]), field, int(points.versions[row]))
                for points in exported
                for field, column in points.fields.items()
                for row in range(len(points))
                if column.valid is None or column.valid[row]
            }
            records = stored_discards(shard.state)
            for (at, field), some in written.items():
                for old in (one for one in some if (at, field, one) not in stored):
                    assert any(covers(records, old, new) for new in some if new > old)
            assert {one.first for one in records} <= {one for some in written.values() for one in sorted(some)[:-1]}


def test_merged_records_are_bounded_and_cover_their_inputs():
    rng = random.Random(1)
    pairs = [sorted(rng.sample(range(1 << 50), 2)) for _ in range(500)]
    records = merged([Discard(old, old, new, new, 1, (f"m{old % 9}",)) for old, new in pairs])
    assert (len(records), sum(one.count for one in records)) == (128, 500)
    assert all(itertools.starmap(lambda old, new: covers(records, old, new), pairs))


def test_appends_leave_no_file_and_a_corrupt_file_stands_for_any_overwrite(tmp_path):
    with contextlib.closing(open_store(tmp_path)) as store:
        for version in (1, 2, 2):
            put(store, version, [("a", version, {"f": 1.0})])
            store.flush()
        shard = store.shard(1)
        shard.merge(full=True)
        assert not (shard.directory / DISCARDS_FILE).exists()
        (shard.directory / DISCARDS_FILE).write_bytes(b"[[1,")
        assert covers(stored_discards(shard.state), 1, 2)
