"""The records of what deletes remove, compared with a dictionary of the stored values."""

from __future__ import annotations

import contextlib
import math
import random

import pytest

from dsdbd.model.predicate import TagEquals
from dsdbd.storage.blocks.tombstone import Tombstone
from dsdbd.storage.shard.delete_log import inspect_delete
from tests.helpers.examples import by_profile
from tests.storage.storage_model import KEY, open_store, put


@pytest.mark.slow
@pytest.mark.parametrize("seed", range(by_profile(quick=2, full=4)))
def test_removals_cover_the_deleted_values(tmp_path, seed):
    rng, stored, written = random.Random(seed), {}, []
    with contextlib.closing(open_store(tmp_path)) as store:
        for version in range(10, 1000, 10):
            host, at, fields = rng.choice("ab"), rng.randrange(12), rng.choice(["f", "i", "fi"])
            put(store, version, [(host, at, dict.fromkeys(fields, 1))])
            stored |= {(host, at, field): version for field in fields}
            written += [(host, at, version) for _ in fields]
            if rng.random() < 0.1:
                store.flush()
            if rng.random() < 0.1:
                hosts, low, high = rng.choice(["a", "ab"]), rng.randrange(6), rng.randrange(6, 12)
                tombstone = Tombstone("m", TagEquals("host", "a") if hosts == "a" else None, low, high, version + 1)
                removed = [stored.pop(key) for key in list(stored) if key[0] in hosts and low <= key[1] <= high]
                (exact,), (bounded,) = (
                    inspect_delete(store.shard(1), [tombstone], deadline) for deadline in (math.inf, 0)
                )
                # Overwritten values count as long as they are stored.
                covered = [one for host, at, one in written if host in hosts and low <= at <= high]
                written = [one for one in written if not (one[0] in hosts and low <= one[1] <= high)]
                assert len(removed) <= exact.values <= len(covered) and bounded.values is None
                assert {edge for edges in exact.written for edge in edges} <= set(covered)
                for removal in (exact, bounded):
                    assert all(any(first <= one <= last for first, last in removal.written) for one in removed)
                store.delete_all([(KEY, [tombstone])])


def test_delete_that_repair_delivered_first_is_not_recorded(tmp_path):
    copied, own = Tombstone("m", None, 0, 1, 5), Tombstone("m", None, 0, 9, 6)
    with contextlib.closing(open_store(tmp_path)) as store:
        put(store, 1, [("a", 1, {"f": 1.0})])
        store.delete(KEY, [copied])
        store.delete_all([(KEY, [copied, own])])
        assert [one.tombstone for one in store.delete_log.of(KEY.shard_id)] == [own]
