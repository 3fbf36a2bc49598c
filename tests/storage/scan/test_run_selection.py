"""A block selection is split into chunks with the same rows, at portion boundaries unless it has few rows."""

from __future__ import annotations

import numpy as np
import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from dsdbd.model.columns import Int64s
from dsdbd.storage.blocks.row_ranges import expand
from dsdbd.storage.scan import run_selection
from dsdbd.storage.scan.run_selection import RunSelection, split_selection
from tests.helpers.examples import examples

gaps_and_lengths = st.lists(st.tuples(st.integers(0, 5), st.integers(1, 9)), min_size=1, max_size=12)


def part_of(runs: list[tuple[int, int]]) -> RunSelection:
    """Build a selection with a gap before each run."""
    bounds = np.cumsum(np.array(runs, dtype=np.int64).ravel())
    place = np.arange(len(runs), dtype=np.int64)
    return RunSelection(0, place, bounds[::2], bounds[1::2], place, place)


def rows_and_series(part: RunSelection) -> tuple[Int64s, Int64s]:
    return expand(part.starts, part.stops), np.repeat(part.position, part.stops - part.starts)


@settings(deadline=None, max_examples=examples(100))
@given(gaps_and_lengths, st.integers(1, 40), st.sets(st.integers(1, 160), max_size=4), st.sampled_from([0, 10]))
def test_chunks_cover_all_rows_and_respect_portion_boundaries(
    runs: list[tuple[int, int]], rows: int, cuts: set[int], least: int
) -> None:
    part, portions = part_of(runs), np.array([0, *sorted(cuts)], dtype=np.int64)
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(run_selection, "_MIN_ROWS_PER_SPLIT", least)
        pieces = split_selection(part, rows, portions)
    found = [rows_and_series(piece) for piece in pieces]
    for joined, whole in zip(map(np.concatenate, zip(*found, strict=True)), rows_and_series(part), strict=True):
        assert joined.tolist() == whole.tolist()
    assert all(0 < len(numbers) <= rows for numbers, _ in found)
    crossed = sum(len(set(portions.searchsorted(numbers, side="right").tolist())) > 1 for numbers, _ in found)
    inside = np.flatnonzero((portions > part.starts[0]) & (portions < part.stops[-1]))
    assert not crossed or part.rows() < least * len(inside)
