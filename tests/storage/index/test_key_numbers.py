"""The compiled table of series IDs behaves like a dictionary."""

from __future__ import annotations

import random
import sys

import pytest

from dsdbd.storage.index.key_numbers import PlainKeyNumbers

compiled = pytest.importorskip("dsdbd.model.compiled_samples")


@pytest.mark.parametrize("seed", range(3))
def test_compiled_table_equals_dictionary(seed: int) -> None:
    choose = random.Random(seed)
    table, reference = compiled.CompiledKeyNumbers(), PlainKeyNumbers()
    for _ in range(200):
        keys = [b"m,host=%d" % choose.randrange(3_000) for _ in range(choose.choice([0, 1, 31, 32, 33, 200]))]
        assert table.find(tuple(keys)).tolist() == reference.find(keys).tolist()
        pairs = [(key, choose.choice([0, 2**32 - 1, choose.randrange(1_000)])) for key in keys[::2]]
        is_cleared = choose.random() < 0.02
        for one in (table, reference):
            one.clear() if is_cleared else one.update(iter(pairs))
        assert (table.find(keys).tolist(), len(table)) == (reference.find(keys).tolist(), len(reference))


def test_keys_with_equal_hashes_are_distinguished() -> None:
    by_hash: dict[int, bytes] = {}
    keys = (b"m,host=%d" % number for number in range(2**32))
    second = next(key for key in keys if by_hash.setdefault(hash(key) % 2**32, key) is not key)
    first, table = by_hash[hash(second) % 2**32], compiled.CompiledKeyNumbers()
    table.update([(first, 1)])
    assert table.find([first, second]).tolist() == [1, -1]
    table.update([(second, 2)])
    assert table.find([first, second]).tolist() == [1, 2]


def test_keys_are_released() -> None:
    key, table = b"m,host=%d" % 1, compiled.CompiledKeyNumbers()
    before = sys.getrefcount(key)
    table.update([(key, 1), (key, 2)])
    table.update((b"%d" % number, number) for number in range(100))
    assert sys.getrefcount(key) == before + 1
    table.clear()
    assert sys.getrefcount(key) == before
    table.update([(key, 1)])
    del table
    assert sys.getrefcount(key) == before
