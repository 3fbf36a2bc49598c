"""Seeded histories in which noisy gauges, counters and states are downsampled and then read."""

from __future__ import annotations

import math
import random
from collections import defaultdict
from collections.abc import Iterator
from dataclasses import replace
from typing import Any

from tests.compatibility.histories.steps import Step, write
from tests.compatibility.histories.themes import EXPORTS, restart, shows
from tests.helpers.line_text import field_text
from tests.reference.promql.api import labels_of
from tests.reference.promql.histograms import random_series
from tests.rules.downsampling.history import DAY, HOUR, RAW_FROM, clause

START, END = RAW_FROM - 6 * HOUR, RAW_FROM + HOUR
GAUGES, STATES = ("load", "solar", "temp"), {"door": ("open", "mode", "level"), "relay": ("closed", "phase")}
Readings = dict[str, set[tuple[int, Any]]]

# A condition on time replaces "@". "?" marks the queries that need raw points if the summaries cannot decide them.
_INFLUXQL = (
    "SELECT {call}({gauge}) FROM house WHERE @",
    "SELECT {call}({gauge}), count(total) FROM house WHERE @ GROUP BY time({bucket}), host",
    "SELECT {gauge}, total FROM house WHERE @ GROUP BY host",
    "SELECT solar / load FROM house WHERE @",
    "SELECT load {operator} solar FROM house WHERE @ GROUP BY *",
    "SELECT abs({gauge}) FROM house WHERE @",
    "SELECT {math}(load) FROM house WHERE @ AND host = 'a'",
    "SELECT mean(solar) / mean(load), abs({call}(temp)) FROM house WHERE @ GROUP BY time({bucket})",
    "SELECT {transformation}({gauge}) FROM house WHERE @ GROUP BY host",
    "SELECT non_negative_derivative({call}(total), 1s) FROM house WHERE @ GROUP BY time({bucket}), host",
    "SELECT derivative(mean({gauge})) FROM house WHERE @ GROUP BY time({bucket})",
    "SELECT moving_average({gauge}, 3) FROM house WHERE @ GROUP BY host",
    "SELECT sum(x) FROM (SELECT non_negative_difference(total) AS x FROM house GROUP BY *) WHERE @",
    "SELECT {call}(x) FROM (SELECT mean({gauge}) AS x FROM house WHERE @ GROUP BY time({bucket}), host)",
    "SELECT x * 2 FROM (SELECT load - solar AS x FROM house WHERE @)",
    "SELECT last({gauge}), total FROM house WHERE @ GROUP BY host",
    "SELECT * FROM {measurement} WHERE @ GROUP BY * ORDER BY time DESC LIMIT 5",
    "SELECT count({state}), first({state}), last({state}) FROM {measurement} WHERE @ GROUP BY time({bucket})",
    "SELECT integral({gauge}) FROM house WHERE @ GROUP BY host",
    "?SELECT percentile({gauge}, 99) FROM house WHERE @",
    "?SELECT load FROM house WHERE @ AND load > 500",
    "SELECT load FROM house WHERE @ AND load < 30000",
    "SHOW TAG VALUES WITH KEY = host WHERE @",
)
_SQL = (
    "SELECT host, {aggregate}({gauge}), count(*) FROM house WHERE @ GROUP BY host",
    "SELECT date_trunc('{unit}', time), {aggregate}({gauge}) FROM house WHERE @ GROUP BY 1",
    "SELECT host, last({gauge}) FROM house WHERE @ GROUP BY host",
    "SELECT time, host, solar / load, abs(temp) FROM house WHERE @",
    "SELECT time, host, least(greatest(load, 400), 600) FROM house WHERE @",
    "SELECT time, host, total - lag(total) OVER (PARTITION BY host ORDER BY time) FROM house WHERE @",
    "SELECT time, {state} FROM {measurement} WHERE @",
    "SELECT min(time), max(time), count(DISTINCT host) FROM house WHERE @",
    "?SELECT time, host FROM house WHERE @ AND load > 500",
)
_PROMQL = (
    "power",
    "abs(balance)",
    "balance / power",
    "power {operator} balance",
    "clamp(power, 400, 600)",
    "clamp_min(balance, 0)",
    "{math}(power)",
    "sum(rate(ops_total[{bucket}]))",
    "increase(ops_total[{bucket}]) / power",
    "{aggregate}_over_time(power[{bucket}])",
    "{aggregate}_over_time(rate(ops_total[5m])[3h:1h])",
    "delta(balance[{bucket}])",
    "up",
    "avg_over_time(up[{bucket}])",
    "histogram_quantile(0.9, sum by (le) (rate(wait_bucket[{bucket}])))",
    "histogram_quantile(0.9, sum by (le) (rate(rpc_bucket[1h])))",
    "power[2h]",
    "?power > 500",
    "?quantile_over_time(0.99, power[1h])",
)


def downsampled(rng: random.Random, release: str) -> Iterator[Step]:
    """Hourly summaries of six hours, followed by an hour of raw points."""
    readings: Readings = defaultdict(set)
    stored = "stored" if release == "0.3.0" else "same"  # Later versions divide the points into other summaries.
    yield Step("change", "CREATE DATABASE d WITH SHARD DURATION 1d")
    yield write(list(_lines(rng, readings)), precision="s")
    yield Step("remote_write", "gauges, a counter, a state and histograms", data=list(_metrics(rng)))
    yield Step("downsample", f"ALTER RETENTION POLICY autogen ON d {clause()}")
    yield restart(rng, "upgrade")
    yield from _reads(rng, release, readings)
    yield Step("change", f"DELETE FROM house WHERE host = 'b' AND time >= {START}s AND time < {START + HOUR}s")
    yield Step("change", "CREATE RETENTION POLICY copies ON d DURATION INF REPLICATION 1")
    yield Step("change", "SELECT * INTO d.copies.copy FROM house GROUP BY *", rule=stored)
    yield Step("change", "ALTER MEASUREMENT house RENAME TAG host VALUE 'b' TO 'c'")
    yield write([f"house,host=a load=1.5 {END + DAY}"], precision="s")
    yield from _reads(rng, release, readings)
    yield Step("influxql", "SELECT count(load), mean(solar), max(temp) FROM d.copies.copy GROUP BY host")
    yield from (step for step in shows() if "RETENTION" not in step.text)
    yield replace(rng.choice(EXPORTS), rule=stored)


def _lines(rng: random.Random, readings: Readings) -> Iterator[str]:
    def line(key: str, second: int, **fields: Any) -> str:
        for name, value in fields.items():
            readings[name].add((second, value))
        return f"{key} {','.join(f'{name}={field_text(value)}' for name, value in fields.items())} {second}"

    for offset, host in enumerate("ab"):
        total = 0
        for second in range(START + offset, END, 20):
            total = rng.randrange(5) if rng.random() < 0.002 else total + rng.randrange(100)
            load, solar = round(rng.uniform(300, 700), 1), round(rng.uniform(100, 700), 1)
            temp = round(3 * math.sin(second / 2000) + rng.gauss(0, 0.3), 2)
            yield line(f"house,host={host}", second, load=load, solar=solar, temp=temp, total=total)
    is_open, level = False, 0
    for second in range(START, END, 20):
        is_open ^= rng.random() < 0.01
        level = rng.randrange(4) if rng.random() < 0.01 else level
        yield line("door", second, open=is_open, mode=("day", "night")[second // 5000 % 2], level=level)
        yield line("relay", second, closed=rng.random() < 0.5, phase=rng.choice(("idle", "heat", "cool")))


def _metrics(rng: random.Random) -> Iterator[tuple[Any, Any]]:
    times_ms = range(START * 1000 + 500, END * 1000, 30_000)
    for host in "ab":
        values = {
            "power": [round(rng.uniform(300, 700), 1) for _ in times_ms],
            "balance": [round(rng.gauss(0, 50), 1) for _ in times_ms],
            "ops_total": [number % 500 * 10 + rng.randrange(10) for number in range(len(times_ms))],
            "up": [float(number % 300 > 10) for number in range(len(times_ms))],
        }
        for name, own in values.items():
            yield labels_of({"__name__": name, "host": host}), list(zip(times_ms, own, strict=True))
    for share, bound in enumerate(("0.5", "2", "+Inf"), 1):
        counts = [(time_ms, number * share * 5 + rng.randrange(5)) for number, time_ms in enumerate(times_ms)]
        yield labels_of({"__name__": "wait_bucket", "le": bound}), counts
    yield labels_of({"__name__": "rpc"}), list(zip(times_ms[::20], random_series(rng, 99), strict=False))


def _reads(rng: random.Random, release: str, readings: Readings) -> Iterator[Step]:
    """Yield every form of query once. Version 0.3.0 estimated only in PromQL; an option selects its other results."""
    for step in _queries(rng, readings):
        may_fail, plain = step.text.startswith("?"), replace(step, text=step.text.removeprefix("?"))
        if release != "0.3.0":
            yield plain
            continue
        if step.kind != "promql":
            yield replace(plain, params=step.params | {"downsampled": "stored"}, rule="stored")
        if not may_fail:
            yield replace(plain, rule="estimate")


def _queries(rng: random.Random, readings: Readings) -> Iterator[Step]:
    def bounds(*, is_aligned: bool) -> tuple[int, int]:
        low, high = START + rng.randrange(2) * HOUR, START + rng.choice((4, 5, 7)) * HOUR
        return (low, high) if is_aligned else (low + rng.randrange(60, 3500), high - rng.randrange(60, 3500))

    def text_of(form: str, condition: str, *, is_aligned: bool = False) -> str:
        measurement = rng.choice(sorted(STATES))
        return form.replace("@", condition.format(*bounds(is_aligned=is_aligned or rng.random() < 0.5))).format(
            aggregate=rng.choice(("count", "sum", "avg", "min", "max")),
            bucket=rng.choice(("5m", "20m", "1h", "2h")),
            call=rng.choice(("count", "sum", "mean", "min", "max", "spread", "stddev", "first", "last")),
            gauge=rng.choice(GAUGES),
            math=rng.choice(("sqrt", "ln", "round", "floor")),
            measurement=measurement,
            operator=rng.choice("+-*"),
            state=rng.choice(STATES[measurement]),
            transformation=rng.choice(("difference", "derivative", "non_negative_difference", "cumulative_sum")),
            unit=rng.choice(("minute", "hour", "day")),
        )

    seconds, span = {"epoch": "s"}, "time >= {}s AND time < {}s"
    for form in _INFLUXQL:
        yield Step("influxql", text_of(form, span), seconds)
    for name in ("first", "last"):
        for measurement, field in (("house", "load"), ("house", "temp"), ("door", "open"), ("relay", "phase")):
            text = f"SELECT {name}({field}) FROM {measurement} WHERE {span.format(*bounds(is_aligned=False))}"
            yield Step("influxql", text, seconds, readings=frozenset(readings[field]))
    for measurement, fields in STATES.items():
        for field in fields:
            text = text_of(f"SELECT {field} FROM {measurement} WHERE @", span)
            yield Step("influxql", text, seconds, readings=frozenset(readings[field]))
    for form in _SQL:
        yield Step("sql", text_of(form, "time >= to_timestamp({}) AND time < to_timestamp({})"))
    for form in _PROMQL:
        low, high = bounds(is_aligned=rng.random() < 0.5)
        is_instant = form.endswith("]") or rng.random() < 0.3
        times = {"time": high} if is_instant else {"start": low, "end": high, "step": rng.choice((600, HOUR))}
        yield Step("promql", text_of(form, ""), {name: str(value) for name, value in times.items()})
    for name in ("power", "ops_total", "up"):
        yield Step("remote_read", "{} {} {}".format(name, *bounds(is_aligned=False)))
