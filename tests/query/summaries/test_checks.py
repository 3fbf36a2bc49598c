"""A query fails exactly if a summary lacks what the query must know about its points."""

import numpy as np
import pytest
from msgspec.structs import replace

from dsdbd.errors import NeedsRawPoints
from dsdbd.query.logical_plan import Demands, Requirement, Shape
from dsdbd.query.summaries.checks import check_requirements
from tests.query.summaries.rows import SECOND, condition, evaluator, fields_of, summarized

NOISE, SIGNED, STEADY = [1.1, 90.3, 40.7, 2.9], [-1.1, 90.3, 40.7, -2.9], [230.1, 231.3, 229.7, 230.9]
CONSTANT, RISING, RESET, CODES = [5.0] * 4, [1.1, 20.3, 40.7, 90.9], [80.1, 90.3, 2.7, 30.9], [1, 5, 2, 3]
OLD, IRREGULAR = {"has_details": False}, {"time_ns": [0, 7, 19, 30]}


def fails(requirement, chunk, **demands):
    try:
        check_requirements(Demands([requirement], **demands), chunk, fields_of(chunk), evaluator(chunk))
    except NeedsRawPoints:
        return True
    return False


@pytest.mark.parametrize(
    ("kind", "fields", "options", "expected"),
    [
        ("values", {"v": NOISE}, {}, True),
        ("values", {"v": NOISE}, {"is_state": True}, False),
        ("values", {"v": CONSTANT}, {}, False),
        ("values", {"v": CONSTANT, "w": NOISE}, {}, True),
        ("rows", {"v": NOISE, "w": NOISE}, {}, False),
        ("pairs", {"v": NOISE, "w": RISING}, {}, True),
        ("pairs", {"v": NOISE, "w": CONSTANT}, {}, False),
        ("pairs", {"v": NOISE, "w": RISING}, {"is_state": True}, False),
        ("steady", {"v": NOISE}, {}, True),
        ("steady", {"v": STEADY}, {}, False),
        ("steady", {"v": [8.1, 11.9, 8.2, 11.8]}, {}, False),
        ("steady", {"v": [7.6, 12.4, 7.7, 12.3]}, {}, True),
        ("steady", {"v": [0.0] * 4}, {}, False),
        ("product", {"v": NOISE, "w": RISING}, {}, True),
        ("product", {"v": NOISE, "w": STEADY}, {}, False),
        ("product", {"v": NOISE, "w": RISING}, {"is_state": True}, False),
        ("direction", {"v": NOISE}, {}, True),
        ("direction", {"v": RISING}, {}, False),
        ("direction", {"v": RESET}, {}, False),
        ("direction", {"v": NOISE}, {"is_state": True}, False),
        ("direction", {"v": [1, 1, 2, 2]}, OLD, False),
        ("direction", {"v": [2, 2, 1, 1]}, OLD, True),
        ("direction", {"v": [True, False, True]}, OLD, True),
        ("direction", {"v": [True, True, True]}, OLD, False),
        ("order", {"v": RISING}, {}, False),
        ("order", {"v": [1, 1, 2, 2]}, OLD, True),
        ("times", {"v": NOISE}, {}, False),
        ("times", {"v": NOISE}, IRREGULAR, True),
        ("times", {"v": CONSTANT}, IRREGULAR, True),
        ("times", {"v": NOISE}, {"time_ns": [0, 10, 30, 40]}, False),
    ],
)
def test_requirements_without_a_condition(kind, fields, options, expected):
    chunk = summarized(**{name: [values] for name, values in fields.items()}, **options)
    assert fails(Requirement(kind, [*fields, "absent"], "it"), chunk) == expected


@pytest.mark.parametrize(
    ("kind", "text", "selected", "other", "expected"),
    [
        ("decided", "v > 10", None, CONSTANT, True),
        ("decided", "v > 0", None, CONSTANT, False),
        ("uniform", "v > 0", None, CONSTANT, True),
        ("uniform", "v > -10", None, NOISE, False),
        ("decided", "v > 0", None, NOISE, True),
        ("decided", "v > 0", ["w"], NOISE, True),
        ("decided", "v > 0", ["v", "absent"], NOISE, False),
        ("decided", "v > 0 AND w > 0", [], SIGNED, True),
    ],
)
def test_a_condition_cannot_select_the_estimates_of_another_field(kind, text, selected, other, expected):
    names = [name for name in "vw" if name in text]
    chunk = summarized(v=[SIGNED], w=[other])
    assert fails(Requirement(kind, names, "it", 0, condition(text), selected), chunk) == expected


@pytest.mark.parametrize(
    ("other", "filters_states", "states_ns", "expected"),
    [
        (CODES, True, 1, False),
        (CONSTANT, True, 1, False),
        (NOISE, True, 1, True),
        (CODES, False, 1, True),
        (CODES, True, 2, True),
    ],
)
def test_a_filter_on_single_rows_may_test_the_real_points_of_old_states(other, filters_states, states_ns, expected):
    requirement = Requirement("decided", ["v", "w"], "it", 0, condition("v > 2 AND w > 2"))
    shapes = {"v": Shape(states_ns=1), "w": Shape(states_ns=states_ns)}
    chunk = summarized(v=[CODES], w=[other], **OLD)
    assert fails(requirement, chunk, filters_states=filters_states, shapes=shapes) == expected
    assert fails(Requirement("values", ["v"], "it"), chunk, filters_states=True, shapes=shapes)


def test_a_summary_that_is_shorter_than_a_bucket_meets_every_requirement():
    chunk = summarized(v=[NOISE])
    assert fails(Requirement("values", ["v"], "it", 3 * SECOND), chunk)
    assert not fails(Requirement("values", ["v"], "it", 3 * SECOND + 1), chunk)


def test_an_uncertain_product_is_accepted_if_it_is_a_small_part_of_the_total():
    large = [value * 100 for value in STEADY]
    assert not fails(Requirement("steady", ["v"], "it"), summarized(v=[NOISE, large]))
    assert fails(Requirement("steady", ["v"], "it"), summarized(v=[NOISE, CONSTANT]))


def test_the_error_names_the_start_of_the_first_unsuitable_summary():
    chunk = summarized(v=[CONSTANT, NOISE, NOISE], time_ns=(86_400 + np.arange(12)) * SECOND)
    with pytest.raises(NeedsRawPoints, match=r'^mode\(\) needs raw .*"m".*for example at 1970-01-02T00:00:04Z; query'):
        check_requirements(Demands([Requirement("values", ["v"], "mode()")]), chunk, fields_of(chunk))


@pytest.mark.parametrize("kind", ["values", "direction", "times", "steady", "product"])
def test_each_summary_is_judged_by_itself(kind):
    chunk = summarized(
        v=[CONSTANT, NOISE], w=[CONSTANT, NOISE], time_ns=[*range(4), *(SECOND + at**2 for at in (0, 2, 3, 5))]
    )
    with pytest.raises(NeedsRawPoints, match="00:00:01Z"):
        check_requirements(Demands([Requirement(kind, ["v", "w"], "it")]), chunk, fields_of(chunk))


def test_a_product_is_uncertain_if_one_varying_factor_is_estimated_and_both_are_present():
    steps = summarized(w=[RISING], is_state=True).fields
    chunk, requirement = summarized(v=[NOISE]), Requirement("product", ["v", "w"], "it")
    assert fails(requirement, replace(chunk, fields={**chunk.fields, **steps}))
    missing = replace(steps["w"], valid=np.array([False]))
    assert not fails(requirement, replace(chunk, fields={**chunk.fields, **steps, "w": missing}))
