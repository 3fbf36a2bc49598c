"""Decoding of timestamps and integers in TSM blocks."""

from __future__ import annotations

from itertools import chain

import numpy as np
import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from dsdb_cli.importing.influxdb_files.number_blocks import (
    MAX_BLOCK_POINTS,
    count_numbers,
    decode_integers,
    decode_times,
)
from dsdb_cli.importing.wire import CorruptBlock, read_varint
from tests.cli.importing.influxdb_files.encoders import REPEATED, integers_block, times_block, varint
from tests.helpers.examples import examples

_INT64 = st.integers(-(1 << 63), (1 << 63) - 1)
_STEPS = st.one_of(st.integers(0, 3), st.integers(0, 1 << 20), st.integers(0, 1 << 61), st.just(1), st.just(10**10))
_TIMES = st.builds(
    lambda start, steps, repeated: [start + sum(steps[:n]) * 10 for n in range(len(steps) + 1)] * repeated,
    st.integers(-(1 << 62), 1 << 62),
    st.lists(_STEPS, max_size=2) | st.lists(_STEPS, max_size=300) | st.integers(1, 300).map(lambda n: [10**9] * n),
    st.just(1),
).filter(lambda times: times[-1] < 1 << 63)
_INTEGERS = st.one_of(
    st.lists(_INT64, min_size=1, max_size=20),
    st.lists(st.integers(-3, 3), min_size=1, max_size=500),
    st.builds(
        lambda first, step, n: [first + step * i for i in range(n)], *[st.integers(-99, 99)] * 2, st.integers(1, 500)
    ),
)


@pytest.mark.slow
@settings(max_examples=examples(200))
@given(st.lists(_TIMES, min_size=1, max_size=8))
def test_timestamps_of_many_blocks_are_decoded_together(blocks: list[list[int]]) -> None:
    encoded = [times_block(times) for times in blocks]
    counts = [count_numbers(block, times=True) for block in encoded]
    assert counts == [len(times) for times in blocks]
    assert decode_times(encoded, np.array(counts)).tolist() == [*chain(*blocks)]


@pytest.mark.slow
@settings(max_examples=examples(200))
@given(st.lists(_INTEGERS, min_size=1, max_size=8))
def test_integers_of_many_blocks_are_decoded_together(blocks: list[list[int]]) -> None:
    encoded = [integers_block(values) for values in blocks]
    assert decode_integers(encoded, np.array([len(values) for values in blocks])).tolist() == [*chain(*blocks)]


def test_simple8b_word_holds_240_ones() -> None:
    times = [*range(241), 242]
    block = times_block(times)
    assert len(block) == 1 + 8 + 2 * 8
    assert decode_times([block], np.array([len(times)])).tolist() == times


def test_run_length_above_block_limit_is_rejected() -> None:
    block = bytes([REPEATED << 4]) + bytes(8) + varint(1) + varint(MAX_BLOCK_POINTS + 1)
    with pytest.raises(CorruptBlock, match=r"value count \(100001\)"):
        count_numbers(block, times=True)


def test_integer_and_timestamp_count_mismatch_is_corruption() -> None:
    with pytest.raises(CorruptBlock, match="timestamp count differs from its value count"):
        decode_integers([integers_block([1, 2, 3])], np.array([2]))


@pytest.mark.parametrize(
    "block", [b"", b"\x10", b"\x40" + bytes(8), b"\x10" + bytes(9), b"\x20" + bytes(8) + b"\xff" * 12]
)
def test_malformed_blocks_are_rejected(block: bytes) -> None:
    with pytest.raises(CorruptBlock):
        count_numbers(block, times=True)


@given(st.integers(0, (1 << 64) - 1), st.binary(max_size=3))
def test_varint(number: int, behind: bytes) -> None:
    assert read_varint(b"x" + varint(number) + behind, 1) == (number, 1 + len(varint(number)))
