"""The bounds that are stored for exponential histograms are enough to add up series with different bounds."""

from __future__ import annotations

import bisect
import math
import random
from collections import Counter
from collections.abc import Callable

import pytest
from opentelemetry.proto.collector.metrics.v1.metrics_service_pb2 import ExportMetricsServiceRequest as Request

from dsdbd.inputs.otlp.points import points_of
from dsdbd.model.histograms.classic import classic_samples
from dsdbd.model.histograms.messages import TimeSeries

Buckets = dict[int, int]
"""Counts by bucket index. As in Prometheus, bucket i ends at 2 ** (i / 2 ** schema)."""
Convert = Callable[[int, float, int, Buckets, Buckets], dict[float, float]]


def native(schema: int, threshold: float, zeros: int, negative: Buckets, positive: Buckets) -> dict[float, float]:
    histogram: dict[str, object] = {"schema": schema, "zero_threshold": threshold, "zero_count_float": zeros}
    for side, buckets in (("negative", negative), ("positive", positive)):
        indexes = sorted(buckets)
        gaps = [index - before - 1 for before, index in zip([-1, *indexes], indexes, strict=False)]
        histogram[f"{side}_spans"] = [{"offset": gap, "length": 1} for gap in gaps]
        histogram[f"{side}_counts"] = [buckets[index] for index in indexes]
    histogram["count_float"] = zeros + sum(negative.values()) + sum(positive.values())
    (message,) = TimeSeries(histograms=[histogram]).histograms
    return {float(bound): value for _, bound, value in classic_samples(message) if bound}


def otlp(scale: int, threshold: float, zeros: int, negative: Buckets, positive: Buckets) -> dict[float, float]:
    point: dict[str, object] = {"time_unix_nano": 1, "scale": scale, "zero_threshold": threshold, "zero_count": zeros}
    for side, buckets in (("negative", negative), ("positive", positive)):
        if buckets:
            counts = [buckets.get(index, 0) for index in range(min(buckets), max(buckets) + 1)]
            point[side] = {"offset": min(buckets) - 1, "bucket_counts": counts}
    point["count"] = zeros + sum(negative.values()) + sum(positive.values())
    metric = {"name": "m", "exponential_histogram": {"data_points": [point]}}
    (points,) = points_of(Request(resource_metrics=[{"scope_metrics": [{"metrics": [metric]}]}])).points  # type: ignore[list-item]
    fields = {name: column.values[0] for name, column in points.fields.items() if name != "__histogram__"}
    return {math.inf if name == "count" else float(name): value for name, value in fields.items()}


def completed(stored: dict[float, float], bound: float) -> float | None:
    """Return the count up to a bound as a query derives it, or None if it is unknown."""
    bounds = sorted(stored)
    at = bisect.bisect_left(bounds, bound)
    below = stored[bounds[at - 1]] if at else 0
    return stored[bounds[at]] if bounds[at] == bound or stored[bounds[at]] == below else None


@pytest.mark.slow
@pytest.mark.parametrize("convert", [native, otlp])
def test_counts_are_exact_at_every_bound_of_the_schema(convert: Convert) -> None:
    choose = random.Random(35)
    for _ in range(300):
        schema, threshold = choose.randint(-3, 3), choose.choice([0, 2.0**-128, 0.25, 0.3, 3])
        values = [choose.choice([-1, 0, 1, 1]) * 2 ** choose.uniform(-9, 9) for _ in range(choose.randrange(8))]
        negative, positive = (
            Counter(math.ceil(math.log2(sign * value) * 2**schema) for value in values if sign * value > threshold)
            for sign in (-1, 1)
        )
        stored = convert(schema, threshold, sum(abs(value) <= threshold for value in values), negative, positive)
        powers = [2.0**exponent for exponent in range(-24, 25, 1 << max(-schema, 0))]
        others = [sign * power for power in powers if power >= threshold for sign in (-1, 1)]
        for bound in [*stored, *others]:
            assert completed(stored, bound) == sum(value <= bound for value in values), (schema, threshold, values)
