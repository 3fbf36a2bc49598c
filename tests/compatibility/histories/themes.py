"""Seeded histories of raw points, built from the generators of the other differential tests.

A history contains requests that older releases reject. These are not sent to this version.
"""

from __future__ import annotations

import json
import math
import random
from collections.abc import Iterator

from tests.compatibility.histories.steps import Step, is_at_least, write
from tests.reference.histories import history as household_history
from tests.reference.histories.questions import COPIES
from tests.reference.promql import dataset as metrics
from tests.reference.promql import generator as promql_generator
from tests.reference.promql.api import labels_of
from tests.reference.promql.histograms import random_series
from tests.reference.statements import dataset
from tests.reference.statements.generator import Generator
from tests.sql_reference.data import new_tables
from tests.sql_reference.statements import ZONES, random_statement

CREATE = Step("change", "CREATE DATABASE d")
EXPORTS = (Step("export", "-format csv"), Step("export", "-format parquet"))
_SHOWS = ("DATABASES", "RETENTION POLICIES", "CONTINUOUS QUERIES", "MEASUREMENTS", "FIELD KEYS", "TAG KEYS", "SERIES")
_HISTOGRAM_QUERIES = (
    "histogram_quantile(0.9, sum by (le) (rate(rpc_bucket[10m])))",
    "histogram_quantile(0.5, rpc_bucket)",
    "rate(rpc_sum[10m]) / rate(rpc_count[10m])",
    "rpc_bucket",
    "histogram_quantile(0.9, rate(rpc[10m]))",
    "sum(rpc)",
)
_HISTOGRAM_STATEMENTS = (
    "SELECT last(value) FROM rpc_bucket GROUP BY *",
    "SELECT value FROM rpc_bucket WHERE host = 'a' GROUP BY le LIMIT 3",
    "SELECT * FROM rpc_bucket WHERE host = 'b' AND le = '+Inf'",
    "SELECT * FROM rpc_count, rpc_sum GROUP BY *",
    "SELECT count(*) FROM /^rpc_/",
    "SHOW TAG VALUES FROM rpc_bucket WITH KEY = le",
    "SHOW SERIES EXACT CARDINALITY FROM rpc_bucket",
)
_CALENDAR_CALLS = ("{}(v)", "difference({}(n))", "derivative({}(v))", "derivative({}(v), 1d)")
_INTERVAL_STATEMENTS = (
    (
        "SELECT count(*) FROM cpu"
        " WHERE time + INTERVAL '1 month' > '2021-04-01' OR time + INTERVAL '30 days' < '2021-02-01'"
    ),
    "SELECT max(time) - INTERVAL '1 day' AS a, min(time) - INTERVAL '24 hours' AS b FROM cpu",
    (
        "SELECT host, (SELECT count(*) FROM cpu WHERE host = o.host AND time > o.t - INTERVAL '1 day') AS n"
        " FROM (SELECT host, max(time) + INTERVAL '24 hours' AS t FROM cpu GROUP BY 1) o"
    ),
    (
        "SELECT time_bucket(INTERVAL '1 day', time) AS day, count(*) FROM cpu"
        " WHERE time > TIMESTAMPTZ '2021-04-01' - INTERVAL '24 hours' GROUP BY 1"
    ),
    (
        "SELECT w::VARCHAR, (SELECT count(*) FROM cpu WHERE time > TIMESTAMPTZ '2021-04-28' - w) AS n"
        " FROM (VALUES (INTERVAL '1 month'), (INTERVAL '30 days')) windows (w)"
    ),
)


def restart(rng: random.Random, kind: str = "restart") -> Step:
    return Step(kind, rng.choice(("SIGTERM", "SIGKILL")))


def shows() -> Iterator[Step]:
    return (Step("influxql", f"SHOW {what}") for what in _SHOWS)


def influxql(rng: random.Random, release: str, rounds: int = 4, reads: int = 100) -> Iterator[Step]:
    """Random InfluxQL on the edge cases of the data model, between all kinds of change."""
    generator = Generator(rng)
    yield from (Step("change", statement) for statement in dataset.SETUP)
    yield from (write(body.lines, db=body.database, rp=body.policy) for body in dataset.bodies())
    for number in range(rounds):
        for _ in range(4):
            yield from _change(generator)
        if number == rounds // 2:
            yield restart(rng, "upgrade")
        yield from (Step("influxql", generator.statement()) for _ in range(reads))
        yield Step("influxql", "SELECT * FROM d.long././ GROUP BY *")
        yield from shows()
    yield from EXPORTS if rounds > 1 else ()


def _change(generator: Generator) -> Iterator[Step]:
    rng, shape = generator.rng, generator.shape()
    name, field, tag = shape.name, rng.choice(shape.fields), rng.choice(sorted(shape.tags) or ["host"])
    alter, span = f"ALTER MEASUREMENT {name}", " AND ".join(generator.range(shape, both=True))
    look = f"SELECT * FROM {name}, renamed GROUP BY *"
    query = f"q{rng.randrange(1000)}"
    summary = f"SELECT mean({shape.floats[0]}), count({field}) INTO d.long.{query} FROM {name}"
    statements = rng.choice(
        (
            [f"DELETE FROM {name} WHERE {span} AND {generator.comparison(shape)}"],
            [f"DROP SERIES FROM {name} WHERE {tag} = '{rng.choice(shape.tags.get(tag, ('a',)))}'"],
            [f"{alter} RENAME TO renamed", look, f"ALTER MEASUREMENT renamed RENAME TO {name}"],
            [f"{alter} RENAME FIELD {field} TO other", look, f"{alter} RENAME FIELD other TO {field}"],
            [f"{alter} RENAME TAG {tag} TO place", look, f"{alter} RENAME TAG place TO {tag}"],
            [f"{alter} RENAME TAG {tag} VALUE '{shape.tags.get(tag, 'a')[0]}' TO 'moved'", look],
            [f"{alter} DROP FIELD {shape.fields[-1]}", look],
            ["DROP RETENTION POLICY long ON d", "SHOW RETENTION POLICIES", "UNDROP RETENTION POLICY long ON d"],
            ["DROP DATABASE e", "SHOW DATABASES", "UNDROP DATABASE e", "SELECT * FROM e.one.cpu"],
            [f"SELECT * INTO d.long.{query} FROM {name}{generator.where(shape)} GROUP BY *"],
            [f"{summary} WHERE {span} GROUP BY {generator.interval(shape)}, *"],
            [
                f"CREATE CONTINUOUS QUERY {query} ON d BEGIN {summary} GROUP BY time(1m), * END",
                f"BACKFILL CONTINUOUS QUERY {query} ON d FROM '1969-12-31' TO '1970-01-02'",
            ],
        )
    )
    for text in statements:
        yield Step("influxql" if text.startswith(("SHOW", "SELECT * FROM")) else "change", text)
    lines = [line for line in dataset.cpu() + dataset.random_hour() if rng.random() < 0.05]
    yield write([line.replace(".5", ".75") for line in lines])


def household(rng: random.Random, release: str) -> Iterator[Step]:
    """Many small measurements over many weeks, with deletes, copies and fields that change their type."""
    seed, is_typed = rng.randrange(2**32), rng.random() < 0.5
    is_typed &= is_at_least(release, "0.3.0")  # Earlier releases rejected or omitted the values of other types.
    history = household_history.History(seed, is_typed=is_typed, items=20, weeks=5)
    yield CREATE
    yield Step("change", f"CREATE RETENTION POLICY {COPIES} ON d DURATION INF REPLICATION 1")
    steps = list(history.steps(8))
    for number, step in enumerate(steps):
        if number == len(steps) // 2:
            yield restart(rng, "upgrade")
        match step:
            case household_history.Write(lines):
                yield write(lines)
            case household_history.Change(statement):
                yield Step("change", statement)
            case household_history.Restart():
                yield restart(rng)
            case household_history.Ask(statements):
                yield from (Step("influxql", statement) for statement in statements)
    yield rng.choice(EXPORTS)


def sql(rng: random.Random, release: str) -> Iterator[Step]:
    """Random SQL on sparse fields, changed types and time zone transitions."""
    tables = new_tables()
    yield CREATE
    for number in range(2):
        yield write([line for table in tables for line in table.write(rng, 200)])
        yield from (Step("change", table.delete(rng)) for table in tables)
        yield write([line for table in tables for line in table.write(rng, 20) + table.write_every_column(rng)])
        if number:
            yield restart(rng, "upgrade")
        for _ in range(60):
            one = random_statement(rng, tables)
            params = {"tz": one.zone} | ({"params": json.dumps(one.parameters)} if one.parameters else {})
            yield Step("sql", one.text, params, one.ordered)
    yield from (Step("sql", statement) for statement in _INTERVAL_STATEMENTS)
    for form in _CALENDAR_CALLS * 2:
        call = form.format(rng.choice(("mean", "sum", "min", "max", "first", "last")))
        span = "time >= '2020-12-01' AND time < '2022-01-01'"
        buckets = f"time({rng.choice(('1mo', '3mo', '1y'))}) tz('{rng.choice(ZONES)}')"
        yield Step("influxql", f"SELECT {call} FROM cpu WHERE {span} GROUP BY {buckets}")


def prometheus(rng: random.Random, release: str) -> Iterator[Step]:
    """Irregular scrapes with classic and native histograms, read in every language."""
    data = [(labels_of(labels), samples) for labels, samples in metrics.all_series(rng.randrange(2**32))]
    times_ms = range(metrics.START_S * 1000 + 500, metrics.END_S * 1000, 120_000)
    if is_at_least(release, "0.3.0"):
        for host in "ab":
            histograms = zip(times_ms, random_series(rng, len(times_ms)), strict=True)
            data.append((labels_of({"__name__": "rpc", "host": host}), list(histograms)))
    else:  # Version 0.2.0 stored no stale markers, NaN or infinities, and other bounds for native histograms.
        data = [(labels, [one for one in samples if math.isfinite(one[1])]) for labels, samples in data]
    yield CREATE
    middle_s = metrics.START_S + 2_400
    for is_late in (False, True):
        part = [(labels, [one for one in samples if (one[0] > middle_s * 1000) == is_late]) for labels, samples in data]
        yield Step("remote_write", f"the samples {'after' if is_late else 'until'} {middle_s}", data=part)
        if not is_late:
            yield restart(rng, "upgrade")
    low = rng.randrange(metrics.START_S, metrics.END_S)
    yield Step("change", f"DELETE WHERE host = '{rng.choice('bcd')}' AND time >= {low}s AND time < {low + 300}s")
    texts = [promql_generator.Generator(rng).expression().for_dsdb for _ in range(150)]
    for text in (*texts, *_HISTOGRAM_QUERIES):
        start, step = rng.randint(metrics.START_S, metrics.END_S), rng.choice((7, 15, 60, 97, 400))
        times = rng.choice(({"time": start}, {"start": start, "end": start + 20 * step, "step": step}))
        if is_at_least(release, "0.3.0"):
            yield Step("promql", text, {name: str(value) for name, value in times.items()})
    for name in ("level", "odd", "ops_total|owner", "latency_bucket", "rpc_bucket", "rpc_(count|sum)", "rpc"):
        yield Step("remote_read", f"{name} {rng.randint(metrics.START_S, middle_s)} {metrics.END_S}")
    yield from (Step("influxql", statement) for statement in _HISTOGRAM_STATEMENTS)
    yield Step("sql", "SELECT host, le, count(*), max(value) FROM rpc_bucket GROUP BY ALL")
    yield Step("sql", "SELECT * FROM rpc_count")
    kept = [(labels_of({"__name__": "kept"}), data[-1][1])]
    yield Step("remote_write", "the last series under another name", {"histograms": "classic"}, kept)
    yield from shows()
    yield from EXPORTS
    yield Step("change", "DELETE FROM kept_bucket WHERE le != '+Inf'")
    yield Step("influxql", "SELECT count(value) FROM kept_bucket GROUP BY le")
    yield Step("change", "DELETE FROM rpc_bucket WHERE le != '+Inf'")


def files(rng: random.Random, release: str) -> Iterator[Step]:
    """The manuals' DuckDB queries of the data files, after a large flush and a small flush of six metrics."""
    names, instances = [f"m{number}" for number in range(6)], 20

    def scrapes(name: str, seconds: range) -> Step:
        heads = [f"{name},__name__={name},instance=i{number}" for number in range(instances)]
        lines = [f"{head} value={rng.randrange(99)} {metrics.START_S + second}" for second in seconds for head in heads]
        return write(lines, precision="s")

    def rows(name: str, seconds: int) -> Step:
        source = f"read_parquet('data/d/autogen/*/{name}/*.parquet', union_by_name = true)"
        text = f"SELECT instance, time::VARCHAR AS time, value FROM {source}"
        if release == "0.4.0" and seconds > first:  # Its manual says that new rows can be in shared files.
            text += (
                " UNION SELECT split_part(series, 'instance=', 2), time::VARCHAR, float"
                f" FROM read_parquet('data/d/autogen/*/*/*.parquet', union_by_name = true) WHERE measurement = '{name}'"
            )
        return Step("parquet", text, data=seconds * instances)

    first = rng.randrange(830, 850)  # more than 16,384 values get a dedicated file
    yield CREATE
    yield from (scrapes(name, range(first)) for name in names)
    yield rows(names[-1], first)
    yield restart(rng, "upgrade")
    later = [line for name in names for line in scrapes(name, range(first, first + 10)).data]
    yield write(later, precision="s")
    yield Step("restart", "SIGTERM")  # instead of waiting for minutes without writes
    yield from (rows(name, first + 10) for name in rng.sample(names, 2))
