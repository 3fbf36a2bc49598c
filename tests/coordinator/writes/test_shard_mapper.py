"""Routing of the points of a write to shards."""

from __future__ import annotations

import random
from collections.abc import Iterator, Mapping

import pytest
from hypothesis import example, given
from hypothesis import strategies as st

from dsdbd.coordinator.writes.shard_mapper import have_first_types, split_by_shard
from dsdbd.meta.state import Partition, RetentionPolicy, Shard, ShardGroup
from dsdbd.meta.state.partitions import placement_hash
from dsdbd.meta.state.persistent_map import PersistentMap
from dsdbd.meta.state.shard_group_times import HOUR_NS
from dsdbd.model.encoding.batch_codec import decode_batch, encode_batch
from dsdbd.model.field_type import FieldType, key_for
from dsdbd.model.line_protocol.parser import parse_lines
from dsdbd.model.point_sets import batch_of, count_rows
from dsdbd.model.samples import Samples
from tests.helpers.samples import rows_of, samples_of_rows

ROWS = st.lists(
    st.tuples(
        st.sampled_from(["m,host=a", "m,host=b", "m,host=c", "n,host=a", "n,host=b", "o"]),
        st.integers(0, 3 * HOUR_NS - 1),
        st.sampled_from(["v={n}", "w={n}i", 's="{n}",v={n}', "b=t,w={n}i"]),
    ),
    min_size=1,
    max_size=30,
)


def groups(shards: int) -> list[ShardGroup]:
    """Return three one-hour shard groups with ``shards`` shards each."""
    return [
        ShardGroup(hour, hour * HOUR_NS, (hour + 1) * HOUR_NS, tuple(Shard(10 * hour + n, (1,)) for n in range(shards)))
        for hour in range(3)
    ]


@given(ROWS, st.integers(1, 3), st.booleans())
@example(  # the fields of a point are reordered
    [
        ("m,host=a", 0, "v={n}"),
        ("m,host=a", HOUR_NS, "b=t,w={n}i"),
        ("n,host=a", 0, "v={n}"),
        ("m,host=a", 0, "w={n}i"),
        ("m,host=a", 0, "b=t,w={n}i"),
    ],
    1,
    True,
)
def test_each_shard_receives_only_its_points_and_series(
    rows: list[tuple[str, int, str]], shards: int, may_join: bool
) -> None:
    """Points of several measurements with several fields are represented as samples."""
    body = "\n".join(
        f"{series} {fields.format(n=number)} {time_ns}" for number, (series, time_ns, fields) in enumerate(rows)
    )
    parsed = parse_lines(body.encode(), precision="ns", default_time_ns=0)
    found = []
    places: dict[bytes, set[int]] = {}
    for shard, parts in split_by_shard(parsed.points, groups(shards), may_join=may_join):
        for part in parts:
            assert set(part.series_index.tolist()) == set(range(len(part.series)))
            assert all(time_ns // HOUR_NS == shard.id // 10 for time_ns in part.time_ns.tolist())
            for key in part.series:
                places.setdefault(key, set()).add(shard.id % 10)
        found += rows_of(parts)

    def comparable(points: list) -> list[str]:
        return sorted(repr((key, time_ns, sorted(values.items()))) for key, time_ns, values in points)

    assert comparable(found) == comparable(rows_of(parsed.points))
    assert all(len(shard) == 1 for shard in places.values()), "a series is in one shard of every group"


def test_highly_fragmented_tables_are_converted_to_samples() -> None:
    def types(lines: list[str], *, may_join: bool = True) -> set[type]:
        points = parse_lines("\n".join(lines).encode(), precision="ns", default_time_ns=0).points
        assert type(points) is not Samples
        divided = split_by_shard(points, hours, may_join=may_join)
        assert sum(count_rows(found.points) for found in divided) == len(lines)
        return {type(found.points) for found in divided}

    hours = [ShardGroup(hour, hour * HOUR_NS, (hour + 1) * HOUR_NS, (Shard(hour, (1,)),)) for hour in range(10)]
    by_series = [f"m{number // 100} v=1 {number % 100 * HOUR_NS // 10}" for number in range(700)]
    assert types(by_series) == {Samples}
    assert types(by_series, may_join=False) == {list}
    # Rows that alternate between two shards are split into two tables.
    assert types([f"m v=1 {number % 2 * HOUR_NS}" for number in range(100)]) == {list}
    # The resulting tables are dense.
    assert types([f"m a=1,b=2 {number * HOUR_NS // 100}" for number in range(1_000)]) == {list}


@pytest.mark.slow_except(hours=[1])
@pytest.mark.parametrize("hours", [1, 4])
@pytest.mark.parametrize("may_join", [False, True])
def test_bulk_write_follows_the_partition_of_each_group(hours, may_join):
    rng = random.Random(hours)
    layouts = [(Partition("host", ("h0",)), 5), (Partition("rack"), 5), (None, 5), (Partition("rack", salt=7), 3)]
    hourly = [
        ShardGroup(
            at, at * HOUR_NS, (at + 1) * HOUR_NS, tuple(Shard(10 * at + n, (1,)) for n in range(count)), partition=by
        )
        for at, (by, count) in enumerate(layouts)
    ]
    fields = ["v={0}", 'w={0}i,s="{0}"', "b=t,v={0}"]
    lines = [
        f"m{n % 4},host=h{n % 19},rack=r{n % 7} {rng.choice(fields).format(n)} {rng.randrange(hours * HOUR_NS)}"
        for n in range(2_000)
    ]
    points = parse_lines("\n".join(lines).encode(), precision="ns", default_time_ns=0).points
    assert type(points) is not Samples
    expected = {}
    for row in rows_of(points):
        group = hourly[row[1] // HOUR_NS]
        expected.setdefault(group.shards[placement_hash(group.partition)(row[0]) % len(group.shards)], []).append(row)
    for sent in (Samples.of_tables(points), points):
        divided = split_by_shard(sent, hourly, may_join=may_join)
        assert {
            shard: rows_of(decode_batch(encode_batch(batch_of(1, own))).points) for shard, own in divided
        } == expected
    assert {type(own) for _, own in divided} == {Samples if may_join else list}


class _CountedSchema(dict[str, FieldType]):
    """A measurement schema that counts how often it is iterated."""

    passes = 0

    def __iter__(self) -> Iterator[str]:
        self.passes += 1
        return super().__iter__()


@pytest.mark.parametrize("measurements", [1, 2])
def test_body_with_distinct_field_per_line_is_checked_in_one_pass(measurements: int) -> None:
    body = "\n".join(f"m{number % measurements} f{number}=1 1" for number in range(2_000))
    points = parse_lines(body.encode(), precision="ns", default_time_ns=0).points
    schema = {
        f"m{place}": _CountedSchema({f"f{number}": FieldType.FLOAT for number in range(2_000)})
        for place in range(measurements)
    }
    assert have_first_types(
        points, RetentionPolicy("p", 0, HOUR_NS, 1, schema=PersistentMap[Mapping[str, FieldType]]().with_items(schema))
    )
    assert [fields.passes for fields in schema.values()] == [1] * measurements


@pytest.mark.parametrize("seed", range(3))
def test_type_check_of_samples_equals_type_check_of_tables(seed: int) -> None:
    """Tables are always checked in Python, and samples by the compiled extension if it is built."""
    choose, outcomes = random.Random(seed), []
    for _ in range(150):
        names = [f"{choose.choice(['m', 'größe', '日本'])}{at}" for at in range(choose.choice([1, 5, 200]))]
        schema = {name: dict.fromkeys("abc"[: choose.randint(1, 3)], FieldType.FLOAT) for name in names}
        rows = [(name.encode(), 0, {choose.choice(list(schema[name])): 1.0}) for name in choose.choices(names, k=4)]
        name, typed = rows[-1][0].decode(), key_for("a", FieldType.INTEGER, FieldType.FLOAT)
        fault = choose.randrange(10)
        if fault == 0:
            del schema[name]
        elif fault == 1:
            schema[name][typed] = FieldType.INTEGER
        elif fault == 2:
            schema[name], rows = {typed: FieldType.INTEGER}, [(name.encode(), 0, {typed: 1})]
        elif fault in (3, 4):
            rows = [row for row in rows if row[0] != name.encode()]
            rows.append((name.encode(), 0, {"a": 1} if fault == 3 else {"new": 1.0}))
        known = PersistentMap[Mapping[str, FieldType]]()
        policy = RetentionPolicy("p", 0, HOUR_NS, 1, schema=known if fault == 5 else known.with_items(schema))
        samples = samples_of_rows(rows)
        outcomes.append(have_first_types(samples, policy))
        assert outcomes[-1] == have_first_types(list(samples), policy) == (fault > 5)
    assert set(outcomes) == {True, False}
