"""A cached choice of shards equals an uncached one, while the metadata and the local shards change."""

from __future__ import annotations

import asyncio
import itertools
import random
from collections import Counter
from typing import TYPE_CHECKING

import pytest
from msgspec.structs import replace

from dsdbd.coordinator.reads.ended_groups import as_chosen
from dsdbd.coordinator.reads.shard_choice import ShardChoice, ShardChooser
from dsdbd.meta.state import Database, Partition, RetentionPolicy, Shard, ShardGroup, lookups
from dsdbd.meta.state.partitions import value_hash
from dsdbd.model.predicate import EVERY_SERIES, AnyOf, TagEquals
from dsdbd.storage import ShardKey
from tests.helpers.examples import by_profile
from tests.helpers.lone_node import lone_node, services_of, state_of
from tests.storage.storage_model import make_batch, open_store

if TYPE_CHECKING:
    from collections.abc import Sequence
    from pathlib import Path

    from dsdbd.cluster.local_node import LocalNode
    from dsdbd.meta.state.lookups import ShardPlace
    from dsdbd.storage import Store

DAY_NS, DAYS = 100, 5
PARTITIONS = (None, Partition("host"), Partition("host"), Partition("host", ("a",), 7), Partition("dc"))
OWNERS = ((1,), (1,), (1,), (1,), (1, 2), (2,))
RANGES = ((0, DAYS * DAY_NS), (DAY_NS, 3 * DAY_NS), (2 * DAY_NS + 1, 2 * DAY_NS + 2), (1, 0))
HOSTS = ((), ("a",), ("b",), ("c",), ("b", "c"))


class History:
    """Changes the metadata and the store of a node. Each stored shard has a measurement that is named after its ID."""

    def __init__(self, node: LocalNode, store: Store, rng: random.Random) -> None:
        self.node, self.store, self.rng = node, store, rng
        self.groups: dict[tuple[str, int], ShardGroup] = {}
        self.stored: set[int] = set()
        self._ids = itertools.count(1)
        self.publish()

    def publish(self) -> None:
        policies = {}
        for name in "pq":
            groups = tuple(group for (policy, _), group in sorted(self.groups.items()) if policy == name)
            policies[name] = RetentionPolicy(name, 0, DAY_NS, 1, groups)
        self.node.metadata.state = replace(state_of(), databases={"d": Database("d", self.rng.choice("pq"), policies)})

    def change_metadata(self) -> None:
        """Create, drop, move or end a random group."""
        rng, key = self.rng, (self.rng.choice("ppq"), self.rng.randrange(DAYS))
        if (group := self.groups.pop(key, None)) is None:
            shards = tuple(Shard(next(self._ids), rng.choice(OWNERS)) for _ in range(rng.choice([1, 3, 3, 4])))
            times = key[1] * DAY_NS, (key[1] + 1) * DAY_NS
            self.groups[key] = ShardGroup(next(self._ids), *times, shards, partition=rng.choice(PARTITIONS))
        elif (change := rng.choice(["drop", "move", "end"])) == "move":
            self.groups[key] = replace(group, shards=tuple(Shard(one.id, rng.choice(OWNERS)) for one in group.shards))
        elif change == "end":
            self.groups[key] = replace(group, end_ns=group.start_ns + 1, original_end_ns=group.digest_range[1])
        self.publish()

    def change_store(self) -> None:
        """Create or remove the files of a random shard, which does not change the metadata."""
        place = self.rng.choice(list(lookups.all_shards(self.node.metadata.state)))
        if place.shard.id in self.stored:
            self.store.retain(lambda key: key.shard_id != place.shard.id)
        else:
            batch = make_batch(1, [("a", place.group.start_ns, {"f": 1.0})], str(place.shard.id))
            self.store.submit(ShardKey("d", place.policy.name, place.shard.id), batch).result(20)
        self.stored ^= {place.shard.id}

    def check(self, choice: ShardChoice, places: Sequence[ShardPlace], *, is_open: bool) -> None:
        assert list(choice.places) == list(places)
        assert choice.state is self.node.metadata.state
        assert (choice.owner_in is choice.state) == all(1 in one.shard.owners for one in choice.places)
        assert (choice.sole_owner_in is choice.state) == all(one.shard.owners == (1,) for one in places)
        assert choice.replicated == [one.shard.id for one in places if one.shard.owners == (1, 2)]
        if is_open:
            names = {int(name) for reader in choice.readers.open() for name in reader.measurements()}
            assert names == self.stored & {one.shard.id for one in places}


def may_hold(place: ShardPlace, hosts: Sequence[str]) -> bool:
    partition, shards = place.group.partition, place.group.shards
    if not hosts or partition is None or partition.tag != "host" or set(hosts) & set(partition.spread):
        return True
    return any(shards[value_hash(host, partition.salt) % len(shards)] is place.shard for host in hosts)


def compare(history: History, chooser: ShardChooser, *, is_open: bool) -> ShardChoice:
    """Compare a random choice, and that of a coordinator that does not know the ended groups, with a plain search."""
    rng, state = history.rng, history.node.metadata.state
    policy, times, hosts = rng.choice(["p", "p", "q", ""]), rng.choice(RANGES), rng.choice(HOSTS)
    series = AnyOf(tuple(TagEquals("host", host) for host in hosts)) if hosts else EVERY_SERIES
    every = lookups.shards_overlapping(state.databases["d"], lookups.policy(state, "d", policy), *times)
    places = [one for one in every if may_hold(one, hosts)]
    history.check(choice := chooser.choose("d", policy, times, lambda: series), places, is_open=is_open)
    assert choice.is_pruned == (len(places) < len(every))
    assert choice.is_divisible == any(one.group.partition and len(one.group.shards) > 1 for one in every)
    for requested in (places, as_chosen(places, "")):
        history.check(chooser.of(requested), requested, is_open=is_open)
    return choice


@pytest.mark.parametrize("seed", by_profile(quick=[1], full=range(10)))
def test_cached_choices_match_a_plain_search(tmp_path: Path, seed: int) -> None:
    counts, rng = Counter[str](), random.Random(seed)

    async def run(store: Store) -> None:
        node = lone_node(tmp_path, state_of())
        history, services = History(node, store, rng), services_of(node)
        chooser, seen = services.reader.cluster.shards, set()
        for step in range(120):
            if step == 15:
                services.storage.opened = store
            before = list(lookups.all_shards(node.metadata.state))
            (history.change_store if before and rng.random() < 0.5 else history.change_metadata)()
            for place in before:  # A read that began earlier must not leave its metadata to later reads.
                chooser.of([place])
            for _ in range(12):
                choice = compare(history, chooser, is_open=step >= 15)
                counts.update(reused=bool(choice.places) and choice in seen, pruned=choice.is_pruned)
                seen.add(choice)
        await node.peers.close()

    store = open_store(tmp_path)
    try:
        asyncio.run(run(store))
    finally:
        store.close()
    assert min(counts["reused"], counts["pruned"]) > 100, counts
