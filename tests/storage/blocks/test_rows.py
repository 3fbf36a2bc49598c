"""The newest value of each field wins, regardless of how rows are grouped for folding."""

from __future__ import annotations

import numpy as np
import pyarrow as pa
import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from dsdbd.model.columns import Column, Points
from dsdbd.model.field_type import FieldType
from dsdbd.storage.blocks.rows import (
    Rows,
    concat_fields,
    concat_rows,
    fold_for_storage,
    join_fields,
    merge_versions,
    sort_rows,
)
from tests.helpers.examples import examples
from tests.storage.storage_model import CELLS, TYPES, Model, make_points, make_rows, rows_of

HOSTS = ("a", "b", "")
batches = st.lists(
    st.tuples(
        st.integers(1, 4), st.lists(st.tuples(st.sampled_from(HOSTS), st.integers(0, 3), CELLS), min_size=1, max_size=6)
    ),
    min_size=1,
    max_size=6,
)


def visible(rows: Rows) -> list[tuple]:
    united = merge_versions(sort_rows(rows))
    series = tuple(make_points([(host, 0, {"i": 1})]).series[0] for host in HOSTS)
    found = rows_of(Points("m", series, united.series.astype(np.int32), united.time_ns, united.fields))
    return sorted(found, key=lambda row: (row[0].key(), row[1]))


@pytest.mark.slow
@settings(deadline=None, max_examples=examples(80))
@given(batches)
def test_newest_version_of_each_field_wins(written: list) -> None:
    model = Model()
    for version, rows in written:
        model.write(version, rows)
    assert visible(concat_rows([make_rows(*one, HOSTS) for one in written], TYPES)) == model.rows()


@pytest.mark.slow
@settings(deadline=None, max_examples=examples(80))
@given(batches, st.integers(0, 6), st.integers(0, 6))
def test_folding_is_independent_of_grouping(written: list, first: int, second: int) -> None:
    """A flush folds a group of batches, and a compaction folds folded rows. Neither may change what a reader sees."""
    low, high = sorted((first, second))
    parts = [make_rows(*one, HOSTS) for one in written]
    groups = [group for group in (parts[:low], parts[low:high], parts[high:]) if group]
    folded = [fold_for_storage(sort_rows(concat_rows(group, TYPES))) for group in groups]
    merged = fold_for_storage(sort_rows(concat_rows(folded[:-1], TYPES))) if len(folded) > 1 else None
    final = [*([merged] if merged is not None else []), folded[-1]]
    assert visible(concat_rows(final, TYPES)) == visible(concat_rows(parts, TYPES))


@pytest.mark.slow
@settings(deadline=None, max_examples=examples(40))
@given(batches)
def test_folding_removes_empty_rows_and_superseded_values(written: list) -> None:
    folded = fold_for_storage(sort_rows(concat_rows([make_rows(*one, HOSTS) for one in written], TYPES)))
    seen = set()
    for row in range(len(folded)):
        filled = [key for key, column in folded.fields.items() if column.valid is None or column.valid[row]]
        assert filled
        for key in filled:
            cell = (int(folded.series[row]), int(folded.time_ns[row]), key)
            assert cell not in seen
            seen.add(cell)


def test_late_version_overwrites_only_older_fields() -> None:
    old = make_rows(1, [("a", 0, {"i": 1})], HOSTS)
    new = make_rows(3, [("a", 0, {"f": 3.0})], HOSTS)
    stored = fold_for_storage(sort_rows(concat_rows([old, new], TYPES)))
    late = make_rows(2, [("a", 0, {"i": 2, "f": 2.0})], HOSTS)
    ((_, _, values),) = visible(concat_rows([stored, late], TYPES))
    assert values == {"i": 2, "f": 3.0}


KINDS = {
    "a": (FieldType.INTEGER, pa.int64(), st.integers(-9, 9)),
    "b": (FieldType.STRING, pa.string(), st.text("xy", max_size=2)),
    "c": (FieldType.BOOLEAN, pa.bool_(), st.booleans()),
}


@st.composite
def parts(draw: st.DrawFn) -> list[tuple[int, dict[str, list]]]:
    """Generate parts, each with a row count and the values of its fields."""
    found = []
    for rows in draw(st.lists(st.integers(1, 3) | st.just(1), min_size=1, max_size=12)):
        keys = draw(st.sets(st.sampled_from(sorted(KINDS))))
        cells = {key: st.lists(st.none() | KINDS[key][2], min_size=rows, max_size=rows) for key in sorted(keys)}
        found.append((rows, {key: draw(values) for key, values in cells.items()}))
    return found


@pytest.mark.slow
@settings(deadline=None, max_examples=examples(150))
@given(parts(), st.booleans())
def test_concatenated_fields_preserve_value_order(written: list, other_type: bool) -> None:
    columns = [
        (rows, {key: Column.from_arrow(pa.array(values, KINDS[key][1])) for key, values in fields.items()})
        for rows, fields in written
    ]
    types = {key: kind for key, (kind, _, _) in KINDS.items()}
    if other_type:
        types["a"] = FieldType.FLOAT
    joined = {key: column.to_arrow().to_pylist() for key, column in concat_fields(columns, types)}
    expected = {key: [value for rows, fields in written for value in fields.get(key, [None] * rows)] for key in KINDS}
    if other_type:
        expected["a"] = [None] * len(expected["a"])
    assert joined == expected


def test_fields_that_were_written_together_are_joined() -> None:
    def part(key: str, *times: int) -> Rows:
        count = len(times)
        values = Column(FieldType.INTEGER, np.arange(count))
        return Rows(np.zeros(count, np.int64), np.array(times), np.ones(count, np.int64), {key: values})

    joined = join_fields([part("a", 1, 2), part("b", 1, 3), part("c", 1, 2), part("d", 1)])
    assert [(rows.time_ns.tolist(), list(rows.fields)) for rows in joined] == [
        ([1, 2], ["a", "c"]),
        ([1, 3], ["b"]),
        ([1], ["d"]),
    ]


@pytest.mark.slow
@settings(deadline=None, max_examples=examples(200))
@given(batches, st.sets(st.sampled_from(sorted(TYPES))))
def test_folding_a_subset_of_fields_preserves_every_point(written: list, keys: set[str]) -> None:
    model = Model()
    for version, rows in written:
        model.write(version, rows)
    chosen = concat_rows([make_rows(*one, HOSTS) for one in written], {key: TYPES[key] for key in keys})
    expected = [(series, at, {key: cells[key] for key in keys & cells.keys()}) for series, at, cells in model.rows()]
    assert visible(fold_for_storage(sort_rows(chosen))) == expected


@pytest.mark.parametrize("lengths", [[1] * 12, [0, 2] + [1] * 10, [0] * 11 + [12], [0] * 12, [3, 0, 1]])
def test_parts_of_any_lengths_are_concatenated(lengths: list[int]) -> None:
    parts = np.split(np.arange(sum(lengths), dtype=np.float64), np.cumsum(lengths)[:-1])
    columns = [(len(part), {"f": Column(FieldType.FLOAT, part)}) for part in parts]
    ((_, joined),) = concat_fields(columns, {"f": FieldType.FLOAT})
    assert joined.to_arrow().to_pylist() == list(range(sum(lengths)))
