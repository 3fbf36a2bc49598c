"""The plan of a statement shape is reused only if it equals the plan that the planner would make."""

import pytest
from msgspec.structs import replace

from dsdbd.influxql.parser.statements import parse as parse_text
from dsdbd.model.field_type import FieldType
from dsdbd.model.summary_fields import state_field
from dsdbd.query import MeasurementSchema, plan_by_types
from dsdbd.query.plan.prepared import LIMIT, PreparedSelect, prepare
from tests.query.query_engine import parse_one

NOW, FLOAT = 17 * 10**17, FieldType.FLOAT
SCHEMA = MeasurementSchema({"v": FLOAT}, frozenset({"host"}))


def planned(select, schema):
    return plan_by_types(select, {("d", "p"): dict.fromkeys("mn", schema)}, NOW).plans[0].plan


def remembered(text, schema=SCHEMA):
    shape = PreparedSelect(select := parse_one(text))
    shape.remember(planned(select, schema), schema)
    return shape


@pytest.mark.parametrize(
    "template",
    [
        "SELECT * FROM d.p.{} WHERE host = '{}' AND v > 1 AND time > now() - {}h",
        "SELECT max(v) FROM d.p.{} WHERE host = '{}' AND time > now() - {}h GROUP BY time(1m, 5s), *",
        "SELECT max(v) FROM d.p.{} WHERE host = '{}' AND time > '2023-01-0{}' GROUP BY host tz('Asia/Kolkata')",
    ],
)
def test_a_bound_plan_equals_the_plain_plan(template):
    shape, other = remembered(template.format("m", "a", 1)), parse_one(template.format("n", "b", 2))
    part = shape.condition.bind(other, NOW)
    assert shape.plan(("d", "p"), "n", SCHEMA, part.condition).at(part.times, NOW) == planned(other, SCHEMA)


@pytest.mark.parametrize(
    ("text", "schema"),
    [
        ("v FROM d.p.absent", SCHEMA),
        ("sample(v, 1), sample(v, 1) FROM d.p.m", SCHEMA),
        ("max(v) FROM d.p.m WHERE time > now() - 1h GROUP BY host, time(1m, now())", SCHEMA),
        ("v FROM d.p.m", replace(SCHEMA, tags=frozenset({"v"}))),
        ("v FROM d.p.m", replace(SCHEMA, mixed_fields={"v": frozenset({FLOAT, FieldType.STRING})})),
        ("v FROM d.p.m", replace(SCHEMA, fields={"v": FLOAT, state_field("min", "v", FLOAT): FLOAT})),
    ],
)
def test_a_plan_that_depends_on_more_than_the_columns_is_not_kept(text, schema):
    assert remembered(f"SELECT {text}", schema).plan(("d", "p"), "m", schema, None) is None


def test_a_plan_is_not_used_after_the_columns_have_changed():
    schema = MeasurementSchema(fields := {"v": FLOAT}, frozenset())
    shape = remembered("SELECT * FROM d.p.m", schema)
    assert shape.plan(("d", "p"), "m", replace(schema, tags=frozenset({"host"})), None) is None
    fields["w"] = FLOAT
    assert shape.plan(("d", "p"), "m", schema, None) is None


def test_statements_share_a_shape_only_if_all_their_clauses_are_equal():
    select = parse_one("SELECT max(v) FROM d.p.m GROUP BY time(1m) fill(1)")
    assert prepare(select, lambda _: False) is None
    shape = prepare(select, bool)
    assert shape is prepare(replace(select, sources=()), bool) is not None
    for change in ({"limit": 1}, {"soffset": 1}, {"timezone": "UTC"}, {"fill_value": 1.0}, {"fill_value": 2}):
        assert prepare(replace(select, **change), bool) is not shape


def test_a_shape_depends_on_the_values_of_its_select_list_and_on_the_form_of_its_condition():
    def shape(factor, condition):
        return prepare(parse_text(f"SELECT v * {factor} FROM m WHERE {condition}")[0], bool)

    assert shape(0, "a = 'x' AND time > now() - 1h") is shape(0, "a = 'y}' AND time > now() - 2d")
    factors, conditions = ("0", "0.0", "-0.0", "0s", "false"), ("a = 'x'", "b = 'x'", "a != 'x'", "a = b")
    assert len({shape(factor, condition) for factor in factors for condition in conditions}) == 20


def test_a_shape_is_charged_once_for_its_largest_plan():
    LIMIT.clear()
    shape, charged = PreparedSelect(select := parse_one("SELECT * FROM d.p.m")), []
    wide = replace(SCHEMA, fields={f"field{at}": FLOAT for at in range(100)})
    for schema in (SCHEMA, wide, SCHEMA, wide):
        shape.remember(planned(select, schema), schema)
        charged.append(LIMIT.size_bytes)
    assert 0 < charged[0] < 10_000 < charged[1] == charged[2] == charged[3]
    LIMIT.clear()
    PreparedSelect(select).remember(planned(select, wide), wide)
    assert LIMIT.size_bytes == charged[1]


def test_a_shape_with_an_unsupported_condition_cannot_be_bound():
    assert PreparedSelect(parse_one("SELECT v FROM d.p.m WHERE v > w")).condition is None
