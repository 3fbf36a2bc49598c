"""A replica accepts exactly the remote rows that are newer than its own rows and tombstones."""

import random

import numpy as np
import pytest
from msgspec.structs import replace

from dsdbd.model.columns import Batch
from dsdbd.model.predicate import TagEquals
from dsdbd.storage.blocks.tombstone import Tombstone
from tests.storage.storage_model import KEY, make_points, open_store, put
from tests.storage.test_lost_field_types import open_recovered


def versioned(rows, versions):
    return replace(make_points(rows), versions=np.array(versions, np.int64))


@pytest.mark.slow_except(seed=[0])
@pytest.mark.parametrize("seed", range(8))
def test_missing_rows_match_a_dictionary(tmp_path, seed):
    rng, store, local = random.Random(seed), open_store(tmp_path), {}

    def rows(hosts, share):
        fields = ({"f": 1.0}, {"i": 1}, {"f": 1.0, "i": 1})
        return [(host, at, rng.choice(fields)) for host in hosts for at in range(-3, 6) if rng.random() < share]

    for version in (2, 4):
        put(store, version, written := rows("abc", 0.4))
        local |= {(host, at, key): version for host, at, fields in written for key in fields}
    if seed % 2:
        store.flush()
    deleted = {host: rng.randrange(-3, 4) for host in "abxy"}
    store.delete(KEY, [Tombstone("m", TagEquals("host", host), at, at + 2, 3) for host, at in deleted.items()])

    def is_missing(version, host, at, fields):
        is_deleted = version < 3 and host in deleted and 0 <= at - deleted[host] <= 2
        return not is_deleted and any(version > local.get((host, at, key), 0) for key in fields)

    for share in (1, 1, 0.5, 0.2, 0.1):
        remote = rows("abcxyz", share) or rows("a", 1)
        versions = [rng.randrange(1, 6) for _ in remote]
        found = store.make_replica(KEY, -10, 10).missing(versioned(remote, versions))
        pairs = [] if found is None else zip(found.time_ns.tolist(), found.versions.tolist(), strict=True)
        expected = [(row[1], one) for row, one in zip(remote, versions, strict=True) if is_missing(one, *row)]
        assert sorted(pairs) == sorted(expected)
    store.close()


def test_exactly_one_of_two_values_with_the_same_version_wins(tmp_path):
    store = open_store(tmp_path)
    put(store, 5, [("a", 1, {"f": 1.0}), ("a", 2, {"f": 2.0})])
    swapped = versioned([("a", 1, {"f": 2.0}), ("a", 2, {"f": 1.0})], [5, 5])
    assert len(store.make_replica(KEY, 0, 10).missing(swapped)) == 1
    store.close()


def test_a_value_is_compared_only_with_local_values_of_its_type(tmp_path):
    """After ``dsdbd recover``, replicas may store different types under the same name."""
    store = open_recovered(tmp_path)
    put(store, 9, [("a", 1, {"f": 1.0}), ("a", 2, {"f": 1.0})])
    remote = versioned([("a", 1, {"i": 1}), ("a", 2, {"i": 1})], [5, 5])
    remote = replace(remote, fields={"f": remote.fields["i"]})
    replica = store.make_replica(KEY, 0, 10)
    assert len(replica.missing(remote)) == 2
    store.submit(KEY, Batch(5, (remote.select(np.array([0])),))).result()
    assert replica.missing(remote).time_ns.tolist() == [2]
    store.close()
