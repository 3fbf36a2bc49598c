"""Sorting a value table agrees with a plain dictionary."""

from __future__ import annotations

import numpy as np
import pytest

from dsdbd.storage.blocks.value_table import ValueTable, column_numbers, column_order


@pytest.mark.parametrize("run", [1, 5])
@pytest.mark.parametrize("times", [3, 1_000])
def test_values_are_sorted_and_the_newest_wins(run: int, times: int) -> None:
    chance, count = np.random.default_rng(run), 60 * run
    fields = chance.permutation(6) * 4
    columns = column_numbers(chance.choice(fields, 60), chance.integers(0, 9, 60)).repeat(run)
    table = ValueTable(columns, chance.integers(0, times, count), chance.integers(0, 3, count), np.arange(count))
    for order, ranks in ((None, sorted(fields)), (fields, list(fields))):
        rows = sorted(range(count), key=table.version.__getitem__)
        newest = {(ranks.index(table.fields[at]), table.series[at], table.time_ns[at]): at for at in rows}
        assert table.in_order(order).words.tolist() == [newest[key] for key in sorted(newest)]


@pytest.mark.parametrize("bits", [1, 55, 56, 57, 62])
def test_large_ids_do_not_overflow_the_sort_keys(bits: int) -> None:
    columns = np.random.default_rng(bits).integers(0, 1 << bits, 100)
    assert column_order(columns).tolist() == np.argsort(columns, kind="stable").tolist()
