"""The compiled lookups of series IDs and column IDs equal their Python implementations."""

from __future__ import annotations

import random
import sys
from collections.abc import Sequence

import numpy as np
import pytest

from dsdbd.storage.blocks.value_table import column_numbers
from dsdbd.storage.index.key_numbers import KeyNumbers, PlainKeyNumbers
from tests.helpers.samples import samples_of_rows
from tests.helpers.tools import NOT_COMPILED

compiled = pytest.importorskip("dsdbd.model.compiled_samples", reason=NOT_COMPILED)


def found(table: KeyNumbers, keys: Sequence[bytes]) -> list[int]:
    numbers, unknown = table.find(keys)
    assert unknown == numbers.tolist().count(-1)
    return numbers.tolist()


@pytest.mark.parametrize("seed", range(3))
def test_compiled_table_equals_dictionary(seed: int) -> None:
    choose = random.Random(seed)
    table, reference = compiled.CompiledKeyNumbers(), PlainKeyNumbers()
    for _ in range(200):
        keys = [b"m,host=%d" % choose.randrange(3_000) for _ in range(choose.choice([0, 1, 31, 32, 33, 200]))]
        assert found(table, tuple(keys)) == found(reference, keys)
        pairs = [(key, choose.choice([0, 2**32 - 1, choose.randrange(1_000)])) for key in keys[::2]]
        is_cleared = choose.random() < 0.02
        for one in (table, reference):
            one.clear() if is_cleared else one.update(iter(pairs))
        assert (found(table, keys), len(table)) == (found(reference, keys), len(reference))


def test_keys_with_equal_hashes_are_distinguished() -> None:
    by_hash: dict[int, bytes] = {}
    keys = (b"m,host=%d" % number for number in range(2**32))
    second = next(key for key in keys if by_hash.setdefault(hash(key) % 2**32, key) is not key)
    first, table = by_hash[hash(second) % 2**32], compiled.CompiledKeyNumbers()
    table.update([(first, 1)])
    assert found(table, [first, second]) == [1, -1]
    table.update([(second, 2)])
    assert found(table, [first, second]) == [1, 2]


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


@pytest.mark.parametrize("seed", range(3))
def test_compiled_column_ids_equal_the_reference(seed: int) -> None:
    choose = random.Random(seed)
    samples = samples_of_rows(
        (b"m%d,host=%d" % (choose.randrange(9), choose.randrange(9)), 0, {choose.choice("ab"): 1.0}) for _ in range(300)
    )
    fields = np.array([choose.randrange(2**31) for _ in samples.fields])
    series = np.array([choose.randrange(2**32) for _ in samples.keys])
    wanted = column_numbers(fields[samples.field_of], series[samples.key_of])
    assert compiled.pack_columns(samples, fields, series).tolist() == wanted.tolist()
    with pytest.raises(ValueError, match="no key or field"):
        compiled.pack_columns(samples, fields, series[:-1])
