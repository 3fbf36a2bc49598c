"""Every possible series is in exactly one batch."""

import random

import pytest

from dsdbd.promql.batching.partition import Batch
from tests.reference.promql.api import labels_of

PLAIN = ("a", "b", "ab", "0", ".", "|", "(", "]", "^", " ", "\x00", "é", "\ud7ff", "\U0010ffff", "x" * 250)
ESCAPED = ("\n", "\\", "\ufdd0")


def divided(series, share):
    pending = [Batch({}).with_examples(series, ())]
    while pending:
        batch = pending.pop()
        if batch.is_divisible() and batch.share > share:
            pending += reversed(batch.split(share))
        else:
            yield batch


def contains(batch, labels):
    return all(one.matches(labels.get(one.name, "")) for one in batch.matchers)


@pytest.mark.slow_except(seed=[5])
@pytest.mark.parametrize("seed", range(12))
def test_batches_are_a_partition(seed):
    choose, pieces = random.Random(seed), PLAIN + ESCAPED * (seed % 2)
    prefix, pieces = choose.choice(("", "pod-", "y" * 2000)), choose.sample(pieces, choose.choice((2, 5, 15)))

    def value():
        return prefix * (choose.random() < 0.97) + "".join(choose.choices(pieces, k=choose.randint(1, 3)))

    series = [{name: value() for name in "abc" if choose.random() < 0.8} for _ in range(100)]
    batches = list(divided(map(labels_of, series[:30]), choose.choice((0.001, 0.2))))
    assert len(batches) >= 5
    assert all(contains(batch, one) for batch in batches for one in batch.examples)
    assert {sum(contains(batch, one) for batch in batches) for one in series} == {1}


def test_batches_follow_the_series_key():
    series = sorted(labels_of({"job": f"j{number % 3}", "pod": f"p{number}"}) for number in range(900))
    batches = list(divided(series[::-1], 0.02))
    assert [labels_of(one) for batch in batches for one in batch.examples] == series
    assert len(batches) <= 60
    assert max(len(batch.matchers) for batch in batches) <= 6
