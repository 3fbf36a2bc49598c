"""What a summary reveals about the values that it replaces."""

import numpy as np
import pytest

from tests.query.summaries.rows import SECOND, chunk_of, fields_of, summarized

CURRENT, OLD, STEPS = {}, {"has_details": False}, {"is_state": True}


def summary(values, options=CURRENT):
    return fields_of(summarized(v=[values], **options))["v"]


@pytest.mark.parametrize(
    ("values", "options", "varies", "is_lossy"),
    [
        ([4, 4, 4], CURRENT, False, False),
        ([4, 5], CURRENT, True, False),
        ([4, 5, 4], CURRENT, True, True),
        ([4, 5, 4], STEPS, True, False),
        (["a", "a", "a"], CURRENT, False, False),
        (["a", "a"], OLD, True, False),
        (["a", "a", "a"], OLD, True, True),
    ],
)
def test_values_are_lost_only_between_the_ends_of_a_varying_field(values, options, varies, is_lossy):
    found = summary(values, options)
    assert (found.varies[0], found.is_lossy[0]) == (varies, is_lossy)


@pytest.mark.parametrize("value", [1.5, "a"])
def test_a_raw_point_is_a_summary_of_itself(value):
    found = fields_of(chunk_of([1, 2], {"v": [value, None]}))["v"]
    assert (found.counts.tolist(), found.ages.tolist(), found.varies.tolist()) == ([1, 0], [0, 0], [False, False])


@pytest.mark.parametrize(
    ("values", "options", "expected"),
    [
        ([True, False, True], OLD, True),
        ([True, True, True], OLD, False),
        ([0.3, 71.7, 71.7, 0.3, 71.7], OLD, True),
        ([0.3, 71.7, 71.6, 0.3, 71.7], OLD, False),
        ([0.3e-9, 71.7e-9, 71.6e-9, 0.3e-9], OLD, False),
        ([1, 9, 4, 2], OLD, True),
        ([101, 109, 104, 102], OLD, True),
        ([1, 10, 4, 2], OLD, False),
        ([20.5, 22.0, 21.5, 21.0], OLD, True),
        ([20.5, 22.0, 21.25, 21.0], OLD, False),
        ([21.0, 22.0, 20 + 1 / 3, 21 + 2 / 3, 21.0], OLD, False),
        ([200, 404, 500, 200], OLD, True),
        ([1, 404, 500, 1], OLD, True),
        ([500, 404, 200, 500], OLD, True),
        ([404, 200, 500, 404], OLD, False),
        ([200, 404, 500, 300], OLD, False),
        ([0, 404, 500, 0], OLD, False),
        ([1, 9], OLD, False),
        ([1, 9, 4, 2, 1, 3, 5], CURRENT, False),
        ([0, 1, 0], CURRENT, False),
        ([1, 9, 4, 2], STEPS, False),
    ],
)
def test_only_old_summaries_of_switches_codes_and_set_points_hide_a_state(values, options, expected):
    assert summary(values, options).hides_state[0] == expected


def test_each_kind_of_detail_identifies_a_current_summary():
    for values, options in (([1, 9, 4, 2, 1, 3, 5], CURRENT), ([0, 1, 0], CURRENT), ([1, 2, 1], STEPS)):
        assert (summary(values, options).has_details[0], summary(values, OLD).has_details[0]) == (True, False)


@pytest.mark.parametrize(
    ("values", "has_one_direction", "has_one_reset"),
    [
        ([5, 5, 5], True, False),
        ([0, 50, 100], True, False),
        ([1000, 1050, 1047, 1100], True, False),
        ([1000, 1050, 1046, 1100], False, False),
        ([1100, 1050, 1053, 1000], True, False),
        ([1100, 1050, 1054, 1000], False, False),
        ([80, 90, 2, 30], False, True),
        ([0.8, 0.9, 0.1, 0.3], False, True),
        ([80, 90, 0, 30, 0, 20], False, False),
        ([10, 90, 20, 30], False, False),
        ([2, 90, 2, 30], False, False),
        ([0.08, 0.09, 0.01, 0.03, 0.029], False, False),
    ],
)
def test_counters_are_recognized_by_their_decreases(values, has_one_direction, has_one_reset):
    found = summary(values)
    assert (found.has_one_direction[0], found.has_one_reset[0]) == (has_one_direction, has_one_reset)


@pytest.mark.parametrize("points", [1, 2, 10])
@pytest.mark.parametrize("slope", [0, 0.002])
def test_variation_predicts_the_variance_between_the_means_of_buckets(points, slope):
    values = 50 + np.random.default_rng(0).normal(size=4000) + slope * np.arange(4000)
    expected = values.reshape(-1, points).mean(axis=1).var() * len(values)
    assert summary(values).variation(points * SECOND)[0] == pytest.approx(expected, abs=0.06 * len(values))


def test_variation_of_a_short_ramp():
    """All steps are 10, which would be the mean step of noise with a deviation of 10 / 1.128."""
    found = summary([5, 15, 25])
    assert found.variation(0)[0] == pytest.approx(200)
    assert found.variation(2 * SECOND)[0] == pytest.approx(200 / 3)
    assert summary([5, 15, 25, 35]).variation(3 * SECOND)[0] == pytest.approx(500 - 4 * (10 / 1.128) ** 2 * 3 / 4)
    assert summary([5, 15]).variation(SECOND)[0] == pytest.approx(25)
