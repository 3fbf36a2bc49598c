"""An outer condition on a partition tag reaches a subquery only if that cannot change the result."""

import pytest

from dsdbd.coordinator.reads.pruning.subqueries import narrowed
from dsdbd.meta.state import Database, MetaState, Partition, RetentionPolicy, ShardGroup
from tests.query.query_engine import parse_one

INNER = "SELECT max(v) FROM d.p.m {} GROUP BY time(1h), host"


def state_of(tag="host", downsampled_ns=0):
    groups = ShardGroup(1, 0, 9, (), downsampled_ns=downsampled_ns), ShardGroup(2, 9, 99, (), partition=Partition(tag))
    return MetaState(databases={"d": Database("d", "p", {"p": RetentionPolicy("p", 0, 9, 1, groups)})})


def inner_condition(inner, outer="host = 'a'", state=None):
    select = narrowed(parse_one(f"SELECT max FROM ({inner}), d.p.m WHERE {outer}"), state or state_of())
    return select.sources[0].statement.condition


def condition(text):
    return text and parse_one(f"SELECT v FROM m WHERE {text}").condition


@pytest.mark.parametrize(
    ("outer", "expected"),
    [
        ("host = 'a'", "host::tag = 'a'"),
        ("max > 1 AND (host =~ /^(a|b)$/)", "host::tag =~ /^(a|b)$/"),
        ("(host = 'a' AND max > 1) OR host = 'b'", "host::tag = 'a' OR host::tag = 'b'"),
        ("host = 'a' OR max > 1", None),
        ("max > 1 OR host = 'a'", None),
        ("host != 'a'", None),
        ("host = 'a' SLIMIT 1", None),
        ("host = 'a' SOFFSET 1", None),
    ],
)
def test_only_lists_of_values_are_copied(outer, expected):
    assert inner_condition(INNER.format(""), outer) == condition(expected)


def test_the_condition_of_the_subquery_is_kept():
    found = inner_condition(INNER.format("WHERE v > 1 OR v < 0"))
    assert found == condition("(v > 1 OR v < 0) AND host::tag = 'a'")


@pytest.mark.parametrize(
    ("inner", "is_narrowed"),
    [
        ("max(v) FROM d.p.m GROUP BY *", True),
        ("max(v) FROM d.p.m GROUP BY time(1h), host::tag fill(none)", True),
        ("max(v) FROM d.p.m GROUP BY time(1h), host fill(0)", False),
        ("max(v) FROM d.p.m GROUP BY dc", False),
        *((f"v FROM d.p.m GROUP BY host {one} 1", False) for one in ("LIMIT", "OFFSET", "SLIMIT", "SOFFSET")),
        ("v AS host FROM d.p.m GROUP BY host", False),
        ("top(v, host, 1) FROM d.p.m GROUP BY host", False),
        ("* FROM d.p.m GROUP BY host", False),
    ],
)
def test_the_series_of_the_subquery_must_be_independent_and_have_the_tag(inner, is_narrowed):
    assert (inner_condition(f"SELECT {inner}") is not None) == is_narrowed


def test_a_repeated_column_can_take_the_name_of_the_tag():
    state = state_of("v_1")
    assert inner_condition("SELECT w FROM d.p.m GROUP BY v_1", "v_1 = 'a'", state) is not None
    assert inner_condition("SELECT v, v FROM d.p.m GROUP BY v_1", "v_1 = 'a'", state) is None


def test_nothing_is_narrowed_in_a_downsampled_retention_policy():
    assert inner_condition(INNER.format(""), state=state_of(downsampled_ns=60)) is None
