"""Predicates on tag columns agree with an evaluation of each series in Python."""

import random
import re

import numpy as np
import pytest

from dsdbd.model.predicate import AllOf, AnyOf, TagEquals, TagMatches
from dsdbd.model.scan import TagColumn
from dsdbd.storage.blocks.tag_filter import matching

VALUES = {"zone": 2, "job": 8, "pod": 500}


def random_predicate(chance, depth):
    if depth and chance.random() < 0.7:
        parts = tuple(random_predicate(chance, depth - 1) for _ in range(chance.randrange(4)))
        return chance.choice((AllOf, AnyOf))(parts)
    key, negated = chance.choice([*VALUES, "missing"]), chance.random() < 0.4
    if chance.random() < 0.5:
        return TagEquals(key, chance.choice(("", "0", "1", "7")), negated)
    return TagMatches(key, chance.choice(("^$", "1", "^[0-3]", "[02468]$", "^(|1.*)$")), negated)


def is_true(predicate, series):
    if isinstance(predicate, TagEquals):
        return (series.get(predicate.key, "") == predicate.value) != predicate.negated
    if isinstance(predicate, TagMatches):
        return bool(re.search(predicate.pattern, series.get(predicate.key, ""))) != predicate.negated
    return (all if isinstance(predicate, AllOf) else any)(is_true(part, series) for part in predicate.parts)


@pytest.mark.slow
@pytest.mark.parametrize("count", [1, 10, 300])
def test_random_predicates(count):
    chance, tags = random.Random(count), {}
    series = [
        {key: str(chance.randrange(size)) for key, size in VALUES.items() if chance.random() < 0.8}
        for _ in range(count)
    ]
    for key in VALUES:
        values = sorted({one[key] for one in series if key in one})
        codes = [values.index(one[key]) if key in one else -1 for one in series]
        tags[key] = TagColumn(np.array(codes, np.int32), values)
    for _ in range(300):
        predicate = random_predicate(chance, 3)
        assert matching(predicate, tags, count).tolist() == [is_true(predicate, one) for one in series], predicate
