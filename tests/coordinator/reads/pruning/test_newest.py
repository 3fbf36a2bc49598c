"""A query for the latest values may stop early only if no older shard can change its result."""

import pytest

from dsdbd import query
from dsdbd.coordinator.reads.pruning import newest
from dsdbd.coordinator.reads.pruning.predicates import of_condition
from dsdbd.meta.state import ShardGroup
from tests.query.query_engine import MemoryShard, Row, parse_one


@pytest.mark.parametrize(
    ("text", "expected"),
    [
        ("last(v), host FROM m", True),
        ("2 * (last(v) + abs(last(w))) FROM m", True),
        ("abs(last(v)) FROM m", True),
        ("last(v) FROM m, n", False),
        ("v FROM m", False),
        ("last(v), first(v) FROM m", False),
        ("last(v) + abs((count(v))) FROM m", False),
        ("difference(last(v)) FROM m", False),
    ],
)
def test_only_last_qualifies(text, expected):
    assert newest.selects_latest_values(parse_one(f"SELECT {text}")) == expected


@pytest.mark.parametrize(
    ("clause", "groups"), [("", 1), ("host", 2), ("host, dc", 6), ("host, rack", 0), ("*", 0), ("time(1h), host", 0)]
)
def test_the_number_of_groups_is_known_only_if_the_condition_lists_their_values(clause, groups):
    condition = "host =~ /^(a|b)$/ AND dc =~ /^(x|y|z)$/"
    select = parse_one(f"SELECT last(v) FROM m WHERE {condition} {clause and 'GROUP BY'} {clause}")
    assert newest.max_groups(select, of_condition(select.condition)) == groups


@pytest.mark.parametrize(("now_ns", "starts"), [(9, []), (10, [10]), (75, [70]), (85, [80, 10]), (999, [690, 620, 60])])
def test_attempts_start_at_the_current_group_and_never_cover_all_groups(now_ns, starts):
    groups = [ShardGroup(at, 10 * at, 10 * at + 10, ()) for at in range(70)]
    assert list(newest.attempt_starts(groups, now_ns)) == starts


@pytest.mark.parametrize(
    ("fields", "groups", "expected"),
    [
        ("last(v)", 2, True),
        ("last(v)", 3, False),
        ("last(v), last(w)", 2, False),
        ("last(v), last(s)", 2, True),
        ("last(s), last(w)", 2, False),
        ("last(v), w", 2, True),
        ("last(v), w", 3, False),
        ("last(s), last(old)", 2, False),
    ],
)
def test_a_result_is_final_if_every_call_has_a_value_in_every_group(fields, groups, expected):
    rows = [Row("m", (("host", host),), 5, (("v", 1.0), ("s", "x"))) for host in "ab"]
    shard = MemoryShard([*rows, Row("m", (("host", "a"),), 5, (("w", 1.0),)), Row("m", (), 0, (("old", 1.0),))])
    select = parse_one(f"SELECT {fields} FROM d.p.m WHERE time > 1 GROUP BY host")
    (nested,) = query.plan_by_types(select, {("d", "p"): query.shard_schema([shard])}, 9).plans
    result = query.run_partial(nested.plan, ("d", "p"), [shard], bool)
    assert newest.has_all_values(nested.plan, result, groups) == expected
