"""Summaries of real shards, and the points that are estimated from them, compared with the raw points."""

import itertools
import statistics

import numpy as np
import pytest
from msgspec.structs import replace

from dsdbd.errors import RequestError
from dsdbd.model.columns import Column, concat_columns
from dsdbd.model.field_type import FieldType
from dsdbd.model.predicate import EVERY_SERIES
from dsdbd.model.scan import ScanRequest
from dsdbd.model.summaries import STATES, read_state
from dsdbd.model.summary_fields import may_have_summaries, state_field
from dsdbd.query.downsampling.summarize import Summarizer
from dsdbd.query.downsampling.verify import find_difference
from dsdbd.query.logical_plan import Shape
from dsdbd.query.summaries.points import estimate_points
from dsdbd.query.tables.column_ops import decode_dictionary
from tests.helpers.examples import by_profile
from tests.query.downsampling import signals
from tests.query.downsampling.signals import HOUR, SECOND, stored, summarized, table

SIZE = 2 * 8640
EVEN = np.arange(-360, SIZE - 360) * 10 * SECOND
JITTERED = EVEN + np.random.default_rng(1).integers(0, SECOND, SIZE)
VALUES = signals.measurements(np.random.default_rng(2), SIZE)
PLAIN = Shape()
with_each_spacing = pytest.mark.parametrize("times", [EVEN, JITTERED], ids=["even", "jittered"])


def downsampled(store, times, **fields):
    """Return summaries of the fields. Incompressible values ensure that summaries save space."""
    raw = stored(store, [table(times, fields | {"filler": 1 + np.random.default_rng(3).random(len(times))})])
    found = stored(store, summarized(raw))
    assert find_difference(raw, found, HOUR, bool) is None
    return found


def row_count(reader):
    return sum(map(len, Summarizer(reader, "m", {}, 0, bool).chunks()))


def estimated(reader, shape=PLAIN, name="v"):
    fields, low, high = list(reader.summary("m").fields), -(2**62), 2**62
    rows = reader.scan(ScanRequest(measurement="m", predicate=EVERY_SERIES, min_ns=low, max_ns=high, fields=fields))
    chunks = [one for chunk in rows for one in estimate_points(chunk, {"": (name, shape)}, (low, high))]
    values = concat_columns([decode_dictionary(one.fields[""]) for one in chunks]).values
    return np.concatenate([one.time_ns for one in chunks]), np.asarray(values)


def test_states_match_plain_python(store):
    (found,) = summarized(stored(store, [table(JITTERED, {"v": VALUES["noise"]})]))
    hours = zip(JITTERED.reshape(-1, 360).tolist(), VALUES["noise"].reshape(-1, 360).tolist(), strict=True)
    for row, (times, values) in enumerate(hours):
        falls = [(before, after) for before, after in itertools.pairwise(values) if after < before]
        picked = {"first": values[0], "min": min(values), "max": max(values)}
        expected = {
            **picked,
            **{f"{name}age": times[-1] - times[values.index(value)] for name, value in picked.items()},
            "count": len(values),
            "sum": sum(values),
            "m2": statistics.pvariance(values) * len(values),
            "fall": sum(before - after for before, after in falls),
            "reset": sum(before for before, _ in falls),
        }
        states = {state: read_state(found.fields, "v", state).values[row] for state in STATES[FieldType.FLOAT]}
        assert states == pytest.approx(expected, rel=1e-12)


@pytest.mark.slow_except(name=["counter"])
@with_each_spacing
@pytest.mark.parametrize("name", VALUES)
def test_estimated_points_have_the_aggregates_of_each_interval(store, times, name):
    raw, reader = VALUES[name].reshape(-1, 360), downsampled(store, times, v=VALUES[name])
    assert row_count(reader) < SIZE / 15
    for shape in (PLAIN, Shape(variance=True), Shape(peaks=True, variance=True, bucket_ns=70 * SECOND)):
        found_times, found = estimated(reader, shape)
        found = found.reshape(raw.shape)
        assert np.abs(found_times - times).max() < (1 if times is EVEN else SECOND)
        assert (np.sign(found) == np.sign(raw)).all()
        assert (found[:, [0, -1]] == raw[:, [0, -1]]).all()
        assert (found.min(axis=1) == raw.min(axis=1)).all()
        assert (found.max(axis=1) == raw.max(axis=1)).all()
        np.testing.assert_allclose((abs(found) - abs(raw)).sum(axis=1), 0, atol=1e-5)
        np.testing.assert_allclose((found - raw).sum(axis=1), 0, atol=1e-5)
    tolerance = 1e-9 if raw.dtype.kind == "f" else 0.01
    varied = estimated(reader, Shape(variance=True))[1].reshape(raw.shape)
    np.testing.assert_allclose(varied.std(axis=1), raw.std(axis=1), rtol=tolerance)
    found_times, found = estimated(reader, Shape(area=True))
    assert np.trapezoid(found * 1.0, found_times) == pytest.approx(np.trapezoid(raw.ravel() * 1.0, times), rel=1e-5)
    climbing = estimated(reader, Shape(increase="fall"))[1]
    assert np.diff(climbing).clip(0).sum() == pytest.approx(np.diff(raw.ravel()).clip(0).sum())


@pytest.mark.slow
@pytest.mark.parametrize("name", VALUES)
def test_short_buckets_keep_the_level_of_their_extremes(store, name):
    reader, errors = downsampled(store, EVEN, v=VALUES[name]), {}
    for points, function in itertools.product((2, 3, 6, 12, 30, 60, 180), (np.min, np.max, np.ptp, np.std)):
        shape = Shape(peaks=True, variance=function is np.std, bucket_ns=points * 10 * SECOND)
        found, raw = (function(one.reshape(-1, points), axis=1) for one in (estimated(reader, shape)[1], VALUES[name]))
        scale = max(abs(raw).mean(), abs(VALUES[name]).mean() * (function is np.min))
        errors[points, function.__name__] = round(float((found - raw).mean() / scale), 2)
    limits = {"min": 0.05, "max": 0.05, "ptp": 0.12, "std": 0.2}
    if name in ("grid", "signed"):  # The extremes of a bucket also depend on its signs.
        limits |= {"min": 0.15, "max": 0.07}
    assert {key: error for key, error in errors.items() if abs(error) > limits[key[1]]} == {}


@pytest.mark.parametrize("name", ["counter", "slow", "restarted", "meter"])
def test_counters_fall_only_at_their_resets(store, name):
    _, found = estimated(downsampled(store, JITTERED, v=VALUES[name]))
    assert ((np.diff(found) < 0) == (np.diff(VALUES[name]) < 0)).all()


@pytest.mark.slow_except(name=["flag"])
@with_each_spacing
@pytest.mark.parametrize("name", ["text", "flag", "setpoint", "code"])
def test_states_keep_every_transition_with_its_time(store, times, name):
    raw = signals.states(np.random.default_rng(4), SIZE)[name]
    reader = downsampled(store, times, v=raw)
    found_times, found = estimated(reader)
    assert found.tolist() == raw.tolist()
    assert (found_times == times)[1:][raw[1:] != raw[:-1]].all()
    assert times is JITTERED or row_count(reader) < SIZE / 50


def test_area_of_irregular_points_is_exact(store):
    times = np.random.default_rng(6).integers(3, 18, SIZE).cumsum() * SECOND
    found_times, found = estimated(downsampled(store, times, v=VALUES["grid"]), Shape(area=True))
    assert np.trapezoid(found, found_times) == pytest.approx(np.trapezoid(VALUES["grid"], times), rel=1e-8)


def test_outages_stay_empty(store):
    kept = np.delete(np.arange(SIZE), [50, *range(400, 440), *range(1000, 1900), *range(3000, 9000, 23)])
    reader = downsampled(store, EVEN[kept], v=VALUES["noise"][kept])
    assert row_count(reader) < 60
    assert (estimated(reader)[0] == EVEN[kept]).all()


@pytest.mark.parametrize("name", ["grid", "signed"])
@pytest.mark.parametrize("sign", [1, -1])
def test_integral_of_one_sign_is_kept(store, name, sign):
    found = estimated(downsampled(store, EVEN, v=VALUES[name]), Shape(area=True))[1]
    areas = [np.trapezoid(one[one * sign > 0] * 1.0, EVEN[one * sign > 0]) for one in (found, VALUES[name])]
    assert areas[0] == pytest.approx(areas[1], rel=0.02)


def test_fields_that_are_written_separately_are_summarized_separately(store):
    raw = stored(store, [table(EVEN + at, {name: VALUES[name]}) for at, name in enumerate(("noise", "walk"))])
    reader = stored(store, summarized(raw))
    assert row_count(reader) == 2 * 48
    assert (estimated(reader, name="walk")[0] == EVEN + 1).all()


def test_summaries_pass_through_a_second_downsampling(store):
    late = table(EVEN + 48 * HOUR, {"v": VALUES["noise"]})
    mixed = stored(store, [*summarized(stored(store, [table(EVEN, {"v": VALUES["grid"]})])), late])
    again = stored(store, summarized(mixed, 4 * HOUR))
    assert row_count(again) == row_count(mixed) - SIZE + 13
    assert find_difference(mixed, again, 4 * HOUR, bool) is None


@pytest.mark.parametrize(
    ("times", "values"),
    [
        (EVEN, VALUES["noise"] * 1e300),
        (EVEN * 60, VALUES["noise"]),
        (EVEN, np.arange(SIZE) % 90),
        (np.random.default_rng(5).exponential(10 * SECOND, SIZE).cumsum().astype(int), np.ones(SIZE, bool)),
    ],
    ids=["overflowing", "sparse", "compressible", "events"],
)
def test_points_are_kept_if_a_summary_gains_nothing(store, times, values):
    (found,) = summarized(stored(store, [table(times, {"v": values})]))
    assert not may_have_summaries(found.fields)
    assert (found.fields["v"].values == values).all()


@pytest.mark.slow_except(seed=[8])
@pytest.mark.parametrize("seed", by_profile(quick=[0, 1, 2, 3, 5, 6, 8], full=range(21)))
def test_files_do_not_grow(store, seed):
    rng, tables = np.random.default_rng(seed), []
    size, width = rng.choice([100, 1000, 10000, 30000]), rng.choice([1, 1, 3, 8])
    for number in range(rng.choice([1, 3, 10])):
        values = signals.measurements(rng, size) | signals.states(rng, size)
        fields = {str(name): values[name] for name in rng.choice(sorted(values), width)}
        fields = {name: one.round(seed % 3) if one.dtype.kind == "f" else one for name, one in fields.items()}
        times = np.arange(size) * 10 * SECOND + rng.integers(0, 1000, size) * (seed % 2) * 10**6
        tables.append(table(times, fields, f"m{number % 2},s={number}"))
    raw = stored(store, tables)
    found = stored(store, summarized(raw, int(rng.choice([180, 300, 600, 900, 3600])) * SECOND))
    before, after = (
        sum(file.stat().st_size for file in store.shard(one.spans[0].state.shard_id).directory.rglob("*.parquet"))
        for one in (raw, found)
    )
    assert after <= before


@pytest.mark.slow_except(damage=["count"])
@pytest.mark.parametrize("damage", ["row", "count", "sum", "m2", "min", "max", "first", "firstage"])
def test_verification_finds_a_wrong_state(store, damage):
    raw = stored(store, [table(EVEN, {"v": VALUES["noise"]})])
    (rows,) = summarized(raw)
    if damage == "row":
        rows = rows.slice(1, len(rows))
    else:
        column = read_state(rows.fields, "v", damage)
        wrong = Column(column.type, column.values - (np.arange(len(rows)) == 7))
        rows = replace(rows, fields={**rows.fields, state_field(damage, "v", FieldType.FLOAT): wrong})
    assert find_difference(raw, stored(store, [rows]), HOUR, bool) == 'field "v" of measurement "m"'


@pytest.mark.parametrize(
    "wrong", [{"count": 10**12}, {"steps": "2 1"}, {"steps": "x"}, {"steps": "4 1 -1 2"}, {"signs": "3"}]
)
def test_invalid_summary_is_an_error(store, wrong):
    states = {"count": 3, "firstage": HOUR, "min": 0.0} | wrong
    fields = {state_field(name, "v", FieldType.FLOAT): [value] for name, value in states.items()}
    with pytest.raises(RequestError, match="summary is invalid"):
        estimated(stored(store, [table(EVEN[:1], fields | {"v": [1.0]})]))
