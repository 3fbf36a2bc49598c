"""The tag values to which each kind of read is limited. None means that any shard can hold a selected series."""

import pytest

from dsdbd import query
from dsdbd.coordinator.reads.pruning import predicates
from dsdbd.model.field_type import FieldType
from dsdbd.model.predicate import required_values
from dsdbd.model.timestamps import MAX_TIME_NS, MIN_TIME_NS
from dsdbd.promql.labels import Matcher
from dsdbd.promql.reading.selection import Selection
from tests.query.query_engine import parse_one

ALWAYS = MIN_TIME_NS, MAX_TIME_NS


@pytest.mark.parametrize(
    ("condition", "hosts"),
    [
        ("host = 'a'", {"a"}),
        ("(host::tag =~ /^(a|b)$/)", {"a", "b"}),
        ("host = 'a' OR host = 'b'", {"a", "b"}),
        ("host = 'a' AND v > 1", {"a"}),
        ("v > 1 AND host = 'a'", {"a"}),
        ("dc = 'x' AND host = 'a'", {"a"}),
        ("host = 'a' AND dc = 'x'", {"a"}),
        ("host = 'a' OR v > 1", None),
        ("host != 'a'", None),
        ("host !~ /^a$/", None),
        ("host > 'a'", None),
        ("host = 1", None),
        ("host = dc", None),
        ("host::field = 'a'", None),
        ("'a' = 'a'", None),
        ("true", None),
    ],
)
def test_conditions(condition, hosts):
    found = predicates.of_condition(parse_one(f"SELECT v FROM m WHERE {condition}").condition)
    assert required_values(found, "host") == hosts


@pytest.mark.parametrize("name", ["time", "TIME", "_name"])
def test_times_and_measurement_names_are_not_tags(name):
    found = predicates.of_condition(parse_one(f"SELECT v FROM m WHERE {name} = '2024-01-01'").condition)
    assert required_values(found, name) is None


@pytest.mark.parametrize(
    ("statement", "hosts"),
    [
        ("SERIES WHERE host = 'a' AND dc != 'x'", {"a"}),
        ("TAG KEYS WHERE (host = 'a' OR host =~ /^b$/) AND time > 5", {"a", "b"}),
        ("MEASUREMENTS WHERE host = 'a' AND host = 'b'", {"a", "b"}),
        ("MEASUREMENTS WHERE host = 'a' AND dc = 'x'", None),
        ("SERIES WHERE host = 'a' AND v > 1", None),
        ("SERIES WHERE (v > 1) AND host = 'a'", None),
        ("SERIES", None),
        ("FIELD KEYS", None),
    ],
)
def test_show_statements(statement, hosts):
    assert required_values(predicates.of_show(parse_one(f"SHOW {statement}")), "host") == hosts


@pytest.mark.parametrize(
    ("statement", "times"),
    [
        ("SERIES WHERE time >= 5 AND time <= 5", (5, 5)),
        ("TAG KEYS WHERE time > now()", (101, MAX_TIME_NS)),
        ("SERIES WHERE time > 7 AND time < 5", ALWAYS),
        ("SERIES WHERE time > 'noon'", ALWAYS),
        ("FIELD KEYS", ALWAYS),
    ],
)
def test_an_empty_or_invalid_time_range_of_show_reaches_every_shard(statement, times):
    assert predicates.times_of_show(parse_one(f"SHOW {statement}"), 100) == times


@pytest.mark.parametrize(
    ("sources", "condition", "hosts"),
    [
        ("d.p.tagged, d.p.also, e.p.fielded, d.q.fielded", "host = 'a'", {"a"}),
        ("d.p.tagged, d.p.fielded", "host = 'a'", None),
        ("d.p.fielded, d.p.tagged", "host = 'a'", None),
        ("d.p.tagged", "(host = 'a' AND time < 5) OR (host = 'b' AND time > 9)", {"a", "b"}),
    ],
)
def test_a_plan_needs_the_series_of_all_its_measurements_and_time_ranges(sources, condition, hosts):
    tagged = query.MeasurementSchema({"v": FieldType.FLOAT}, frozenset({"host"}))
    fielded = query.MeasurementSchema({"v": FieldType.FLOAT, "host": FieldType.STRING}, frozenset())
    by_name = {"tagged": tagged, "also": tagged, "fielded": fielded}
    schemas = dict.fromkeys([("d", "p"), ("e", "p"), ("d", "q")], by_name)
    plans = query.plan_by_types(parse_one(f"SELECT v FROM {sources} WHERE {condition}"), schemas, 0).plans
    assert required_values(predicates.of_plan(plans[0].plan, "d", "p"), "host") == hosts


def test_promql_labels_that_may_name_fields_select_no_shards():
    def selection(host):
        return Selection((Matcher("host", "=", host), Matcher("le", "=", "1"), Matcher("quantile", "=", "1")), 0, 1)

    found = predicates.of_selections([selection("a"), selection("b")])
    assert [required_values(found, name) for name in ("host", "le", "quantile")] == [{"a", "b"}, None, None]
