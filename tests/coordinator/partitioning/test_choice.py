"""The choice of a partition tag and of its spread values."""

import random
from collections import Counter

import pytest

from dsdbd.coordinator.partitioning.choice import choose_partition, with_even_salt
from dsdbd.limits import MAX_SPREAD_BYTES
from dsdbd.meta.state import Partition
from dsdbd.meta.state.partitions import placement_hash
from dsdbd.model.line_protocol.parser import parse_lines
from dsdbd.model.tag_loads import LoadCounter, TagLoads, loads_of_points


def loads(keys):
    body = "\n".join(f"{key} v=1" for key in keys).encode()
    return loads_of_points(parse_lines(body, precision="ns", default_time_ns=0).points)


def fleet(hosts):
    return [f"cpu,core={core},host=h{host}" for host in range(hosts) for core in range(10)]


@pytest.mark.parametrize(
    ("keys", "tag"),
    [
        ([f"disk,device=sd{n},host=a" for n in range(40)], "host"),
        ([f"m{n},__name__=m{n},instance=a:9100,job=node" for n in range(100)], "instance"),
        (["°C,domain=sensor,entity_id=kitchen"], "entity_id"),
        (["calls,host.name=a,service.name=shop"], "host.name"),
        (["power,meterId=7,phase=1"], "meterId"),
        (["power,grid=7,phase=1"], None),
        ([f"position,fleet=f{n % 30},truck=t{n}" for n in range(100)], "truck"),
        ([f"mqtt,host=collector,topic=t{n}" for n in range(300)], "topic"),
        ([f"m{n},__name__=m{n},le={n}" for n in range(100)], None),
        (["a,host=a", "b"], None),
        (["a"], None),
    ],
)
def test_tag_identifies_the_sender(keys, tag):
    assert choose_partition(loads(keys), 6, None) == (tag and Partition(tag))


def test_previous_tag_is_kept_unless_it_is_gone_or_a_typical_tag_appears():
    previous = Partition("rack", ("r1",))
    assert choose_partition(TagLoads(), 6, previous) is previous
    assert choose_partition(loads(f"m,rack={n % 20},slot={n}" for n in range(40)), 6, previous) == Partition("rack")
    assert choose_partition(loads(["m,host=a,rack=1"]), 6, previous) == Partition("host")
    assert choose_partition(loads(["m"]), 6, previous) is None


@pytest.mark.parametrize("suffix", ["", "_id"])
def test_guess_from_one_sender_is_corrected(suffix):
    keys = [f"m,part{suffix}={part},vehicle{suffix}={vehicle}" for vehicle in range(100) for part in range(20)]
    guess = choose_partition(loads(keys[:20]), 3, None)
    assert guess == Partition(f"part{suffix}")
    assert choose_partition(loads(keys), 3, guess) == Partition(f"vehicle{suffix}")


def test_named_tag_is_used_even_if_it_is_absent_or_has_one_value():
    assert choose_partition(loads(fleet(50)), 6, None, "site") == Partition("site")
    assert choose_partition(loads(f"{key},site=x" for key in fleet(50)), 6, None, "site") == Partition("site", ("x",))


@pytest.mark.slow_except(hosts=[240], shards=[3])
@pytest.mark.parametrize("shards", [2, 3, 6, 12, 23])
@pytest.mark.parametrize("hosts", [240, 2_000])
def test_only_the_busy_host_is_spread(shards, hosts):
    keys = fleet(hosts) + [f"cpu,core={n},host=busy" for n in range(10 * hosts)]
    assert choose_partition(loads(keys), shards, None) == Partition("host", ("busy",))
    assert choose_partition(loads(fleet(hosts)), shards, None) == Partition("host")


@pytest.mark.slow_except(seed=[2])
@pytest.mark.parametrize("seed", range(10))
def test_no_shard_is_overloaded_by_hosts_of_random_sizes(seed):
    rng, counter = random.Random(seed), LoadCounter()
    shards, hosts = rng.choice([3, 6, 7, 12]), rng.choice([1, 3, 10, 50])
    sizes = [1e4 * rng.paretovariate(1) for _ in range(hosts)]
    series = {f"m{n},host=h{host}".encode(): size for host, size in enumerate(sizes) for n in range(500)}
    counter.add_series(series, series.values(), [1] * len(series))
    place, by_shard = placement_hash(choose_partition(counter.result(), shards, None)), Counter()
    for key, size in series.items():
        by_shard[place(key) % shards] += size
    assert max(by_shard.values()) <= 1.5 * by_shard.total() / shards


def test_busy_host_in_a_small_fleet_does_not_change_the_tag():
    keys = [f"cpu,cpu={n},host=h{host}" for host in [*range(20), *[7] * 20] for n in range(21)]
    assert choose_partition(loads(keys), 5, None) == Partition("host", ("h7",))


def test_spread_values_fit_into_the_metadata():
    keys = [f"m{n},host={host}{'x' * (MAX_SPREAD_BYTES // 2)}" for host in "ab" for n in range(200)]
    assert len(choose_partition(loads(keys), 12, None).spread) == 1


@pytest.mark.slow_except(hosts=[100])
@pytest.mark.parametrize("hosts", [35, 50, 100, 300])
def test_a_salt_evens_out_a_small_fleet_and_later_groups_keep_it(hosts):
    found = loads(fleet(hosts))
    partition = with_even_salt(Partition("host"), found, 7)
    counts = Counter(placement_hash(partition)(key.encode()) % 7 for key in fleet(hosts))
    assert list(counts.values()) == pytest.approx([hosts * 10 / 7] * 7, rel=0.2)
    assert choose_partition(found, 7, partition) == with_even_salt(partition, found, 7) == partition
