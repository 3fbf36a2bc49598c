"""Errors that a client receives if some owners did not apply a delete."""

from __future__ import annotations

import pytest

from dsdbd.cluster.rpc.channel import PeerUnreachable
from dsdbd.coordinator.writes.deletes import DeletionRound, add_tombstones, raise_failures
from dsdbd.errors import DiskFull, NotOwner, OutcomeUnknown, RequestError, Unavailable
from dsdbd.meta.state import RetentionPolicy, Shard, ShardGroup
from dsdbd.model.predicate import TagEquals
from dsdbd.query import Deletion

AWAY = PeerUnreachable("cannot reach b", sent=False)
SHARDS = {10: (1, 2), 11: (2, 3)}


def test_one_owner_per_shard_suffices_if_hints_are_stored() -> None:
    raise_failures(SHARDS, {}, ())
    raise_failures(SHARDS, {2: AWAY}, ())
    raise_failures(SHARDS, {1: AWAY, 3: DiskFull("full"), 7: AWAY}, ())
    with pytest.raises(
        OutcomeUnknown,
        match=r"^the points were not deleted on every owner, and hints could not .*: data node 2: cannot",
    ):
        raise_failures(SHARDS, {2: AWAY}, {2})


def test_delete_requires_majority_if_owners_are_up() -> None:
    many = DeletionRound({}, owners={10: (1, 2, 3), 11: (1, 2, 4), 12: (2,)})
    assert many.below_majority(()) == {}
    many.failures = {2: AWAY}
    assert many.below_majority(()) == {}, "two of three are a majority, and nobody has deleted in shard 12"
    many.failures = {2: AWAY, 3: AWAY}
    assert many.below_majority(()) == {2: [10], 3: [10]}
    assert many.below_majority({2}) == {3: [10]}
    assert many.below_majority({2, 3}) == {}, "who is down gets it when it is back"
    many.failures = {2: RequestError("no"), 3: NotOwner("moved")}
    assert many.below_majority(()) == {}, "told again they would say the same"
    assert DeletionRound({}, owners={10: (1, 2)}, failures={2: AWAY}).below_majority(()) == {2: [10]}
    with pytest.raises(
        OutcomeUnknown, match=r"^the points were deleted, but fewer than a majority of the owners of shard 10 confirmed"
    ):
        raise_failures({10: (1, 2, 3)}, {2: AWAY, 3: AWAY}, (), below_majority={2: [10], 3: [10]})


def test_delete_fails_if_no_owner_of_shard_confirms() -> None:
    with pytest.raises(
        OutcomeUnknown, match=r"^the points were deleted in 1 of 2 shards, .*: data node 2: cannot reach b; data node"
    ):
        raise_failures(SHARDS, {2: AWAY, 3: AWAY}, ())


def test_nothing_deleted_is_reported_only_if_certain() -> None:
    with pytest.raises(Unavailable, match=r"^nothing was deleted: data node 1: full; data node 2: cannot reach b$"):
        raise_failures({10: (1, 2)}, {1: DiskFull("full"), 2: AWAY}, ())
    with pytest.raises(OutcomeUnknown, match=r"^the points were deleted in 0 of 1 shards"):
        raise_failures({10: (1,)}, {1: PeerUnreachable("no answer", sent=True)}, ())


def test_tombstones_go_to_overlapping_shards_and_have_size_limit() -> None:
    groups = tuple(ShardGroup(n, n * 10, n * 10 + 10, (Shard(n, (1,)), Shard(n + 10, (2,)))) for n in range(3))
    policy = RetentionPolicy("p", 0, 1, 10, shard_groups=groups)
    work: dict = {}
    add_tombstones(work, policy, [Deletion("m", None, 15, 20), Deletion("n", None, 19, 19)], 7)
    assert {shard: [one.measurement for one in many] for shard, many in work.items()} == {
        1: ["m", "n"],
        11: ["m", "n"],
        2: ["m"],
        12: ["m"],
    }
    assert {one.version for many in work.values() for one in many} == {7}
    with pytest.raises(RequestError, match=r"the delete condition is [0-9]+ bytes, which exceeds the limit of 16384"):
        add_tombstones({}, policy, [Deletion("m", TagEquals("k", "x" * 20_000), 0, 1)], 7)


def test_an_owner_that_fails_during_the_delete_counts_against_the_level() -> None:
    owners, failures = {10: (1, 2, 3)}, {3: AWAY}
    raise_failures(owners, failures, (), required={10: 2})
    assert DeletionRound({}, owners=owners, failures=failures, required={10: 3}).below_majority(()) == {3: [10]}
    with pytest.raises(OutcomeUnknown, match="only 2 of 3 required owners of shard 10 confirmed"):
        raise_failures(owners, failures, (), required={10: 3})
