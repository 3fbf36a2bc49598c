"""Both implementations of the operations on row ranges match plain loops."""

from bisect import bisect_left

import numpy as np
import pytest

from dsdbd.storage.blocks import row_ranges
from dsdbd.storage.blocks.row_ranges import first_at_least, gather


@pytest.mark.parametrize("compiled", sorted({False, row_ranges.IS_COMPILED}))
@pytest.mark.parametrize(("size", "ranges"), [(1, 2), (50, 3), (500, 40), (200_000, 30)])
def test_gathering_and_searching(monkeypatch, compiled, size, ranges):
    monkeypatch.setattr(row_ranges, "IS_COMPILED", compiled)
    chance = np.random.default_rng(size)
    times = chance.integers(0, 3, size).cumsum() - size // 2
    starts, stops = np.sort(chance.integers(0, size + 1, 2 * ranges)).reshape(-1, 2).T
    bounds = times[np.minimum((starts + stops) // 2, size - 1)] + chance.choice([-size, -1, 0, 1, size], ranges)
    expected = list(map(bisect_left, [times] * ranges, bounds, starts, stops))
    assert first_at_least(times, starts, stops, bounds).tolist() == expected
    for values in (times, times / 3, times > 0, times[::-1]):
        found = gather(values, starts, stops)
        assert found.dtype == values.dtype
        assert np.array_equal(found, np.concatenate([values[a:b] for a, b in zip(starts, stops, strict=True)]))
        assert len(gather(values, starts[:0], stops[:0])) == 0
