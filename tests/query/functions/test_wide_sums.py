"""Means and slopes of integers whose sums and differences do not fit into 64 bits."""

import json
from fractions import Fraction

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from tests.helpers.examples import examples
from tests.query.query_engine import MemoryShard, Row, json_answer

LEAST, GREATEST = -(2**63), 2**63 - 1


def shard(numbers, first=0):
    return MemoryShard([Row("m", (), at, (("v", number),)) for at, number in enumerate(numbers, first)])


def values(text, *nodes):
    (result,) = json.loads(json_answer(text, [[node] for node in nodes], 0))["results"]
    return [float(row[1]) for row in result["series"][0]["values"]]


numbers = st.integers(LEAST, GREATEST) | st.sampled_from([LEAST, -1, 0, 1, GREATEST, 1_598_300_000_000_000_000])


@pytest.mark.slow
@settings(max_examples=examples(200))
@given(st.lists(numbers, min_size=1, max_size=12), st.integers(0, 12), st.integers(0, 12))
def test_mean_is_exact_for_any_point_distribution(found, first, second):
    first, second = sorted((min(first, len(found)), min(second, len(found))))
    nodes = [shard(found[:first]), shard(found[first:second], first), shard(found[second:], second)]
    (mean,) = values("select mean(v) from m", *nodes)
    assert mean == float(Fraction(sum(found), len(found)))
    assert float(min(found)) <= mean <= float(max(found))


@pytest.mark.parametrize(
    ("call", "answer"),
    [
        ("mean(v)", [0.0]),
        ("median(v)", [0.0]),
        ("derivative(v, 1ns)", [2.0**63, -(2.0**64)]),
        ("moving_average(v, 2)", [2.0**62, 0.0]),
        ("moving_average(v, 3)", [0.0]),
    ],
)
def test_extremes(call, answer):
    assert values(f"select {call} from m", shard([0, GREATEST, LEAST])) == pytest.approx(answer, abs=1)


def test_mean_of_a_subquery():
    nodes = [shard([GREATEST, GREATEST - 1]), shard([GREATEST], 2)]
    text = "select mean(top) from (select max(v) as top from m where time >= 0 and time < 3 group by time(1ns))"
    assert values(text, *nodes) == [2.0**63]
