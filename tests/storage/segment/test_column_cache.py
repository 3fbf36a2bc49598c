"""The cache of decoded columns and the pool of open files respect their size limits."""

from __future__ import annotations

import pytest

from dsdbd.storage.segment.column_cache import CachedColumn, ColumnCache, ReaderPool
from tests.storage.segment.test_segment_files import sample_rows


def column(file_id: int, name: str, first: int, stop: int, rows: int = 100) -> CachedColumn:
    return CachedColumn(file_id, name, first, stop, sample_rows(1, rows).fields["hits"])


def test_cache_is_bounded_and_retains_hot_entries() -> None:
    cache = ColumnCache(10 * 800)
    often = column(1, "a", 0, 1)
    cache.put(often)
    for group in range(1, 200):
        cache.put(column(1, "a", group, group + 1))
        assert cache.get(1, "a", [0]) == {0: often}
        assert cache.stats()["cache_bytes"] <= 10 * 800
    kept = cache.get(1, "a", list(range(200)))
    assert len(kept) == 10 and max(kept) == 199
    assert cache.missing(1, "a", [0, 1]) == [1]
    cache.put(column(2, "a", 0, 8))
    cache.drop(1)
    assert list(cache.get(2, "a", [7, 8])) == [7] and cache.get(1, "a", [0]) == {}
    assert cache.stats()["cache_bytes"] == 800


@pytest.mark.slow
def test_repeated_scans_larger_than_the_cache_still_get_hits() -> None:
    cache = ColumnCache(100 * 800)
    found = 0
    for _ in range(10):
        for group in range(130):
            found += len(cache.get(1, "a", [group]))
            if cache.missing(1, "a", [group]):
                cache.put(column(1, "a", group, group + 1))
                cache.get(1, "a", [group])
            assert cache.stats()["cache_bytes"] <= 100 * 800
    assert found > 9 * 130 // 2
    others = [column(2, "a", group, group + 1) for group in range(20)]
    for one in others:
        cache.put(one)
    assert len(cache.get(2, "a", list(range(20)))) == 20


def test_duplicate_and_oversized_columns_are_not_cached() -> None:
    cache = ColumnCache(1000)
    cache.put(column(1, "a", 0, 1))
    assert cache.stats()["cache_bytes"] == 0
    cache = ColumnCache(8000)
    for _ in range(3):
        cache.put(column(1, "a", 0, 4))
        cache.put(column(1, "a", 3, 5))
    assert cache.stats()["cache_bytes"] == 800 and cache.stats()["cache_extents"] == 1


def test_cached_column_replaces_its_parts() -> None:
    cache = ColumnCache(8000)
    other, whole = column(1, "a", 8, 9), column(1, "a", 0, 8, rows=300)
    for part in (column(1, "a", 0, 2), column(1, "a", 2, 3), other, column(1, "b", 0, 1)):
        cache.put(part)
    cache.put(whole)
    assert cache.get(1, "a", [0, 2, 7, 8]) == {0: whole, 2: whole, 7: whole, 8: other}
    assert cache.stats()["cache_bytes"] == 800 + 2400 + 800 and cache.stats()["cache_extents"] == 3
    cache.put(column(1, "a", 7, 10))
    assert cache.get(1, "a", [7]) == {7: whole}


class Reader:
    def __init__(self) -> None:
        self.closed = False

    def close(self) -> None:
        self.closed = True


def test_open_files_are_bounded_and_used_by_one_thread_at_a_time() -> None:
    files = ReaderPool(2)
    readers = [Reader() for _ in range(4)]
    for file_id, reader in zip((1, 1, 2, 3), readers, strict=True):
        files.put_back(file_id, reader)
    assert [reader.closed for reader in readers] == [True, True, False, False] and len(files) == 2
    assert files.take(1) is None and files.take(2) is readers[2] and files.take(2) is None
    files.put_back(2, readers[2])
    files.drop(2)
    assert readers[2].closed and len(files) == 1 and files.take(3) is readers[3]
