"""A flush finds the same series keys with and without the cache that writes fill."""

from __future__ import annotations

import random

import numpy as np

from dsdbd.storage.blocks.value_table import column_numbers
from dsdbd.storage.catalog.series_catalog import SeriesCatalog
from dsdbd.storage.measurement.column_names import series_keys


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
