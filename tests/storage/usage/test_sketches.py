"""Sketches, compared with Python sets."""

import random

import numpy as np
import pyarrow as pa
import pytest

from dsdbd.storage.inventory.tags import TagTable
from dsdbd.storage.usage.sketches import Sketches, SketchUnion


def sketched(series):
    keys = pa.array([f"m,a={n // 200},b={n % 200},id={at}-{n}".encode() for at, n in series], pa.large_binary())
    measurements = np.array([at for at, _ in series])
    return Sketches.of([str(at) for at in range(measurements.max() + 1)], measurements, TagTable().plus_keys(keys))


@pytest.mark.slow
def test_unions_have_the_documented_accuracy():
    sizes = [60_000, 16_384, *[1_500] * 30, *[1_200] * 20, 1_024, 256, 1]
    every = [(at, n) for at, size in enumerate(sizes) for n in range(size)]
    random.Random(1).shuffle(every)
    parts = [sketched(every[start : start + 60_000]) for start in range(0, len(every), 50_000)]
    series, tags = (SketchUnion(some).result() for some in zip(*parts, strict=True))
    for sketches, key, exact, error in ((series, "", 1_024, 0.03), (tags, "id", 256, 0.06)):
        counts = [sketches.counts()[str(at), key] for at in range(len(sizes))]
        assert counts[0] == pytest.approx(sizes[0], rel=3 * 0.008) and counts[1] == sizes[1]
        assert all(count == size for count, size in zip(counts, sizes, strict=True) if size <= exact)
        assert 0 < np.sqrt(np.mean((np.array(counts) / sizes - 1)[32:52] ** 2)) < 1.5 * error
        assert len(sketches.entries) < 8 * len(every) * 0.75
    for (name, key), examples in tags.without({"0", "7"}).examples_by_label().items():
        assert key != "id" or {text.partition("-")[0] for text in examples} == {name}


def test_hashes_never_change():
    assert [one.entries.hex() for one in sketched([(0, 1)])] == [
        "fd38db5c88000000",
        "b15f2d79080000006b87e19b3f010000d711c8a604020000",
    ]
