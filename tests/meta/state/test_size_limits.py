import random

from dsdbd.meta.state import RetentionPolicy, Shard, ShardGroup, SizeLimit
from dsdbd.meta.state.size_limits import excess_of


def test_the_excess_is_the_shortest_run_of_old_groups_that_fits_the_limit():
    for seed in range(500):
        rng = random.Random(seed)
        groups = tuple(ShardGroup(at + 1, 10 * at, 10 * at + 10, (Shard(at, (1,)),)) for at in range(rng.randrange(8)))
        sizes = {at: rng.choice((0, 1, 5, 20)) for at in range(len(groups)) if rng.random() < 0.9}
        limit, now = SizeLimit(rng.randrange(1, 40), 1, rng.randrange(9)), rng.randrange(90)
        excess = excess_of(RetentionPolicy("p", 0, 10, 1, groups, size_limit=limit), sizes, now)
        deleted, kept = [group for group, _ in excess.groups], groups[len(excess.groups) :]

        def size(some, sizes=sizes):
            return sum(sizes.get(group.id - 1, 0) for group in some)

        assert deleted == list(groups[: len(deleted)])
        assert all(group.end_ns <= now for group in deleted)
        assert excess.remaining_bytes == size(kept)
        begun = [group for group in kept if group.start_ns <= now]
        assert excess.future_bytes == size(kept) - size(begun)
        if deleted:
            assert size(begun) + size(deleted[-1:]) > limit.max_bytes
            assert size(begun)
        assert size(begun) <= limit.max_bytes or not size(begun[1:])
        earlier = [group for group in deleted + begun if group.id <= limit.last_group_id]
        assert excess.restorable == {one.id for at, one in enumerate(deleted) if size(earlier[at:]) > limit.max_bytes}
