"""Results that depend on the shard layout are reused after other metadata changes, and only then."""

from __future__ import annotations

from msgspec.structs import replace

from dsdbd.meta.state import Database, MetaState, RetentionPolicy, Shard, ShardGroup, lookups
from dsdbd.meta.state.changes import change_shards, with_database, with_policy
from dsdbd.meta.state.layout import cached_per_layout, same_layout
from dsdbd.model.field_type import FieldType

POLICY = RetentionPolicy("p", 0, 10, 1, (ShardGroup(id=1, start_ns=0, end_ns=10, shards=(Shard(1, (1,)),)),))
STATE = MetaState(databases={"d": Database("d", "p", {"p": POLICY})})


def altered(**changes: object) -> MetaState:
    return with_database(STATE, with_policy(STATE.databases["d"], replace(POLICY, **changes)))


def test_new_field_keeps_results_and_updates_places() -> None:
    owned = cached_per_layout(lookups.shards_owned)
    before, after = owned(STATE, 1), altered(schema=POLICY.schema.with_items({"m": {"f": FieldType.FLOAT}}))
    assert owned(after, 2) == () and owned(after, 1) is before
    assert lookups.in_same_layout(after, before[0]) == lookups.find_shard(after, 1) != before[0]


def test_changes_of_shards_and_policies_discard_results() -> None:
    owned = cached_per_layout(lookups.shards_owned)
    moved = change_shards(STATE, bool, lambda shard: replace(shard, owners=(2,)))
    for after in (moved, altered(replica_n=2), altered(shard_groups=()), altered(name="q"), MetaState()):
        assert owned(STATE, 1) and not same_layout(STATE, after)
        assert owned(after, 1) == lookups.shards_owned(after, 1)
