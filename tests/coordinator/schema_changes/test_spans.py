"""Searches for overlapping spans agree with a comparison of all pairs."""

import numpy as np

from dsdbd.coordinator.schema_changes.spans import SpanBounds, SpanIndex, Spans


def random_spans(rng):
    count = rng.integers(1, 20)
    last_ns = rng.integers(-20, 20, count)
    return Spans(rng.choice([-(2**63), -1, 0, 2**63 - 1], count), last_ns - rng.choice([0, 0, 1, 9], count), last_ns)


def test_index_is_exact_and_bounds_miss_nothing():
    rng = np.random.default_rng(1)
    for _ in range(200):
        known, spans, bounds = random_spans(rng), random_spans(rng), SpanBounds()
        expected = [
            ((known.series == series) & (known.first_ns <= last_ns) & (known.last_ns >= first_ns)).any()
            for series, first_ns, last_ns in zip(*spans, strict=True)
        ]
        assert SpanIndex(known).overlaps(spans).tolist() == expected
        bounds.add(known)
        assert bounds.may_overlap(spans)[expected].all()
