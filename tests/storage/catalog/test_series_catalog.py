"""Series IDs remain stable when a catalog entry switches from a short key list to an index."""

from __future__ import annotations

from concurrent.futures import ThreadPoolExecutor

import numpy as np
import pytest
from hypothesis import given
from hypothesis import strategies as st

from dsdbd.errors import CorruptData
from dsdbd.model.series import parse_key
from dsdbd.storage.catalog.series_catalog import CatalogEntry

KEYS = [f"m,host=h{number}{',zone=a' * (number % 2)}".encode() for number in range(20)]


@given(st.lists(st.sampled_from(KEYS), max_size=40), st.integers(0, 40))
def test_series_ids_are_assigned_in_arrival_order(sent: list[bytes], asked_at: int) -> None:
    entry, expected = CatalogEntry(), list(dict.fromkeys(sent))
    for place, key in enumerate(sent):
        if place == asked_at:
            assert len(entry.index) == len(set(sent[:place]))
        assert entry.number(key) == expected.index(key)
    numbers = np.arange(len(expected))
    assert (len(entry), entry.keys(numbers)) == (len(expected), expected)
    assert set(entry.tag_keys(numbers)) == {
        name for key in expected for name in ("host", "zone") if name.encode() in key
    }
    assert entry.numbers(sent or KEYS[:1]).tolist() == [expected.index(key) for key in sent] or not sent


def test_concurrent_threads_get_the_same_ids() -> None:
    for _ in range(50):
        entry = CatalogEntry()
        with ThreadPoolExecutor(4) as threads:
            found = list(
                threads.map(
                    lambda start, entry=entry: [entry.number(key) for key in KEYS[start:] + KEYS[:start]], range(4)
                )
            )
        by_key = [dict(zip(KEYS[start:] + KEYS[:start], numbers, strict=True)) for start, numbers in enumerate(found)]
        assert all(numbers == by_key[0] for numbers in by_key) and sorted(by_key[0].values()) == list(range(len(KEYS)))


@pytest.mark.slow
@pytest.mark.parametrize("shapes", [1, 3])
def test_series_ids_are_stable_when_index_is_built(shapes: int) -> None:
    entry = CatalogEntry()
    keys = [f"m,host=h{number}{',zone=a' * (number % shapes)}".encode() for number in range(5_000)]
    assert [entry.number(key) for key in keys] == list(range(5_000))
    assert entry.index.numbers(keys).tolist() == list(range(5_000))


@given(st.text("a,= \\\\ü", max_size=8).map(str.encode) | st.binary(max_size=5))
def test_only_valid_series_keys_get_an_id(key: bytes) -> None:
    entry = CatalogEntry()
    try:
        parse_key(key)
    except CorruptData:
        with pytest.raises(CorruptData):
            entry.number(key)
        assert len(entry) == 0
    else:
        assert entry.number(key) == 0
