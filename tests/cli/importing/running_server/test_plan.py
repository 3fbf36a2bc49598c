"""The requests that copy a retention policy read each measurement's time range exactly once."""

from __future__ import annotations

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from dsdb_cli.importing.running_server.plan import (
    STATEMENTS_PER_REQUEST,
    VALUES_PER_REQUEST,
    CopyProgress,
    Measurement,
    Request,
    Span,
    Stage,
    plan,
    spans_of_shards,
    stages,
)
from dsdb_cli.importing.schema import ShardGroup
from dsdbd.model.field_type import FieldType
from tests.helpers.examples import examples

ONE = {"v": frozenset({FieldType.FLOAT})}
TWO = {"v": frozenset({FieldType.FLOAT, FieldType.INTEGER})}
SHARDS = [Span(0, 100), Span(100, 200), Span(300, 400), Span(400, 500)]
MEASUREMENTS = st.lists(
    st.builds(
        Measurement,
        st.sampled_from("abcdefgh"),
        st.sampled_from([ONE, TWO]),
        st.sampled_from([0, 1, 1000, VALUES_PER_REQUEST, 9 * VALUES_PER_REQUEST]),
    ),
    unique_by=lambda measurement: measurement.name,
)


def moments(requests: list[Request]) -> list[tuple[str, int]]:
    """Return the (measurement, timestamp) pairs that the requests cover, sampled in steps of ten."""
    return [
        (read.measurement.name, moment)
        for request in requests
        for read in request.reads
        for moment in range(-(-read.span.start_ns // 10) * 10, read.span.end_ns, 10)
    ]


@pytest.mark.slow
@settings(deadline=None, max_examples=examples(200))
@given(MEASUREMENTS, st.integers(0, 4), st.integers(0, 1000))
def test_everything_is_read_once_even_after_resuming(
    measurements: list[Measurement], shard_count: int, broken_after: int
) -> None:
    shards = SHARDS[:shard_count]
    requests = list(plan(measurements, shards))
    read = moments(requests)
    assert len(read) == len(set(read))
    names = {measurement.name for measurement in measurements if measurement.values}
    assert {(name, moment) for name, moment in read if not 200 <= moment < 300} == {
        (name, moment) for name in names for shard in shards for moment in range(*shard, 10)
    }
    if requests:
        before = requests[: 1 + broken_after % len(requests)]
        assert moments([*before, *plan(measurements, shards, before[-1].done)]) == read


@pytest.mark.slow
@settings(deadline=None, max_examples=examples(100))
@given(MEASUREMENTS)
def test_requests_are_bounded_and_a_field_has_one_type_in_each_statement(measurements: list[Measurement]) -> None:
    for request in plan(measurements, SHARDS):
        assert len(request.reads) <= STATEMENTS_PER_REQUEST
        assert request.values <= 3 * VALUES_PER_REQUEST
        for read in request.reads:
            in_shards = [shard for shard in SHARDS if not shard.within(read.span).is_empty]
            assert read.measurement.has_one_type_each or len(in_shards) == 1


def test_small_measurements_are_read_together() -> None:
    measurements = [Measurement(f"m{number}", ONE, 50) for number in range(60)]
    (request,) = plan(measurements, SHARDS)
    assert [read.span for read in request.reads] == [Span(0, 500)] * 60
    assert request.done == CopyProgress(Span(0, 500), "m9", 500)


def test_overlapping_shards_are_split_at_every_boundary() -> None:
    shards = [Span(100, 200), Span(0, 100), Span(0, 100), Span(150, 300), Span(900, 1000)]
    assert spans_of_shards(shards) == [Span(0, 100), Span(100, 150), Span(150, 200), Span(200, 300), Span(900, 1000)]


def test_short_shard_groups_are_copied_before_the_long_group_around_them() -> None:
    groups = [ShardGroup(1, 20, 30), ShardGroup(2, 30, 40), ShardGroup(3, 0, 100), ShardGroup(4, 100, 200)]
    assert stages(groups, {1: 10, 2: 10, 3: 100, 4: 100}, Span(5, 150)) == [
        Stage([Span(20, 30), Span(30, 40)], 10),
        Stage([Span(100, 150)], 100),
        Stage([Span(5, 20)], 100),
        Stage([Span(40, 100)], 100),
    ]
    assert stages(groups, {}, Span(25, 50)) == [Stage([Span(25, 30), Span(30, 40), Span(40, 50)])]
