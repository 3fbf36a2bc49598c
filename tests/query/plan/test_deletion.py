"""Delete planning: the selected measurements, tags and time ranges, and the rejected conditions."""

from __future__ import annotations

import pytest
from hypothesis import given
from hypothesis import strategies as st

from dsdbd.errors import RequestError
from dsdbd.model.field_type import FieldType
from dsdbd.model.predicate import EVERY_SERIES, TagEquals, TagMatches, matches
from dsdbd.model.series import Series
from dsdbd.query import MAX_NS, MIN_NS, Deletion, MeasurementSchema, plan_deletions, select_measurements
from tests.query.query_engine import parse_one

SCHEMAS = {
    "cpu": MeasurementSchema({"v": FieldType.FLOAT}, frozenset({"host", "zone"})),
    "mem": MeasurementSchema({"host": FieldType.STRING}, frozenset()),
    "net": MeasurementSchema({"w": FieldType.FLOAT}, frozenset({"w"})),
}
NOW_NS = 1_000
FIELDS_REFUSED = "fields not supported in WHERE clause during deletion"


def plan(text: str, former_fields: tuple[str, ...] = ()) -> list:
    statement = parse_one(text)
    fields = [name for one in select_measurements(statement.sources, SCHEMAS) for name in SCHEMAS[one].fields]
    return plan_deletions(statement, SCHEMAS, {*fields, *former_fields}, NOW_NS)


@pytest.mark.parametrize(
    ("text", "expected"),
    [
        ("DELETE FROM cpu", [Deletion("cpu", None, MIN_NS, MAX_NS)]),
        ("DELETE FROM nosuch WHERE v = 1", []),
        ("DELETE FROM cpu WHERE time > 5 AND time < 3", []),
        ("DELETE FROM cpu WHERE time >= 5 AND time < now()", [Deletion("cpu", None, 5, 999)]),
        ("DELETE FROM cpu WHERE host = 'a' AND true", [Deletion("cpu", TagEquals("host", "a"), MIN_NS, MAX_NS)]),
        ("DELETE FROM cpu WHERE 'a' != host OR false", [Deletion("cpu", TagEquals("host", "a", True), MIN_NS, MAX_NS)]),
        ("DELETE FROM cpu WHERE host = 'a' OR true", [Deletion("cpu", None, MIN_NS, MAX_NS)]),
        ("DELETE WHERE _name =~ /^c/", [Deletion("cpu", None, MIN_NS, MAX_NS)]),
        ("DELETE FROM mem WHERE host::tag = 'a'", [Deletion("mem", TagEquals("host", "a"), MIN_NS, MAX_NS)]),
        ("DROP SERIES FROM /net|x/ WHERE a !~ /b/", [Deletion("net", TagMatches("a", "b", True), MIN_NS, MAX_NS)]),
    ],
)
def test_deletion_plans(text: str, expected: list[Deletion]) -> None:
    assert plan(text) == expected


@pytest.mark.parametrize(
    ("text", "error"),
    [
        ("DROP SERIES FROM cpu WHERE v = 'a'", FIELDS_REFUSED),
        ("DROP SERIES WHERE host = 'a'", FIELDS_REFUSED),
        ("DROP SERIES FROM cpu WHERE host = 3", FIELDS_REFUSED),
        ("DROP SERIES FROM cpu WHERE host != 3", FIELDS_REFUSED),
        ("DROP SERIES FROM cpu WHERE host::field = 'a'", FIELDS_REFUSED),
        ("DELETE FROM net WHERE w != 'a'", 'both a tag and a field of measurement "net"; use w::tag or w::field'),
        ("DELETE FROM net WHERE w =~ /a/", "both a tag and a field"),
        ("DELETE FROM cpu WHERE _name != 'a' AND v > 1", "_name cannot be combined"),
        ("DELETE FROM cpu WHERE v > 1 AND host > 'a'", "invalid tag comparison operator"),
        ("DELETE FROM cpu WHERE mean(v) > 1", "invalid function call in condition"),
        ("DELETE FROM cpu WHERE host > 'a'", "invalid tag comparison operator"),
        ("DELETE FROM cpu WHERE host = region", "invalid tag comparison operator"),
        ("DELETE FROM cpu WHERE _tagKey != 'x'", "_tagKey is not supported"),
        ("DROP SERIES FROM cpu WHERE time > 5", "DROP SERIES doesn't support time in WHERE clause"),
    ],
)
def test_ambiguous_and_unsupported_conditions_are_rejected(text: str, error: str) -> None:
    with pytest.raises(RequestError, match=error.replace("(", r"\(")):
        plan(text)


@pytest.mark.parametrize(
    "condition",
    ["status != 'ok'", "status !~ /ok/", "status = ''", "status =~ /.*/", "(status > 1) = false", "status != host"],
)
def test_a_field_of_another_measurement_is_not_an_absent_tag(condition: str) -> None:
    assert plan(f"DELETE FROM cpu WHERE {condition}", ("status",)) == []
    only_a = [Deletion("cpu", TagEquals("host", "a"), MIN_NS, MAX_NS)]
    assert plan(f"DELETE FROM cpu WHERE {condition} OR host = 'a'", ("status",)) == only_a


@pytest.mark.parametrize("verb", ["DELETE", "DROP SERIES"])
def test_a_tag_that_was_a_field_matches_only_series_that_have_it(verb: str) -> None:
    (found,) = plan(f"{verb} FROM cpu WHERE zone != 'a'", ("zone",))
    tags = [(("zone", "a"),), (("zone", "b"),), ()]
    assert [matches(found.predicate, Series("cpu", one)) for one in tags] == [False, True, False]
    (found,) = plan(f"{verb} FROM cpu WHERE zone::tag != 'a'", ("zone",))
    assert [matches(found.predicate, Series("cpu", one)) for one in tags] == [False, True, True]


@pytest.mark.parametrize("condition", ["w = 10", "w::field = 'a'", "w = true"])
def test_ambiguous_name_resolves_to_field_if_tag_is_impossible(condition: str) -> None:
    (found,) = plan(f"DELETE FROM net WHERE {condition}")
    assert found.condition.fields == ("w",)


atoms = st.sampled_from(
    ["host = 'a'", "host != 'a'", "zone =~ /a|b/", "zone !~ /a/", "host = ''", "_name = 'cpu'", "true", "false"]
)
conditions = st.recursive(
    atoms, lambda inner: st.tuples(inner, st.sampled_from(["AND", "OR"]), inner).map(lambda p: f"({' '.join(p)})")
)


@given(conditions, st.sampled_from(["", "a", "b"]), st.sampled_from(["", "a", "c"]))
def test_series_is_deleted_if_the_condition_matches(condition: str, host: str, zone: str) -> None:
    series = Series("cpu", tuple((key, text) for key, text in (("host", host), ("zone", zone)) if text))
    plain = (
        condition.replace("host = 'a'", str(host == "a"))
        .replace("host != 'a'", str(host != "a"))
        .replace("host = ''", str(host == ""))
        .replace("zone =~ /a|b/", str(zone == "a"))
        .replace("zone !~ /a/", str(zone != "a"))
        .replace("_name = 'cpu'", "True")
        .replace("true", "True")
        .replace("false", "False")
    )
    wanted = holds(plain)
    found = plan(f"DELETE FROM cpu WHERE {condition}")
    assert wanted == any(matches(one.predicate or EVERY_SERIES, series) for one in found)


def holds(text: str) -> bool:
    """Evaluate True and False joined by AND and OR, each pair in parentheses."""
    while "(" in text:
        for op, function in (("AND", all), ("OR", any)):
            for left in (True, False):
                for right in (True, False):
                    text = text.replace(f"({left} {op} {right})", str(function((left, right))))
    return text == "True"
