"""Previously seen lists of series keys are resolved to series IDs without looking up each key."""

from __future__ import annotations

import msgspec
from hypothesis import given, settings
from hypothesis import strategies as st

from dsdbd.storage.index.known_keys import EncodedKeys, KnownKeys
from dsdbd.storage.index.series_index import SeriesIndex
from tests.helpers.examples import examples

LISTS = st.lists(
    st.lists(st.integers(0, 300).map(lambda number: f"m,a={number % 7},id=x{number}".encode()), max_size=150),
    max_size=6,
)


def block_of(keys: list[bytes], known: KnownKeys, measurement: str = "m") -> EncodedKeys:
    return EncodedKeys(msgspec.msgpack.encode(keys), len(keys), 1, measurement, known)


@settings(max_examples=examples(60))
@given(LISTS, st.booleans())
def test_encoded_keys_get_the_same_ids_as_plain_keys(lists: list[list[bytes]], ahead: bool) -> None:
    known = KnownKeys(max_bytes=1 << 20)
    index, plain = SeriesIndex(), SeriesIndex()
    for keys in [*lists, *lists]:
        block = block_of(keys, known)
        if ahead:
            block.parse_new()
        assert list(block) == keys and len(block) == len(keys)
        assert index.numbers(block).tolist() == plain.numbers(keys).tolist()
    assert list(index.keys) == list(plain.keys)


def test_the_cache_of_key_lists_is_bounded() -> None:
    known = KnownKeys(max_bytes=4 * 250)
    first, second, third = ([f"m,id={block}-{row}".encode() for row in range(100)] for block in range(3))
    index = SeriesIndex()
    for keys in (first, second, third):
        index.numbers(block_of(keys, known))
    assert [block_of(keys, known).numbers() is not None for keys in (first, second, third)] == [False, True, True]
    # The cache key includes the measurement.
    assert block_of(third, known, "other").numbers() is None
