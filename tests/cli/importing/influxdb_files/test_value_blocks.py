"""Floats, booleans and strings of TSM blocks."""

from __future__ import annotations

import math
from contextlib import suppress
from itertools import chain

import numpy as np
import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from dsdb_cli.importing.influxdb_files.value_blocks import (
    decode_booleans,
    decode_floats,
    decode_strings,
)
from dsdb_cli.importing.wire import CorruptBlock, decompress_snappy
from tests.cli.importing.influxdb_files.encoders import booleans_block, floats_block, snappy, strings_block, varint
from tests.helpers.examples import examples

_FLOATS = st.one_of(
    st.lists(st.floats(allow_nan=False), min_size=1, max_size=30),
    st.lists(st.integers(-30, 30).map(lambda n: n / 10), min_size=1, max_size=200),
    st.builds(lambda value, n: [value] * n, st.floats(allow_nan=False), st.integers(1, 300)),
)


def _counts(blocks: list[list[object]]) -> np.ndarray:
    return np.array([len(values) for values in blocks])


@pytest.mark.slow
@settings(max_examples=examples(200))
@given(st.lists(_FLOATS, min_size=1, max_size=8))
def test_floats_of_many_blocks_are_decoded_together(blocks: list[list[float]]) -> None:
    found = decode_floats([floats_block(values) for values in blocks], _counts(blocks))
    assert found.tobytes() == np.array([*chain(*blocks)]).tobytes()  # -0.0 must be preserved


@settings(max_examples=examples(100))
@given(st.lists(st.lists(st.booleans(), min_size=1, max_size=50), min_size=1, max_size=8))
def test_booleans_of_many_blocks_are_decoded_together(blocks: list[list[bool]]) -> None:
    assert decode_booleans([booleans_block(values) for values in blocks], _counts(blocks)).tolist() == [*chain(*blocks)]


@pytest.mark.slow
@settings(max_examples=examples(100))
@given(st.lists(st.lists(st.binary(max_size=200), min_size=1, max_size=20), min_size=1, max_size=8))
def test_strings_of_many_blocks_are_decoded_together(blocks: list[list[bytes]]) -> None:
    assert decode_strings([strings_block(values) for values in blocks], _counts(blocks)).to_pylist() == [
        *chain(*blocks)
    ]


def test_truncated_block_is_corruption() -> None:
    values = [math.sin(n) for n in range(50)]
    with pytest.raises(CorruptBlock, match="values are truncated"):
        decode_floats([floats_block(values)[:200], floats_block(values)], np.array([50, 50]))
    with pytest.raises(CorruptBlock, match="timestamp count differs from its value count"):
        decode_booleans([booleans_block([True] * 9)], np.array([10]))
    with pytest.raises(CorruptBlock, match="string lengths do not match"):
        decode_strings([strings_block([b"a", b"b"])], np.array([1]))


def test_implausible_decompressed_size_is_rejected() -> None:
    with pytest.raises(CorruptBlock, match="cannot expand to"):
        decompress_snappy(varint(1 << 40) + b"abc")
    assert decompress_snappy(snappy(bytes(1 << 20))) == bytes(1 << 20)


@pytest.mark.slow
@settings(max_examples=examples(400))
@given(st.binary(max_size=80), st.integers(1, 300), st.sampled_from([decode_floats, decode_booleans, decode_strings]))
def test_arbitrary_bytes_decode_or_raise_corrupt_block(block: bytes, count: int, decode: object) -> None:
    with suppress(CorruptBlock):
        assert len(decode([b"\x10" + block], np.array([count]))) == count  # type: ignore[operator]
