"""Segment file names, and detection of the files that a compaction superseded."""

from __future__ import annotations

import pytest
from hypothesis import given
from hypothesis import strategies as st

from dsdbd.storage.segment.file_name import parse_segment_name, segment_name, superseded


@given(st.integers(0, 10**9), st.integers(0, 10**9))
def test_segment_names_are_parsed_as_written(one: int, other: int) -> None:
    low, high = sorted((one, other))
    assert parse_segment_name(segment_name(low, high)) == (low, high)


@pytest.mark.parametrize("name", ["1.parquet", "00000001.parquet.tmp", "x.parquet", "00000001-2.parquet", "shard.json"])
def test_other_file_names_are_not_segments(name: str) -> None:
    assert parse_segment_name(name) is None


def test_only_ranges_inside_others_are_superseded() -> None:
    assert superseded([(1, 1), (2, 2), (1, 3), (4, 4), (5, 9), (6, 6)]) == {(1, 1), (2, 2), (6, 6)}
