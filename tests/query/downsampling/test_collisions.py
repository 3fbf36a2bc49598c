"""The search for collisions agrees with a comparison of all pairs of values."""

import random

import numpy as np
import pytest

from dsdbd.model.columns import Column, Points
from dsdbd.model.field_type import FieldType
from dsdbd.model.summary_fields import state_field
from dsdbd.query.downsampling.collisions import colliding_rows, collisions_within


def table(series, field, time_ns, age, value):
    fields = {field: Column(FieldType.FLOAT, np.array([value]))}
    if age:
        fields[state_field("firstage", field, FieldType.FLOAT)] = Column(FieldType.INTEGER, np.array([age]))
    return Points(series[0], [series.encode()], np.zeros(1, np.int32), np.array([time_ns]), fields)


def collide(one, other):
    (_, _, time_ns, age, _), (_, _, other_ns, other_age, _) = one, other
    overlap = time_ns - age <= other_ns and other_ns - other_age <= time_ns
    return one[:2] == other[:2] and overlap and age + other_age > 0 and one != other


@pytest.mark.slow
def test_random_writes():
    rng = random.Random(1)
    choices = ("m,k=a", "m,k=b", "n"), "vw", range(-4, 5), (0, 0, 1, 3), (1.0, 2.0)
    for _ in range(200):
        rows = [tuple(map(rng.choice, choices)) for _ in range(rng.randrange(1, 20))]
        rows += rng.choices(rows, k=2)
        found = colliding_rows(collisions_within([table(*row) for row in rows]), len(rows))
        assert found.tolist() == [any(collide(one, other) for other in rows) for one in rows]
