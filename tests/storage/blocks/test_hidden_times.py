"""``DeletedRanges`` agrees with a direct check of the time ranges that it combines."""

from __future__ import annotations

import numpy as np
import pytest
from hypothesis import given
from hypothesis import strategies as st

from dsdbd.storage.blocks.tombstone import NOT_DELETED, DeletedRanges

LEAST, GREATEST = -(1 << 63), (1 << 63) - 1
times = st.integers(-5, 15) | st.sampled_from([LEAST, LEAST + 1, GREATEST - 1, GREATEST])
ranges = st.lists(st.tuples(times, times, st.integers(1, 9)).map(lambda one: (*sorted(one[:2]), one[2])), min_size=1)


@pytest.mark.slow
@given(ranges, times, times)
def test_timestamp_has_highest_version_of_covering_ranges(
    many: list[tuple[int, int, int]], one: int, other: int
) -> None:
    hidden = DeletedRanges(*zip(*many, strict=True))
    every = [*range(-6, 17), LEAST, LEAST + 1, GREATEST - 1, GREATEST]
    expected = [max((version for low, high, version in many if low <= at <= high), default=NOT_DELETED) for at in every]
    assert hidden.versions_at(np.array(every)).tolist() == expected
    low, high = sorted((one, other))
    meets = any(first <= high and last >= low for first, last, _ in many)
    assert hidden.overlaps(np.array([low]), np.array([high])).tolist() == [meets]
    if low >= -6 and high <= 16:
        assert hidden.min_version(low, high) == min(expected[low + 6 : high + 7])
