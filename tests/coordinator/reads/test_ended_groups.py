"""An owner reads an ended shard group as far as the coordinator expected when it chose the shards."""

from dsdbd.coordinator.reads.ended_groups import as_chosen, ended_parameter
from dsdbd.meta.state import Shard, ShardGroup
from dsdbd.meta.state.lookups import ShardPlace


def places(*ended):
    groups = [
        ShardGroup(at, 0, 5, (), original_end_ns=9) if at in ended else ShardGroup(at, 0, 9, ())
        for at in (1, 2, 12, 13)
    ]
    return [ShardPlace(None, None, group, Shard(group.id, (1,))) for group in groups]


def test_the_owner_restores_the_view_of_the_coordinator():
    for known in ((), (12,), (1, 2, 12)):
        assert as_chosen(places(1, 2, 12), f"?a=1{ended_parameter(places(*known))}&b=2") == places(*known)
    assert ended_parameter(places()) == ""
