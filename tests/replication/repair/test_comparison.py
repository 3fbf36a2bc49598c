"""Finding the cells and tombstones that a replica is missing, compared with another replica."""

from __future__ import annotations

import numpy as np
import pytest
from hypothesis import given
from hypothesis import strategies as st

from dsdbd.model.digest import CELLS, Grid
from dsdbd.model.predicate import TagEquals
from dsdbd.replication.repair.comparison import (
    PulledCells,
    differing_cells,
    missing_tombstones,
    tombstone_id,
    tombstone_sum,
    total_of,
)
from dsdbd.storage.blocks.tombstone import Tombstone, add_tombstones

cells = st.dictionaries(st.integers(0, CELLS - 1), st.integers(0, 2**64 - 1), max_size=20)
names = st.sampled_from(["cpu", "mem", "m"])
tombstones = st.builds(
    Tombstone,
    names,
    st.sampled_from([None, TagEquals("host", "a"), TagEquals("host", "b")]),
    st.integers(0, 3),
    st.integers(4, 7),
    st.integers(1, 30),
)


def grid(name: str, values: dict[int, int]) -> Grid:
    complete = np.zeros(CELLS, dtype=np.uint64)
    for place, value in values.items():
        complete[place] = value
    return Grid.of(name, complete)


@given(cells, cells)
def test_differing_cells_cover_all_data_missing_locally(own: dict[int, int], theirs: dict[int, int]) -> None:
    found = set(differing_cells(grid("m", own), grid("m", theirs)).tolist())
    assert found == {place for place, value in theirs.items() if value and own.get(place, 0) != value}
    assert set(differing_cells(None, grid("m", theirs)).tolist()) == {place for place, value in theirs.items() if value}


@given(cells, cells, cells)
def test_pulled_cells_are_pulled_again_only_after_a_change(
    own: dict[int, int], theirs: dict[int, int], later: dict[int, int]
) -> None:
    known, pair = PulledCells(), (7, 2)
    mine, other = grid("m", own), grid("m", theirs)
    every = set(differing_cells(mine, other).tolist())
    assert set(known.cells_to_pull(pair, "m", mine, other).tolist()) == every
    known.note_pulled(pair, "m", mine, other)
    assert not len(known.cells_to_pull(pair, "m", mine, other))
    assert set(known.cells_to_pull((7, 3), "m", mine, other).tolist()) == every, "another owner's are not known"
    assert set(known.cells_to_pull(pair, "n", mine, other).tolist()) == every, "nor are another measurement's"
    changed = grid("m", {**theirs, **later})
    again = set(known.cells_to_pull(pair, "m", mine, changed).tolist())
    assert again == {
        place for place in differing_cells(mine, changed).tolist() if changed.cells[place] != other.cells[place]
    }
    known.forget(pair, "m")
    assert set(known.cells_to_pull(pair, "m", mine, other).tolist()) == every


@given(st.dictionaries(names, cells), st.dictionaries(names, cells))
def test_summaries_are_equal_if_and_only_if_totals_are_equal(
    one: dict[str, dict[int, int]], two: dict[str, dict[int, int]]
) -> None:
    first = {name: grid(name, values).total for name, values in one.items()}
    second = {name: grid(name, values).total for name, values in two.items()}
    assert (total_of(first) == total_of(second)) == (first == second)
    assert total_of({}) == 0


@given(st.lists(tombstones, max_size=8), st.lists(tombstones, max_size=8))
def test_exchanging_missing_tombstones_converges(mine: list[Tombstone], theirs: list[Tombstone]) -> None:
    def all_of(those: list[Tombstone]) -> tuple[Tombstone, ...]:
        known: tuple[Tombstone, ...] = ()
        for one in those:
            known = add_tombstones(known, [one])
        return known

    own, other = all_of(mine), all_of(theirs)
    united = all_of([*own, *missing_tombstones(own, other, 0, rows_differ=False)])
    back = all_of([*other, *missing_tombstones(other, own, 0, rows_differ=False)])
    assert tombstone_sum(united) == tombstone_sum(back)
    assert not missing_tombstones(united, back, 0, rows_differ=True)
    assert not missing_tombstones(back, united, 0, rows_differ=True)
    assert tombstone_sum(()) == 0
    assert len({tombstone_id(one) for one in united}) == len(united)


def test_old_tombstones_are_pulled_only_if_rows_differ() -> None:
    """The local replica may have purged old tombstones that all owners had and that no late write can match."""
    old, young = Tombstone("m", None, 0, 9, 10), Tombstone("m", TagEquals("host", "a"), 0, 9, 50)
    assert missing_tombstones((), (old, young), 40, rows_differ=False) == [young]
    assert missing_tombstones((), (old, young), 40, rows_differ=True) == [old, young]
    assert missing_tombstones((Tombstone("m", None, 0, 9, 60),), (old, young), 40, rows_differ=True) == []
    assert missing_tombstones((), (old, young), 50, rows_differ=False) == [young]


def test_tombstone_digest_that_nodes_exchange_never_changes() -> None:
    both = [Tombstone("m", None, 0, 9, version) for version in (1, 2)]
    assert tombstone_sum(both) == 15849573450326426762


def test_pulled_cells_are_forgotten_only_above_their_limit(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("dsdbd.replication.repair.comparison._MAX_PULLED_CELLS", 2)
    known, mine, other = PulledCells(), grid("m", {1: 1}), grid("m", {1: 2})
    for name, remembered in zip("aabcde", ("a", "a", "ab", "c", "cd", "e"), strict=True):
        known.note_pulled((7, 2), name, mine, other)
        assert "".join(one for one in "abcde" if not len(known.cells_to_pull((7, 2), one, mine, other))) == remembered
    assert len(known.cells_to_pull((7, 2), "e", None, other)), "the local rows were lost"
    known.note_pulled((7, 2), "e", None, other)
    assert len(known.cells_to_pull((7, 2), "e", mine, other))
