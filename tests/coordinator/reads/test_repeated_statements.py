"""Cached statements and plans on the event loop return what a new plan returns in a thread."""

from __future__ import annotations

import asyncio
import contextlib
import random
from collections import Counter
from typing import TYPE_CHECKING

import pytest
from msgspec.structs import replace

from dsdbd.coordinator.reads import query_threads
from dsdbd.coordinator.reads.cancellation import Cancellation
from dsdbd.errors import RequestError
from dsdbd.influxql import ast, parse
from dsdbd.influxql.parser.statements import parse as parse_anew
from dsdbd.meta.state import Database, RetentionPolicy, Shard, ShardGroup
from dsdbd.query import StatementResult, encode_results_json, qualify_sources
from dsdbd.query.plan import planner
from dsdbd.storage import ShardKey
from tests.helpers.examples import by_profile
from tests.helpers.lone_node import lone_node, services_of, state_of
from tests.storage.storage_model import make_batch, open_store

if TYPE_CHECKING:
    from collections.abc import AsyncIterator, Iterable
    from pathlib import Path

    from dsdbd.coordinator.reads.select_executor import SelectExecutor
    from dsdbd.query import SeriesBlock, SeriesRows

HOUR_NS = 3600 * 10**9
DAY_NS = 24 * HOUR_NS
START_NS = 20_000 * DAY_NS
DAYS = 6
"""Each day is a shard group."""

STATEMENTS = (
    'SELECT sum(f) FROM "{m}" WHERE time > now() - 5h GROUP BY time(1h)',
    'SELECT sum(f) FROM "{m}" WHERE time > now() - 5h GROUP BY time(1h, 7m), host fill(0)',
    "SELECT count(f) FROM \"{m}\" WHERE host = '{host}' AND time >= today() - 1d AND time < today()",
    'SELECT last(*) FROM "{m}" WHERE now() - 30h < time AND time <= now()',
    'SELECT * FROM "{m}" WHERE time > now() - 3h AND time < now() + 1h',
    'SELECT * FROM "{m}" WHERE time >= {low} AND time < {high}',
    'SELECT * FROM "{m}" WHERE time > now() - 2h LIMIT 3',
    'SELECT difference(sum(f)) FROM "{m}" WHERE time >= today() GROUP BY time(2h) fill(0)',
    "SELECT f FROM \"{m}\" WHERE host = '{host}' OR host = 'c' AND time > now() - 4h",
    'SELECT mean(f), last(f) FROM "{m}" WHERE host =~ /^({host}|c)$/ AND time >= {low} AND time <= {high} GROUP BY *',
    'SELECT first(*) FROM "{m}" WHERE host !~ /^{host}$/ AND time >= {low} GROUP BY time(3h) fill(1.0) LIMIT 5',
    'SELECT sum(f) FROM "{m}" WHERE time > now() - 5h GROUP BY time(1h, now())',
    'SELECT sum(f) FROM "{m}" WHERE time > now() - 5h GROUP BY host, time(1h, (now()))',
    'SELECT count(f) FROM "{m}" WHERE now() - today() > 12h',
    'SELECT count(f) FROM "{m}" WHERE time > now() - 1d AND (f > 50 OR now() - today() < 9h)',
    'SELECT count(f) FROM "{m}" WHERE time < now() - 2d OR time > now() - 3h',
    'SELECT count(f) FROM "{m}" WHERE (time) > now() - 9h',
    "SELECT count(f) FROM \"{m}\" WHERE time > today() GROUP BY time(6h) tz('Asia/Kolkata')",
    'SELECT max(sum) FROM (SELECT sum(f) FROM "{m}" WHERE time > now() - 5h GROUP BY time(1h, now()))',
    'SELECT sample(f, 2) FROM "{m}" WHERE time > now() - 9h',
)
"""Statements whose plans depend on the clock, the literals and the schema."""


def rows_of(measurement: str, day: int, policy: str) -> list[tuple[str, int, dict[str, object]]]:
    """Return the points of one day. Measurements differ in their fields, and some have days without points."""
    times = [(hour, START_NS + day * DAY_NS + hour * HOUR_NS + 1) for hour in range(24)]
    value = float(day + (100 if policy == "q" else 0))
    if measurement == "dense":
        return [("ab"[hour % 2], time, {"f": value + hour * 3}) for hour, time in times]
    if measurement == "growing":
        return [("a", time, {"f": value, **({"i": hour} if day >= 3 else {})}) for hour, time in times]
    fields = {"s": "x"} if measurement == "strings" else {"f": value}
    return [("a", time, fields) for _, time in times] if day != 2 else []


MEASUREMENTS = ("dense", "growing", "strings", "gaps")


@contextlib.asynccontextmanager
async def filled_reader(directory: Path, **limits: int) -> AsyncIterator[SelectExecutor]:
    policies = {}
    for policy, first_id in (("p", 1), ("q", 1 + DAYS)):
        starts = {first_id + day: START_NS + day * DAY_NS for day in range(DAYS)}
        groups = tuple(ShardGroup(at, start, start + DAY_NS, (Shard(at, (1,)),)) for at, start in starts.items())
        policies[policy] = RetentionPolicy(policy, 0, DAY_NS, 1, groups)
    node = lone_node(directory, replace(state_of(), databases={"d": Database("d", "p", policies)}))
    node.config = replace(node.config, anti_entropy=replace(node.config.anti_entropy, enabled=False))
    node.config = replace(node.config, cluster=replace(node.config.cluster, **limits))
    store = open_store(directory)
    try:
        for policy in policies.values():
            for day, group in enumerate(policy.shard_groups):
                for name in MEASUREMENTS:
                    if rows := rows_of(name, day, policy.name):
                        key = ShardKey("d", policy.name, group.id)
                        await asyncio.wrap_future(store.submit(key, make_batch(1, rows, name)))
        yield services_of(node, store).reader
    finally:
        await node.peers.close()
        await asyncio.to_thread(store.close)


def encoded(series: Iterable[SeriesRows | SeriesBlock]) -> bytes:
    return b"".join(encode_results_json([StatementResult(0, list(series))], epoch="ns"))


async def result_of(reads: SelectExecutor, select: ast.Statement, policy: str, now_ns: int) -> bytes | str:
    assert isinstance(select, ast.Select)
    try:
        parts = await reads.select(qualify_sources(select, "d", lambda _: policy), now_ns, Cancellation())
        return encoded([series async for part in parts for series in part.series])
    except RequestError as error:
        return error.message


@pytest.mark.parametrize("seed", by_profile(quick=[1], full=[1, 2]))
def test_cached_plans_match_fresh_plans(tmp_path: Path, monkeypatch: pytest.MonkeyPatch, seed: int) -> None:
    counts, expand_fields = Counter[str](), planner.expand_fields

    def counted(*arguments):
        counts["planned"] += 1
        return expand_fields(*arguments)

    async def compare(reads: SelectExecutor, text: str, policy: str, now_ns: int) -> None:
        with monkeypatch.context() as patch:
            patch.setattr(planner, "expand_fields", counted)
            cached = await result_of(reads, parse(text)[0], policy, now_ns)
        with monkeypatch.context() as patch:
            patch.setattr(planner, "_select_list_key", lambda *_: None)
            patch.setattr(query_threads, "SMALL_QUERY_VALUES", -1)
            assert cached == await result_of(reads, parse_anew(text)[0], policy, now_ns), f"{text} at {now_ns}"
        counts["compared"] += 1

    async def run() -> None:
        rng, now_ns = random.Random(seed), START_NS
        async with filled_reader(tmp_path) as reads:
            while (now_ns := now_ns + rng.randrange(6 * HOUR_NS)) < START_NS + DAYS * DAY_NS:
                for template in STATEMENTS:
                    low = START_NS + rng.randrange(DAYS * DAY_NS)
                    text = template.format(
                        m=rng.choice(MEASUREMENTS), host=rng.choice("abc"), low=low, high=low + rng.randrange(DAY_NS)
                    )
                    await compare(reads, text, rng.choice("pppq"), now_ns)

    asyncio.run(run())
    assert counts["planned"] < counts["compared"] / 2


@pytest.mark.parametrize("limits", [{}, {"max_select_point": 999, "max_select_series": 9, "max_select_buckets": 999}])
def test_only_small_statements_run_on_the_event_loop(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, limits: dict[str, int]
) -> None:
    in_threads, run_in_thread = [], query_threads.QueryThreads.run

    def counted(self, *arguments):
        in_threads.append(arguments)
        return run_in_thread(self, *arguments)

    monkeypatch.setattr(query_threads.QueryThreads, "run", counted)
    recent = "FROM dense WHERE host =~ /^(a|b)$/ AND time > now() - 1d"
    small = [f"SELECT mean(f) {recent} GROUP BY time(1h), host", f"SELECT last(f) {recent}", f"SELECT * {recent}"]
    large = [f"SELECT holt_winters(mean(f), 2, 0) {recent} GROUP BY time(4h)", "SELECT count(f) FROM /e/"]
    if not limits:
        large.append(f"SELECT mean(f) {recent} GROUP BY time(1s)")

    async def run() -> None:
        async with filled_reader(tmp_path, **limits) as reads:
            for text in (*small, *large):
                for _ in range(2):  # The first query may have to sort new rows.
                    in_threads.clear()
                    assert b"values" in await result_of(reads, parse(text)[0], "p", START_NS + DAYS * DAY_NS)
                assert bool(in_threads) == (text in large), text

    asyncio.run(run())
