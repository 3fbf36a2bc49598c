"""A summary is used or discarded as a whole only if a condition has the same result for all of its points."""

import itertools
import operator

import numpy as np
import pytest
from msgspec.structs import replace

from dsdbd.query.logical_plan import FieldLeaf, Lit, MathCall, Op
from dsdbd.query.summaries.conditions import undecided
from tests.query.summaries.rows import condition, evaluator, fields_of, summarized

OPERATORS = {
    "<": operator.lt,
    "<=": operator.le,
    ">": operator.gt,
    ">=": operator.ge,
    "=": operator.eq,
    "!=": operator.ne,
}
SAME, KNOWN, UNKNOWN = (False, False), (True, False), (True, True)
"""The result is the same for all points, or it varies and is known for each point, or it is not known."""
V, POSITIVE = FieldLeaf("v"), MathCall("positive", [])


def verdict(expr, chunk, *, evaluates=True):
    expr = condition(expr) if isinstance(expr, str) else expr
    return tuple(bool(one[0]) for one in undecided(expr, fields_of(chunk), evaluator(chunk) if evaluates else None))


def test_whether_a_value_is_positive_varies_if_the_minimum_is_zero():
    assert verdict("v > 0", summarized(v=[[0.0, 2.0, 5.0]])) == KNOWN
    assert verdict("v > 0", summarized(v=[[0.0, 2.0, 5.0]], has_details=False)) == UNKNOWN
    assert verdict("v >= 0", summarized(v=[[0.0, 2.0, 5.0]])) == SAME


@pytest.mark.parametrize("name", OPERATORS)
def test_a_comparison_varies_exactly_if_the_range_has_values_with_both_results(name):
    ranges = [np.linspace(low, high, 4 * (high - low) + 1) for low, high in itertools.combinations(range(-2, 4), 2)]
    fields = fields_of(summarized(v=ranges))
    for limit in (-1, 0, 0.5, 1):
        varies, is_unknown = undecided(Op(name, V, Lit(limit)), fields)
        assert varies.tolist() == [len(set(OPERATORS[name](one, limit))) > 1 for one in ranges], limit
        if limit == 0:
            assert not is_unknown.any(), "a summary has the sign of each point"
        else:
            assert (is_unknown == varies).all()


@pytest.mark.parametrize(
    ("text", "values", "expected"),
    [
        ("v > 3", [5.0, 5.0, 5.0], SAME),
        ("v > 3", [1.0, 5.0], KNOWN),
        ("v >= 1", [0, 3, 7], KNOWN),
        ("v <= -1", [0, -3, -7], KNOWN),
        ("v >= 2", [0, 3, 7], UNKNOWN),
        ("v >= 1", [0.0, 3.0, 7.0], UNKNOWN),
        ("v > -3", [0.0, -2.0, -7.0], UNKNOWN),
        ("v * 0 = 0", [1.0, 2.0, 3.0], SAME),
        ("v + 1 > 1.5", [1.0, 2.0, 3.0], SAME),
        ("4 - v > 1.5", [1.0, 2.0, 3.0], UNKNOWN),
        ("v * v > 0.5", [1.0, 2.0, 3.0], SAME),
        ("6 / v > 1", [0.5, 2.0, 3.0], SAME),
        ("6 / v < -1", [-1.0, -2.0, -3.0], SAME),
        ("6 / v < 10", [-1.0, 0.1, 0.8], UNKNOWN),
        ("6 / v > 1", [0.0, 2.0, 3.0], UNKNOWN),
        ("6 / v < 1000", [0.0, -2.0, -3.0], UNKNOWN),
        ("abs(v) > 1", [-2.0, -3.0, -4.0], SAME),
        ("abs(v) > 3", [-2.0, -3.0, -4.0], UNKNOWN),
        ("abs(v) >= 0", [-2.0, 3.0, 4.0], SAME),
        ("abs(v) > 0.5", [-2.0, 3.0, 4.0], UNKNOWN),
        ("abs(v) < 5", [-6.0, 3.0, 4.0], UNKNOWN),
        ("floor(v) = 2", [2.1, 2.5, 2.9], SAME),
        ("sqrt(v) < 3", [1.0, 4.0, 8.0], SAME),
        ("sin(v) < 3", [1.0, 2.0, 2.5], UNKNOWN),
        ("v % 2 = 0", [1, 2, 3], UNKNOWN),
        (f"v > {2**53}", [2**53 - 8, 2**53 + 1, 2**53], UNKNOWN),
        (f"v < {-(2**53)}", [8 - 2**53, -(2**53) - 1, -(2**53)], UNKNOWN),
        (f"v <= {2**53 - 1}", [2**53 - 8, 2**53 - 1, 2**53 - 2], SAME),
        (V, [True, False, True], UNKNOWN),
        (Op("+", V, Lit(1)), [1.0, 2.0, 3.0], UNKNOWN),
        (Op(">", Op("*", V, POSITIVE), Lit(0)), [1.0, 2.0, 3.0], SAME),
        (Op(">", Op("*", V, POSITIVE), Lit(0.5)), [1.0, 2.0, 3.0], UNKNOWN),
    ],
    ids=str,
)
def test_expressions_on_one_field(text, values, expected):
    assert verdict(text, summarized(v=[values])) == expected


@pytest.mark.parametrize(
    ("text", "expected"),
    [
        ("v > 2 AND w > 0", UNKNOWN),
        ("w > 0 AND v > 2", UNKNOWN),
        ("v > 2 AND w < 0", SAME),
        ("w > 0 OR v > 2", SAME),
        ("w < 0 OR v > 2", UNKNOWN),
        ("v > 0 AND w > 0", KNOWN),
        ("w > 0 AND v > 0", KNOWN),
        ("v > 0 AND w > 11", UNKNOWN),
        ("(v > 2 AND w < 0) OR v > 0", KNOWN),
        ("v > 2 AND abs(w) < 0", SAME),
        ("v < w", SAME),
        ("v + 9 < w", UNKNOWN),
        ("v < u", UNKNOWN),
    ],
)
def test_conditions_on_several_fields(text, expected):
    assert verdict(text, summarized(v=[[0.0, 1.0, 3.0]], w=[[10.0, 11.0, 12.0]], u=[[2.0, 2.0, 2.0]])) == expected


def test_a_part_that_cannot_be_evaluated_does_not_decide_the_other_part():
    chunk = summarized(v=[[0.0, 1.0, 3.0]], w=[[10.0, 11.0, 12.0]])
    assert verdict("v > 2 AND w < 0", chunk, evaluates=False) == UNKNOWN
    total = Op("*", FieldLeaf("w"), POSITIVE)
    for part in (Op("<", total, Lit(0)), Op(">", Lit(0), MathCall("abs", [total]))):
        assert verdict(Op("AND", condition("v > 2"), part), chunk) == UNKNOWN


def test_a_comparison_with_a_missing_value_is_false_for_all_points():
    chunk = summarized(v=[[0.0, 1.0, 3.0]], w=[[2.0, 2.0, 2.0]])
    missing = replace(chunk.fields["w"], valid=np.array([False]))
    assert verdict("v > w", replace(chunk, fields={**chunk.fields, "w": missing})) == SAME
