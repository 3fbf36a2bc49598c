"""The compaction policy bounds the number of segments."""

from __future__ import annotations

from hypothesis import given, settings
from hypothesis import strategies as st

from dsdbd.storage.compaction.policy import choose_merge
from tests.helpers.examples import examples


@settings(max_examples=examples(50))
@given(st.lists(st.integers(1, 40 << 20), min_size=1, max_size=150))
def test_number_of_small_segments_is_bounded(flushed: list[int]) -> None:
    """Simulate a shard: each flush adds a segment, and each compaction replaces several segments with one."""
    fan, max_bytes = 4, 64 << 20
    sizes: list[int] = []
    written = 0
    for size in flushed:
        sizes.append(size)
        while (choice := choose_merge(sizes, fan=fan, max_bytes=max_bytes)) is not None:
            low, high = choice
            assert high - low >= fan and sum(sizes[low:high]) <= max_bytes
            written += sum(sizes[low:high])
            sizes[low:high] = [sum(sizes[low:high])]
    total = sum(flushed)
    # Any ``fan`` adjacent segments that remain are either too large to compact together or waiting for their tier to
    # fill.
    assert len(sizes) <= fan * 8 + fan * 4 * total / max_bytes
    assert written <= 8 * total
