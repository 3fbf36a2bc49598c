"""A flush finds the same series keys with and without the cache that writes fill."""

from __future__ import annotations

import random

import numpy as np
import pytest

from dsdbd.storage.blocks.value_table import column_numbers
from dsdbd.storage.catalog.series_catalog import SeriesCatalog
from dsdbd.storage.measurement.column_names import series_keys

pytestmark = pytest.mark.slow


def test_cached_keys_match_the_index() -> None:
    chance, catalog, expected = random.Random(1), SeriesCatalog(), {}
    for turn in range(300):
        place = chance.randrange(5)
        name, key = f"m{place}", b"m%d,host=h\\ %d" % (place, chance.randrange(20))
        if chance.random() < 0.05:
            numbers = catalog.entry(name).numbers([key])
        else:
            numbers = catalog.series_numbers([key, key], lambda places, name=name: [name] * len(places))
        expected[int(column_numbers(np.int64(place), numbers)[0])] = key
        if turn == 150:
            catalog.sample_keys.clear()
        packed = sorted(expected)
        assert series_keys(np.array(packed), "m{}".format, catalog) == [expected[one] for one in packed]


def test_mixed_writes_get_the_ids_of_their_keys() -> None:
    chance, catalog = random.Random(2), SeriesCatalog()
    for turn in range(60):
        names = [f"m{chance.randrange(6)}" for _ in range(chance.randrange(1, 100))]
        keys = [f"{name},tag{chance.randrange(2)}=h{chance.randrange(80)}".encode() for name in names]
        numbers = catalog.series_numbers(keys, lambda places, names=names: [names[place] for place in places])
        assert numbers.tolist() == [
            catalog.entry(name).numbers([key])[0] for name, key in zip(names, keys, strict=True)
        ]
        owners = np.array([catalog.fields.measurement(name) for name in names])
        assert catalog.sample_keys.keys_of(column_numbers(owners, numbers)) == keys
        if turn % 10 == 9:
            assert catalog.entry(names[0]).index.keys[int(numbers[0])] == keys[0]
            catalog.sample_keys.clear()
