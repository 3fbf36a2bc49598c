"""The compiled kernels return the same results as their NumPy implementations."""

import math
import random

import numpy as np
import pytest

from dsdbd.http.api.prometheus.query_parameters import instant_query
from dsdbd.promql import kernel, response
from dsdbd.promql.evaluation import aggregations
from dsdbd.promql.evaluation.budget import Budget, Limits
from dsdbd.promql.evaluation.range_functions import RANGE_FUNCTIONS
from dsdbd.promql.evaluation.steps import Steps
from dsdbd.promql.evaluation.vector import Groups, Vector
from dsdbd.promql.evaluation.windows import over_windows
from dsdbd.promql.execution import evaluate
from dsdbd.promql.reading.runs import Runs
from dsdbd.promql.reading.samples import SeriesRuns
from dsdbd.promql.reading.selection import Grid
from dsdbd.promql.reading.stretches import condensed
from dsdbd.promql.syntax.tree import Grouping
from dsdbd.query.cancel import never_cancelled
from tests.helpers.tools import NOT_COMPILED

pytestmark = pytest.mark.skipif(not kernel.IS_COMPILED, reason=NOT_COMPILED)
SPECIAL = (math.nan, math.inf, -math.inf, 0.0, -0.0)


def both(function):
    """Return the results of a function with and without the extension."""
    with np.errstate(all="ignore"), pytest.MonkeyPatch.context() as patch:
        compiled = function()
        patch.setattr(kernel, "IS_COMPILED", False)
        return compiled, function()


def assert_same_vectors(compiled, plain):
    assert compiled.labels == plain.labels
    np.testing.assert_array_equal(compiled.present, plain.present)
    np.testing.assert_allclose(compiled.values[compiled.present], plain.values[plain.present], rtol=1e-12)


def random_values(choose, count):
    return np.array(
        [choose.choice(SPECIAL) if choose.random() < 0.02 else choose.randint(-9, 99) / 4 for _ in range(count)]
    )


def random_runs(choose):
    """Return runs that may interleave, start before 1970 and have several samples in a millisecond."""
    runs = []
    for _ in range(choose.randint(1, 8)):
        start_ns, count = choose.randint(-(10**9), 10**9), choose.randint(1, 200)
        time_ns = np.array(sorted(choose.sample(range(start_ns, start_ns + 10 ** choose.randint(7, 10)), count)))
        labels = (("series", choose.choice("abcde")),)
        runs.append(Runs([labels], np.array([0]), np.array([count]), time_ns, random_values(choose, count)))
    return runs


@pytest.mark.parametrize("seed", range(20))
def test_joined_runs_keep_the_last_sample_of_each_millisecond(seed):
    runs, expected = random_runs(random.Random(seed)), {}
    rows = [(run.labels[0], *pair) for run in runs for pair in zip(run.time_ns.tolist(), run.values, strict=True)]
    for labels, time_ns, value in sorted(rows):
        expected.setdefault(labels, {})[time_ns // 10**6] = value
    for samples in both(SeriesRuns(runs).joined):
        assert samples.labels == list(expected)
        for index, values in enumerate(expected.values()):
            np.testing.assert_array_equal(samples.series(index), [list(values), list(values.values())])


@pytest.mark.slow_except(seed=[1])
@pytest.mark.parametrize("name", ["rate", "increase", "delta", "last_over_time", "sum_over_time"])
@pytest.mark.parametrize("seed", range(12))
def test_window_functions(name, seed):
    choose = random.Random(seed)
    blocks = [SeriesRuns(random_runs(choose)).joined()]
    ends = Steps(choose.randint(-1000, 500), choose.choice((0, 1, 7, 100)), 300)
    arguments = blocks, ends, choose.choice((5, 300, 5000)), RANGE_FUNCTIONS[name], Budget(never_cancelled, Limits())
    assert_same_vectors(*both(lambda: over_windows(*arguments)))


@pytest.mark.parametrize("seed", range(5))
def test_sums(seed):
    choose = random.Random(seed)
    labels = [(("group", choose.choice("abcd")), ("series", str(number))) for number in range(20)]
    vector = Vector(labels, random_values(choose, 600).reshape(20, 30), random_values(choose, 600).reshape(20, 30) > 12)
    groups = Groups.by(vector.labels, Grouping(frozenset(["group"]), False))
    assert_same_vectors(*both(lambda: aggregations.reduce("sum", vector, groups)))


def test_encoded_points():
    choose = np.random.default_rng(1)
    powers = 10.0 ** np.arange(-9, 25)
    scaled = (choose.uniform(-1, 1, (50, 1)) * powers).ravel()
    values = np.concatenate([SPECIAL, powers, np.nextafter(powers, 0), scaled, np.frombuffer(choose.bytes(16_000))])
    time_ms = choose.integers(-(10**13), 10**13, len(values)) // 10 ** choose.integers(0, 13, len(values))
    compiled, plain = both(lambda: response.points(time_ms, values, 0, len(values)).split(b"],["))
    assert compiled == plain
    np.testing.assert_array_equal([float(point.split(b'"')[1]) for point in compiled], values)


@pytest.mark.slow
def test_long_windows_with_many_counter_resets():
    """Adding the resets of each window separately would take 10^12 steps that cannot be cancelled."""
    query = instant_query({"query": "max_over_time(rate(vector(time() % 2)[20d:1s])[20d:1s])"}, 10**12)
    result = evaluate(query, query.steps(), {}, Limits(), never_cancelled)
    assert result.value.values.tolist() == [[pytest.approx(0.5, rel=1e-5)]]


@pytest.mark.parametrize("function", ["increase", "sum_over_time"])
@pytest.mark.parametrize("seed", range(40))
def test_stretches(seed, function):
    chance, count = np.random.default_rng(seed), 70_000 if seed == 1 else 600
    time_ns = chance.choice([10**6, 15 * 10**9, 600 * 10**9], count, p=[0.05, 0.9, 0.05])
    time_ns[chance.integers(count)] = (10**6, 10**6, 600 * 10**9 + 1, 10**6 - 1)[seed % 4]
    values = chance.normal(size=count) * 10.0 ** chance.integers(-3, 12, count)
    values[chance.integers(count, size=3)] = chance.choice([*SPECIAL, 2.0**64, 2.0**65 if seed % 7 == 6 else 1], 3)
    starts = np.unique([0, *chance.integers(count, size=9)])
    grid = Grid(step_ms=3_600_000 * (seed % 3), start_phase_ms=5, end_phase_ms=70)
    compiled, plain = both(lambda: condensed(starts * 2, starts, time_ns.cumsum(), values, function, grid))
    assert (compiled is None) == (plain is None) and (plain is not None or seed % 4 == 3 or seed % 7 == 6)
    if plain is not None:
        np.testing.assert_array_equal(compiled[1:-1], plain[1:-1])
        np.testing.assert_allclose(compiled.rest, plain.rest, rtol=1e-9, atol=1e-12)
