"""Samples hold the same points as tables after selection, splitting and encoding."""

from __future__ import annotations

from typing import Any

import msgspec
import numpy as np
import pytest
from hypothesis import given
from hypothesis import strategies as st

from dsdbd.errors import CorruptData
from dsdbd.model.columns import Batch
from dsdbd.model.encoding.batch_codec import decode_batch, encode_batch
from dsdbd.model.encoding.samples_codec import estimate_encoded_bytes, uses_all_indices
from dsdbd.model.point_sets import count_rows
from dsdbd.model.samples import Samples, Target
from tests.helpers.samples import rows_of, samples_of_rows
from tests.helpers.tools import NOT_COMPILED

TARGETS = [
    Target(measurement, f"{measurement},host={host}".encode(), field)
    for measurement in ("cpu", "mem")
    for host in "ab"
    for field in ("value", "free")
]
values = st.fixed_dictionaries(
    {},
    optional={
        "f": st.floats(allow_nan=False),
        "i": st.integers(-(1 << 63), (1 << 63) - 1),
        "s": st.text("aü日\0", max_size=3),
        "b": st.booleans(),
    },
)
Point = tuple[int, int, dict[str, Any]]
"""The series ID, the timestamp and the field values."""
written = st.lists(st.tuples(st.integers(0, 5), st.integers(0, 9), values.filter(bool)))


def key_of(series: int) -> bytes:
    return b"m%d,host=%d" % (series % 3, series)


def samples_of(points: list[Point]) -> Samples:
    return samples_of_rows([(key_of(series), time_ns, held) for series, time_ns, held in points])


def expected(points: list[Point]) -> list[tuple[bytes, int, dict[str, Any]]]:
    return sorted([(key_of(series), time_ns, held) for series, time_ns, held in points], key=lambda row: row[:2])


@pytest.mark.slow
@given(written)
def test_samples_iterate_as_points_per_measurement(points: list[Point]) -> None:
    samples = samples_of(points)
    assert rows_of(list(samples)) == expected(points)
    assert (len(samples), count_rows(samples), bool(samples)) == (len(list(samples)), len(points), bool(points))
    assert count_rows(list(samples)) == len(points)
    counts: dict[str, int] = {}
    for measurement, count in samples.counts():
        counts[measurement] = counts.get(measurement, 0) + count
    assert counts == {
        name: len(found) for name in counts if (found := [row for row in points if row[0] % 3 == int(name[1])])
    }
    assert sum(counts.values()) == len(points)


@pytest.mark.slow
@given(written)
def test_tables_convert_back_to_samples(points: list[Point]) -> None:
    samples = samples_of(points)
    if samples:
        again = Samples.of_tables(list(samples))
        assert rows_of(list(again)) == expected(points)
        assert count_rows(again) == len(points) and len(again.words) == len(samples.words)


@pytest.mark.slow
@given(written, st.integers(1, 4))
def test_split_parts_contain_only_their_series_fields_and_strings(points: list[Point], parts: int) -> None:
    samples = samples_of(points)
    part_of_point = np.array([time_ns % parts for _, time_ns, _ in points], np.int64)
    found = dict(samples.divide(part_of_point[np.cumsum(samples.begins) - 1]))
    assert set(found) == set(part_of_point.tolist())
    for part, mine in found.items():
        alone = samples_of([point for point in points if point[1] % parts == part])
        assert rows_of(list(mine)) == rows_of(list(alone))
        assert (sorted(mine.keys), set(mine.fields)) == (sorted(alone.keys), set(alone.fields))
        assert mine.texts.to_pylist() == alone.texts.to_pylist()


@pytest.mark.slow
@given(written, st.data())
def test_selection_drops_unused_series_fields_and_strings(points: list[Point], data: st.DataObject) -> None:
    chosen = data.draw(st.lists(st.sampled_from(range(len(points))), unique=True) if points else st.just([]))
    samples = samples_of(points)
    bounds = [*np.flatnonzero(samples.begins).tolist(), len(samples.words)]
    places = [place for point in chosen for place in range(bounds[point], bounds[point + 1])]
    selected = samples.select(np.array(places, np.int64))
    left = [points[place] for place in chosen]
    assert rows_of(list(selected)) == expected(left)
    assert sorted(selected.keys) == sorted({key_of(series) for series, _, _ in left})
    assert {(one.measurement, one.key) for one in selected.fields} == {
        (f"m{series % 3}", name) for series, _, held in left for name in held
    }
    assert selected.texts.to_pylist() == [held["s"] for _, _, held in left if "s" in held]


@pytest.mark.slow
@given(written.filter(bool), st.data())
def test_sample_batch_round_trips_and_corruption_is_detected(points: list[Point], data: st.DataObject) -> None:
    samples = samples_of(points)
    encoded = encode_batch(Batch(7, samples))
    decoded = decode_batch(encoded)
    assert decoded.version == 7
    assert isinstance(decoded.points, Samples) and rows_of(list(decoded.points)) == expected(points)
    assert decoded.points.rows == len(points)
    with pytest.raises(CorruptData):
        decode_batch(encoded[: data.draw(st.integers(0, len(encoded) - 1))])
    columns = {name: getattr(samples, name) for name in Samples.__slots__ if name != "_tables"}
    broken = [
        {"key_of": samples.key_of + 1},
        {"field_of": samples.field_of - 1},
        {"time_ns": samples.time_ns[1:]},
        {"begins": ~samples.begins},
        *([{"texts": samples.texts[1:]}] if len(samples.texts) == 1 else []),
    ]
    for change in broken:
        with pytest.raises(CorruptData, match="has inconsistent columns"):
            decode_batch(encode_batch(Batch(7, Samples(**{**columns, **change}))))


floats = st.lists(st.tuples(st.integers(0, len(TARGETS) - 1), st.integers(0, 9), st.floats(allow_nan=False)))


@given(floats)
def test_target_samples_are_single_value_points(rows: list[tuple[int, int, float]]) -> None:
    index, times, numbers = zip(*rows, strict=True) if rows else ((), (), ())
    samples = Samples.of(TARGETS, np.array(index, np.int32), np.array(times, np.int64), np.array(numbers, np.float64))
    found = sorted(
        (key, time_ns, name, value) for key, time_ns, held in rows_of(list(samples)) for name, value in held.items()
    )
    assert found == sorted(
        (TARGETS[place].series, time_ns, TARGETS[place].field, value) for place, time_ns, value in rows
    )
    assert len(samples.keys) == len({TARGETS[place] for place in index}) and samples.rows == len(rows)


@pytest.mark.parametrize("batch_format", [1, 4, 7])
def test_unknown_batch_format_is_rejected(batch_format: int) -> None:
    with pytest.raises(CorruptData, match=f"has format {batch_format}; this version reads formats 2, 3, 5 and 6"):
        decode_batch(msgspec.msgpack.encode([batch_format, 7, [["", [], b""]]]))


@pytest.mark.slow
@given(written.filter(bool), st.integers(1, 5))
def test_the_compiled_split_equals_the_reference(points: list[Point], parts: int) -> None:
    compiled = pytest.importorskip("dsdbd.model.compiled_samples", reason=NOT_COMPILED)
    samples = samples_of(points)
    part_of = (samples.time_ns + samples.key_of) % parts * 2

    def encoded(found: Any) -> list[tuple[int, bytes]]:
        return [(number, encode_batch(Batch(1, part))) for number, part in found]

    assert encoded(compiled.divide_samples(samples, part_of)) == encoded(samples.divide(part_of))


@pytest.mark.slow
@given(st.lists(st.tuples(written, st.booleans()), min_size=1, max_size=4))
def test_concatenation_preserves_points_and_write_order(requests: list[tuple[list[Point], bool]]) -> None:
    parts, everything = [], []
    for points, is_single in requests:
        numbers = [(series, time_ns, {**held, "s": 1.5}) for series, time_ns, held in points]
        numbers = [(*point[:2], {"s": float(at)}) for at, point in enumerate(numbers)] if is_single else numbers
        parts.append(samples_of(numbers))
        if is_single:
            parts[-1].begins = None
        everything += numbers
    whole = Samples.concat(parts)
    assert rows_of(list(whole)) == expected(everything)
    assert (whole.rows, len(set(whole.fields))) == (len(everything), len(whole.fields))
    encoded = encode_batch(Batch(1, whole))
    assert rows_of(list(decode_batch(encoded).points)) == expected(everything)
    compiled = pytest.importorskip("dsdbd.model.compiled_samples", reason=NOT_COMPILED)
    assert encode_batch(Batch(1, compiled.concat_samples(parts))) == encoded


@pytest.mark.slow
@given(written.filter(bool))
def test_compiled_conversion_of_tables_matches_python(points: list[Point]) -> None:
    compiled = pytest.importorskip("dsdbd.model.compiled_samples", reason=NOT_COMPILED)
    tables = samples_of(points).tables()
    assert encode_batch(Batch(1, compiled.samples_of_tables(tables))) == encode_batch(
        Batch(1, Samples.of_tables(tables))
    )


@given(st.lists(st.integers(-1, 3), max_size=6), st.integers(0, 3))
def test_indices_must_cover_their_range(indices: list[int], count: int) -> None:
    assert uses_all_indices(np.array(indices, np.int32), count) == (set(indices) == set(range(count)))


def test_string_values_are_concatenated() -> None:
    compiled = pytest.importorskip("dsdbd.model.compiled_samples", reason=NOT_COMPILED)
    for concat in (Samples.concat, compiled.concat_samples):
        points = [(0, 0, {"s": "a"}), (0, 1, {"f": 1.0}), (0, 2, {"f": 2.0, "s": "b"}), (0, 3, {"s": "c"})]
        joined = concat([samples_of([point]) for point in points])
        assert encode_batch(Batch(1, tuple(joined))) == encode_batch(Batch(1, tuple(samples_of(points))))


@pytest.mark.parametrize("padding", [0, 100, 1_000])
def test_size_estimate_is_close_to_the_encoded_size(padding: int) -> None:
    rows = [(b"metric%d,host=%s%d" % (at % 30, b"x" * padding, at), at, {"value": 1.0}) for at in range(500)]
    samples = samples_of_rows(rows)
    assert estimate_encoded_bytes(samples) == pytest.approx(len(encode_batch(Batch(1, samples))), rel=0.1)
