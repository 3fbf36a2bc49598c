"""The shortcut for removing metric names has the same result as the general merge."""

import itertools
import random

import numpy as np
import pytest

from dsdbd.promql.evaluation.vector import Vector

PAIRS = ([None, ("A", "1")], [None, ("__name__", "x"), ("__name__", "y")], [None, ("pod", "a"), ("pod", "b")])
LABELS = [tuple(filter(None, pairs)) for pairs in itertools.product(*PAIRS)]


@pytest.mark.parametrize("seed", range(5))
def test_distinct_unnamed_equals_unnamed(seed):
    choose, of_one_metric = random.Random(seed), [one for one in LABELS if one[:1] == (("__name__", "x"),)]
    for candidates in (LABELS, of_one_metric) * 20:
        labels = choose.sample(candidates, choose.randrange(len(candidates) + 1))
        present = np.eye(len(labels), dtype=np.bool_)  # Series with equal labels never collide.
        vector = Vector(labels, np.diag(np.arange(1.0, len(labels) + 1)), present)
        found, expected = vector.distinct_unnamed(), vector.unnamed()
        assert found.labels == expected.labels
        assert np.array_equal(found.values, expected.values) and np.array_equal(found.present, expected.present)
