"""Which points are late, which windows they affect, and which windows are safe to compute again."""

from __future__ import annotations

import asyncio
import random
import time
from pathlib import Path

import numpy as np
import pytest

from dsdbd.coordinator.continuous.definition import check_no_schema_change, definitions
from dsdbd.coordinator.continuous.late_writes import LATE_WRITES_FILE, LateWrites, ReportsRequest
from dsdbd.coordinator.continuous.lateness import LatenessDetector
from dsdbd.coordinator.continuous.recomputation import Recomputation, affected_windows
from dsdbd.coordinator.continuous.time_ranges import cover, intersect, subtract, union
from dsdbd.errors import Unavailable
from dsdbd.meta.state import ContinuousQuery, Database, MetaState, RetentionPolicy, SchemaChange, ShardGroup
from dsdbd.model.columns import Column, Points
from dsdbd.model.field_type import FieldType
from dsdbd.model.samples import Samples
from dsdbd.storage import ShardKey
from tests.helpers.lone_node import lone_node

HOUR = 3600 * 10**9
SUM = "SELECT sum(v) INTO d.long.n FROM d.raw.m"


def groups(*hours: int, **options: int) -> tuple[ShardGroup, ...]:
    return tuple(ShardGroup(hour, hour * HOUR, (hour + 1) * HOUR, (), **options) for hour in hours)


def state_of(*selects: str, raw_hours: int = 0, long_hours: int = 0, **raw: object) -> MetaState:
    queries = {
        f"q{n}": ContinuousQuery(f"q{n}", f"CREATE CONTINUOUS QUERY q{n} ON d BEGIN {select} GROUP BY time(2h) END")
        for n, select in enumerate(selects)
    }
    policies = {
        "raw": RetentionPolicy("raw", raw_hours * HOUR, HOUR, 1, **{"shard_groups": groups(*range(20)), **raw}),
        "long": RetentionPolicy("long", long_hours * HOUR, HOUR, 1),
    }
    return MetaState(databases={"d": Database("d", policies=policies, continuous_queries=queries)})


def points(name: str, field: str, *times: int) -> Points:
    column = Column(FieldType.FLOAT, np.ones(len(times)))
    return Points(name, [name.encode()], np.zeros(len(times), np.int32), np.array(times), {field: column})


def test_range_operations_match_sets() -> None:
    rng = random.Random(1)

    def members(ranges):
        return {time for low, high in ranges for time in range(low, high)}

    for _ in range(500):
        one, other = ([(low, low + rng.randrange(9)) for low in rng.sample(range(60), rng.randrange(5))] for _ in "ab")
        assert members(subtract(union(one), other)) == members(one) - members(other)
        assert members(intersect(union(one), other)) == members(one) & members(other)
        times = rng.choices(range(70), k=rng.randint(1, 4))
        assert members(cover(union(one), np.array(times), 1, 99)) == members(one) | set(times)
        bounded = cover(union(one), np.array(times), 3, 4)
        assert members(bounded) >= members(one) | set(times)
        assert len(bounded) <= 4


@pytest.mark.parametrize(
    ("selects", "correctable"),
    [
        (["sum(v) AS v INTO d.raw.n FROM d.raw.m", "sum(v) AS v INTO d.raw.o FROM d.raw.n"], [True, True]),
        (["sum(v) AS v INTO d.raw.n FROM d.raw.m", "sum(v) AS v INTO d.raw.m FROM d.raw.n"], [False, False]),
        (["sum(v) AS v INTO d.raw.m FROM d.raw.m", "sum(v) INTO d.raw.n FROM d.raw.m"], [False, True]),
        (["sum(v) AS total INTO d.raw.m FROM d.raw.m"], [True]),
        (["sum(*) INTO d.raw.:MEASUREMENT FROM d.raw./.*/"], [False]),
        (["sum(*) INTO d.long.:MEASUREMENT FROM d.raw./.*/"], [True]),
        (["sum(*) INTO d.raw.m2 FROM d.raw./m/", "sum(*) INTO d.raw.n FROM d.raw./x/"], [False, True]),
        (["sum(x) AS v INTO d.raw.m FROM (SELECT v AS x FROM d.raw.m)"], [False]),
        (["sum(v) INTO d.raw.n FROM (SELECT v FROM d.raw.m WHERE time > now() - 3h)"], [False]),
        (["sum(v) INTO d.raw.n FROM d.raw.m WHERE time > now() - 3h"], [True]),
        (["holt_winters(sum(v), 2, 0) INTO d.raw.n FROM d.raw.m"], [False]),
        (["top(v, 1) INTO d.raw.n FROM d.raw.m"], [True]),
    ],
)
def test_only_repeatable_queries_are_corrected(selects: list[str], correctable: list[bool]) -> None:
    found = definitions(state_of(*(f"SELECT {select}" for select in selects)))
    assert [one.is_correctable for one in found.values()] == correctable


@pytest.mark.parametrize("encode", [list, Samples.of_tables])
def test_late_points_match_by_measurement_field_and_horizon(encode) -> None:
    state = state_of(SUM, "SELECT sum(*) INTO d.long.o FROM d.raw./^x/")
    times = [4 * HOUR - 1, 4 * HOUR, 10 * HOUR - 1, 10 * HOUR]
    batch = encode(
        [points("m", "v", *times), points("m", "w", 5 * HOUR), *(points(name, "v", 6 * HOUR) for name in ("x", "xy"))]
    )
    detector = LatenessDetector(6 * HOUR)
    found = detector.find(state, 11 * HOUR, ("d", "raw"), batch)
    assert [one.times_ns.tolist() for one in found if one.is_missed] == [times[:1]]
    found = [one for one in found if not one.is_missed]
    assert {one.query[1]: one.times_ns.tolist() for one in found} == {"q0": times[1:3], "q1": [6 * HOUR] * 2}
    assert detector.find(state, 11 * HOUR, ("d", "long"), batch) == []


def test_transformations_affect_following_windows() -> None:
    (definition,) = definitions(state_of(SUM.replace("sum(v)", "moving_average(difference(sum(v)), 3)"))).values()
    assert affected_windows(definition, [(3 * HOUR, 4 * HOUR)]) == [(2 * HOUR, 10 * HOUR)]


def test_queries_wait_only_for_changes_to_their_sources() -> None:
    changed, unchanged = definitions(
        state_of("SELECT sum(v) INTO d.long.n FROM (SELECT v FROM d.raw./x/)", SUM)
    ).values()
    state = MetaState(databases={"d": Database("d", schema_changes=(SchemaChange("1", "", ("xy",), "node"),))})
    check_no_schema_change(state, unchanged.statement.source)
    with pytest.raises(Unavailable, match="xy"):
        check_no_schema_change(state, changed.statement.source)


def steps(state: MetaState, written: int = 1) -> list[tuple[int, int]]:
    work, found = Recomputation(definitions(state)["d", "q0"], [(-1000 * HOUR, 20 * HOUR)]), []
    while step := work.next_step(state, 20 * HOUR):
        work.complete(step, written)
        found.append((step[0] // HOUR, step[1] // HOUR))
    return found


@pytest.mark.parametrize(
    ("state", "computed"),
    [
        (state_of(SUM), [(0, 20)]),
        (state_of(SUM, raw_hours=10), [(10, 20)]),
        (state_of(SUM, raw_hours=9), [(12, 20)]),
        (state_of(SUM.replace("sum(v)", "difference(sum(v))"), raw_hours=9), [(14, 20)]),
        (state_of(SUM, long_hours=5), [(16, 20)]),
        (state_of(SUM, deleted_groups=groups(5)), [(0, 4), (6, 20)]),
        (state_of(SUM, shard_groups=groups(2, downsampled_ns=HOUR) + groups(3, 4)), [(2, 6)]),
        (state_of(SUM, shard_groups=groups(2, 3, downsampled_ns=HOUR), deleted_groups=groups(2, 3)), [(2, 4)]),
        (state_of(SUM, shard_groups=groups(3, 4), deleted_groups=groups(2, 4, downsampled_ns=HOUR)), [(4, 6)]),
    ],
)
def test_windows_with_incomplete_data_are_skipped(state: MetaState, computed: list[tuple[int, int]]) -> None:
    assert union(steps(state)) == computed


def test_step_size_depends_on_the_query_and_its_results() -> None:
    stored = ShardGroup(1, 0, 15 * HOUR, ()), ShardGroup(2, 15 * HOUR, 20 * HOUR, ())
    assert steps(state_of(SUM, shard_groups=stored)) == [(0, 2), (2, 6), (6, 14), (14, 16), (16, 20)]
    assert len(steps(state_of(SUM, shard_groups=stored), written=10**6)) == 10
    assert len(steps(state_of(SUM.replace("sum(v)", "cumulative_sum(sum(v))"), shard_groups=stored))) == 10


def test_late_writes_are_reported_until_acknowledged(tmp_path: Path) -> None:
    async def create_node():
        return lone_node(tmp_path, state_of(SUM))

    node, shard, late_ns = asyncio.run(create_node()), ShardKey("d", "raw", 1), time.time_ns() - 5 * HOUR
    node.config.meta.dir.mkdir(parents=True, exist_ok=True)
    poll = ReportsRequest(frozenset())

    def after_crash() -> list[int]:
        restarted = LateWrites(node)
        restarted.load()
        return [report.ranges[0][0] for report in restarted.reports(poll)]

    writes = LateWrites(node)
    writes.note(shard, [points("m", "v", late_ns)])
    assert after_crash() == [late_ns]
    (first,) = writes.reports(poll)
    writes.note(shard, [points("m", "v", late_ns + 1)])
    assert writes.reports(poll) == [first]
    (second,) = writes.reports(ReportsRequest(frozenset([first.id])))
    assert second.ranges == [(late_ns + 1, late_ns + 2)]
    writes.checkpoint(is_final=True)
    assert after_crash() == [late_ns + 1]
    assert writes.reports(ReportsRequest(frozenset([second.id]))) == []
    writes.checkpoint()
    assert after_crash() == []
    (node.config.meta.dir / LATE_WRITES_FILE).write_text("[[")
    assert after_crash() == []
