"""Native histograms in tests: the notation of Prometheus' test scripts, remote write, and query results."""

from __future__ import annotations

import math
import re
from dataclasses import dataclass, field, replace

from dsdbd.model.histograms import messages

CUSTOM = -53
_HINTS = ("unknown", "reset", "not_reset", "gauge")


@dataclass(frozen=True)
class Histogram:
    """``positive`` and ``negative`` map bucket indexes to counts."""

    count: float = 0
    sum: float = 0
    schema: int = 0
    positive: dict[int, float] = field(default_factory=dict)
    negative: dict[int, float] = field(default_factory=dict)
    zeros: float = 0
    threshold: float = 0
    custom: tuple[float, ...] = ()
    hint: int = 0

    @staticmethod
    def parse(text):
        """Parse ``schema:1 sum:3 count:2 offset:-1 buckets:[1 1]``."""
        given = dict(re.findall(r"(\w+):\s*(\[[^\]]*\]|\S+)", text))

        def numbers(name):
            return tuple(map(float, given.get(name, "").strip("[]").split()))

        count, total, zeros, width = (float(given.get(key, 0)) for key in ("count", "sum", "z_bucket", "z_bucket_w"))
        sides = [dict(enumerate(numbers(f"{n}buckets"), int(given.get(f"{n}offset", 0)))) for n in ("", "n_")]
        hint = _HINTS.index(given.get("counter_reset_hint", "unknown"))
        return Histogram(
            count, total, int(given.get("schema", 0)), *sides, zeros, width, numbers("custom_values"), hint
        )

    def plus(self, other, sign=1):
        """Add or subtract a histogram whose schema is at least as fine."""
        sides = {"positive": dict(self.positive), "negative": dict(self.negative)}
        for name, buckets in sides.items():
            for index, count in getattr(other, name).items():
                place = math.ceil(index / 2 ** (other.schema - self.schema))
                buckets[place] = buckets.get(place, 0) + sign * count
        totals = {name: getattr(self, name) + sign * getattr(other, name) for name in ("count", "sum", "zeros")}
        return replace(self, **sides, **totals, threshold=max(self.threshold, other.threshold))

    def message(self, time_ms=0):
        """Return a float histogram, or an integer histogram if ``count`` is an integer."""
        one = messages.Histogram(sum=self.sum, schema=self.schema, zero_threshold=self.threshold, timestamp=time_ms)
        one.reset_hint, kind = self.hint, type(self.count)
        one.custom_values.extend(self.custom)
        setattr(one, f"count_{kind.__name__}", self.count)
        setattr(one, f"zero_count_{kind.__name__}", kind(self.zeros))
        for side in ("negative", "positive"):
            spans, end, previous = getattr(one, f"{side}_spans"), 0, 0
            for index, count in sorted(getattr(self, side).items()):
                if not spans or index > end:
                    spans.add(offset=index - end)
                spans[-1].length += 1
                if kind is int:
                    getattr(one, f"{side}_deltas").append(count - previous)
                else:
                    getattr(one, f"{side}_counts").append(count)
                end, previous = index + 1, count
        return one

    def numbers(self):
        """Return the numbers in a query result: the count, the sum, and four for each bucket."""

        def bound(index):
            return max(2 ** (index / 2**self.schema), self.threshold)

        edges, positive = [-math.inf, *self.custom, math.inf], sorted(self.positive.items())
        if self.schema == CUSTOM:
            buckets = [(0 if at else 3, edges[at], edges[at + 1], count) for at, count in positive if count]
        else:
            buckets = [(1, -bound(at), -bound(at - 1), count) for at, count in sorted(self.negative.items())[::-1]]
            buckets += [(3, -self.threshold, self.threshold, self.zeros)]
            buckets += [(0, bound(at - 1), bound(at), count) for at, count in positive]
        return (self.count, self.sum, *(number for bucket in buckets if bucket[3] for number in bucket))


def result_numbers(document):
    """Return the ``Histogram.numbers`` of a histogram in a response."""
    buckets = [number for bucket in document.get("buckets", ()) for number in bucket]
    return tuple(map(float, [document["count"], document["sum"], *buckets]))


def of_classic(counts, total):
    """Convert cumulative counts by bound to custom buckets. Return None if they decrease."""
    bounds = sorted(counts)
    sizes = [counts[bound] - (counts[bounds[at - 1]] if at else 0) for at, bound in enumerate(bounds)]
    if not all(size >= 0 for size in sizes):
        return None
    custom = tuple(bound for bound in bounds if bound < math.inf)
    return Histogram(counts[bounds[-1]], total, CUSTOM, {at: n for at, n in enumerate(sizes) if n}, custom=custom)


def random_series(choose, length):
    """Yield the samples of a counter histogram, which sometimes restarts with another layout."""
    total = None
    for _ in range(length):
        if total is None or choose.random() < 0.15:
            kind, center = choose.choice((int, float)), choose.randint(-12, 12)
            total = Histogram(kind(0), schema=choose.randint(-2, 4), threshold=choose.choice((0, 1e-30, 1e-30, 0.3)))
            if choose.random() < 0.15:
                total = Histogram(kind(0), schema=CUSTOM, custom=tuple(sorted(choose.sample(range(-2, 6), 4))))
        is_custom, sides = total.schema == CUSTOM, []
        for size in (choose.randint(0, 4), 0 if is_custom else choose.choice((0, 0, 2))):
            indexes = choose.sample(range(5) if is_custom else range(center - 6, center + 6), size)
            sides.append({index: choose.randint(0, 300) for index in indexes})
        zeros = 0 if is_custom else choose.choice((0, 0, 3))
        count = zeros + sum(sum(side.values()) for side in sides)
        yield (total := total.plus(Histogram(count, count * 1.5, total.schema, *sides, zeros)))
