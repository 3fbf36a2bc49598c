"""What a query demands of the points that are estimated for it."""

import pytest

from dsdbd.model.timestamps import MAX_TIME_NS
from dsdbd.query.logical_plan import Lit, Op
from dsdbd.query.summaries.demands import DemandBuilder, Value
from tests.query.summaries.recording import demands_of, recorded_demands

V, W = Value.of_field("v"), Value.of_field("w")


def kinds(builder):
    return [one.kind for one in builder.demands().requirements]


def test_influxql_statements_have_their_recorded_demands():
    for statement, expected in recorded_demands().items():
        assert demands_of(statement) == expected, statement


def test_matching_timestamps_must_be_true_only_if_the_matches_are_aggregated():
    for matches, aggregates in ((True, False), (False, True), (True, True)):
        builder = DemandBuilder()
        if matches:
            builder.match_times()
        if aggregates:
            builder.aggregate("sum", V, 0, "sum()")
        assert kinds(builder) == ["times"] * (matches and aggregates)


def test_a_reading_needs_no_estimates_unless_their_rows_count():
    builder = DemandBuilder()
    builder.use("reading", V, 0)
    assert builder.demands().reads_points
    builder.keep_rows()
    assert (builder.demands().reads_points, builder.demands().readings) == (False, {})
    assert builder.demands(separates_readings=True).readings == {"v": 0}


def test_the_shortest_bucket_of_a_field_decides_which_states_are_omitted():
    builder = DemandBuilder()
    for bucket_ns in (30, 10, 0):
        builder.aggregate("mean", V, bucket_ns, "mean()")
    builder.aggregate("mean", W, 0, "mean()")
    assert [one.states_ns for one in builder.demands().shapes.values()] == [10, MAX_TIME_NS]


def test_a_value_of_several_buckets_has_the_shortest_one():
    assert Value.of_all([V._replace(bucket_ns=30), W._replace(bucket_ns=10), Value()]).bucket_ns == 10


@pytest.mark.parametrize("forgets", [False, True])
def test_a_product_may_be_aggregated_after_a_promql_subquery_has_sampled_it(forgets):
    builder = DemandBuilder()
    product = builder.operate("*", V, W)
    if forgets:
        builder.forget_arithmetic()
    builder.aggregate("mean", product, 0, "avg()")
    assert kinds(builder) == ["rows"] + ["product"] * (not forgets)


def test_repeated_requirements_and_long_expressions_do_not_enlarge_the_demands():
    builder, value = DemandBuilder(), V
    for count in range(1, 66):
        builder.require("values", V, "mode()")
        builder.require("values", W, "mode()")
        value = builder.operate("+", value, Value(expr=Lit(1)))
        assert isinstance(value.expr, Op) == (count <= 64)
    assert (kinds(builder), value.fields) == (["values", "values"], {"v"})
