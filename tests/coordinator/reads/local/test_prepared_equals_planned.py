"""A prepared plan returns what a new plan returns, while the clock, the literals and the measurement change."""

from __future__ import annotations

import asyncio
import contextlib
import random
from collections import Counter
from typing import TYPE_CHECKING

import pytest
from msgspec.structs import replace

from dsdbd.coordinator.reads.cancellation import Cancellation
from dsdbd.influxql import ast, parse
from dsdbd.meta.state import Database, RetentionPolicy, Shard, ShardGroup
from dsdbd.query import StatementResult, encode_results_json, qualify_sources
from dsdbd.storage import ShardKey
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

PREPARED = (
    'SELECT sum(f) FROM "{m}" WHERE time > now() - 5h GROUP BY time(1h)',
    'SELECT sum(f) FROM "{m}" WHERE time > now() - 5h GROUP BY time(1h, 7m), host fill(0)',
    "SELECT count(f) FROM \"{m}\" WHERE host = '{host}' AND time >= today() - 1d AND time < today()",
    'SELECT last(*) FROM "{m}" WHERE now() - 30h < time AND time <= now()',
    'SELECT * FROM "{m}" WHERE time > now() - 3h AND time < now() + 1h',
    'SELECT * FROM "{m}" WHERE time >= {low} AND time < {high}',
    'SELECT * FROM "{m}" WHERE time > now() - 2h LIMIT 3',
    'SELECT difference(sum(f)) FROM "{m}" WHERE time >= today() GROUP BY time(2h) fill(0)',
    "SELECT f FROM \"{m}\" WHERE host = '{host}' OR host = 'c' AND time > now() - 4h",
)
OTHERS = (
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
"""Statements that a prepared plan would answer incorrectly, if it captured the time of an earlier request."""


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
async def filled_reader(directory: Path) -> AsyncIterator[SelectExecutor]:
    policies = {}
    for policy, first_id in (("p", 1), ("q", 1 + DAYS)):
        starts = {first_id + day: START_NS + day * DAY_NS for day in range(DAYS)}
        groups = tuple(ShardGroup(at, start, start + DAY_NS, (Shard(at, (1,)),)) for at, start in starts.items())
        policies[policy] = RetentionPolicy(policy, 0, DAY_NS, 1, groups)
    node = lone_node(directory, replace(state_of(), databases={"d": Database("d", "p", policies)}))
    node.config = replace(node.config, anti_entropy=replace(node.config.anti_entropy, enabled=False))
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


async def compare(reads: SelectExecutor, text: str, policy: str, now_ns: int) -> bool:
    """Assert that both paths agree; return whether a prepared plan was used."""
    (select,) = parse(text)
    assert isinstance(select, ast.Select)
    parts = await reads.select(qualify_sources(select, "d", lambda _: policy or "p"), now_ns, Cancellation())
    planned = encoded([series async for part in parts for series in part.series])
    prepared = reads.prepared.answer(text, "d", policy, now_ns, lambda _: True)
    assert prepared is None or encoded(prepared) == planned, f"{text} in {policy!r} at {now_ns}"
    return prepared is not None


@pytest.mark.parametrize("seed", [1, 2])
def test_prepared_plans_follow_the_request(tmp_path: Path, seed: int) -> None:
    async def run() -> Counter[str]:
        rng, now_ns, used = random.Random(seed), START_NS, Counter[str]()
        async with filled_reader(tmp_path) as reads:
            while (now_ns := now_ns + rng.randrange(3 * HOUR_NS)) < START_NS + DAYS * DAY_NS:
                for template in (*PREPARED, *OTHERS):
                    low = START_NS + rng.randrange(DAYS * DAY_NS)
                    text = template.format(
                        m=rng.choice(MEASUREMENTS), host=rng.choice("abc"), low=low, high=low + rng.randrange(DAY_NS)
                    )
                    used[template] += await compare(reads, text, rng.choice(("", "", "", "q")), now_ns)
        return used

    used = asyncio.run(run())
    assert [template for template in PREPARED if not used[template]] == []


def test_a_time_range_without_points_does_not_choose_the_plan_for_other_ranges(tmp_path: Path) -> None:
    def on_day(measurement: str, day: int) -> str:
        low = START_NS + day * DAY_NS
        return f'SELECT * FROM "{measurement}" WHERE time >= {low} AND time < {low + DAY_NS}'

    async def run() -> bool:
        async with filled_reader(tmp_path) as reads, asyncio.timeout(60):
            while not await compare(reads, on_day("gaps", 0), "", START_NS):
                await asyncio.sleep(0)
            # This caches the rows of all days, once the shards have been joined in the background.
            shards = reads.local_shards.find("d", "p", START_NS, START_NS + DAYS * DAY_NS)
            assert shards is not None
            while await asyncio.to_thread(shards.sets[0].renewed().settled, "strings") is None:
                await asyncio.sleep(0.01)
            await compare(reads, on_day("strings", 2), "", START_NS)
            return await compare(reads, on_day("strings", 3), "", START_NS)

    assert asyncio.run(run())
