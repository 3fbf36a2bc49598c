"""The values that are estimated for a summary."""

import random
from itertools import pairwise, product

import numpy as np
import pytest

from dsdbd.query.logical_plan import Shape
from dsdbd.query.summaries.points import estimate_points
from tests.query.summaries.recording import SHAPES, estimates_of, recorded_estimates, signals
from tests.query.summaries.rows import summarized


def estimated(lists, shape):
    (found,) = estimate_points(summarized(v=lists), {"v": ("v", shape)}, (0, 2**62))
    return np.split(found.fields["v"].values, np.cumsum([len(one) for one in lists])[:-1])


@pytest.mark.parametrize("line", [range(10, 200, 10), range(-10, -200, -10), range(2**62, 2**62 + 9)])
def test_a_straight_line_is_restored(line):
    for shape in SHAPES.values():
        if not shape.increase and not shape.variance:
            assert estimated([line], shape)[0].tolist() == list(line), shape


@pytest.mark.parametrize("kind", [int, float])
def test_the_increase_of_a_counter_is_kept_for_influxql_and_for_promql(kind):
    lists = [[kind(value) for value in one] for name in ("restarted", "wrapping", "noise") for one in signals()[name]]
    lists += [list(map(kind, one)) for count in (3, 4) for one in product((0, 1, 2, 9), repeat=count)]
    for state, increase in (
        ("fall", lambda values: sum(max(b - a, 0) for a, b in pairwise(values))),
        ("reset", lambda values: sum(b - a if b >= a else b for a, b in pairwise(values))),
    ):
        found = estimated(lists, Shape(increase=state))
        assert list(map(increase, found)) == pytest.approx(list(map(increase, lists))), state


@pytest.mark.parametrize("name", ["rising", "crossing"])
def test_no_shape_makes_a_rising_counter_fall(name):
    lists = [[round(value / 20) for value in one] for one in signals()[name]]
    for shape in SHAPES.values():
        if not shape.variance:
            assert all((np.diff(one) >= 0).all() for one in estimated(lists, shape)), shape


@pytest.mark.parametrize("name", signals())
def test_estimates_equal_the_recorded_ones(name):
    expected = recorded_estimates(name)
    for shape, sums in estimates_of(name).items():
        assert sums == pytest.approx(expected[shape], abs=0.001), shape


def test_integers_whose_sum_overflows_keep_their_mean_and_their_extremes():
    for values in ([3, 2**62 + 1, 2**62, 2**61, 2**62 - 5, 7], [1, *[2**53] * 2000, 2]):
        (found,) = (one.tolist() for one in estimated([values], Shape()))
        assert (found[0], found[-1], min(found), max(found)) == (values[0], values[-1], min(values), max(values))
        assert sum(found) == pytest.approx(sum(values), rel=1e-9)


@pytest.mark.parametrize(
    ("low", "high"), [(0, 1), (0, 2), (20, 24), (-3, 5), (0, 100), (-900, 900), (10**6, 2 * 10**6)]
)
def test_integers_keep_their_variance_exactly(low, high):
    choose = random.Random(high)
    counts = [choose.choice((60, 360)) for _ in range(40)]
    lists = [[round(choose.triangular(low, high)) for _ in range(count)] for count in counts]

    def moments(values):
        negative = sum(one for one in values if one < 0)
        return values[0], values[-1], min(values), max(values), negative, sum(values), sum(one**2 for one in values)

    found = [moments(one.tolist()) for one in estimated(lists, Shape(peaks=True, variance=True))]
    assert found == [pytest.approx(moments(one), rel=1e-13) for one in lists]
