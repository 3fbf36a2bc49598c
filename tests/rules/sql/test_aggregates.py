"""SQL and InfluxQL aggregates return the same results, whether or not the queried node owns the data."""

from __future__ import annotations

import math
import random
from collections.abc import Iterator
from itertools import product
from typing import Any

import pyarrow as pa
import pytest

from tests.helpers.examples import by_profile
from tests.inprocess.cluster import InProcessCluster
from tests.live.daemons import Daemon

HOUR_NS = 3_600 * 10**9
START_NS = 1_577_836_800 * 10**9
FUNCTIONS = (
    {"count": "count({f})", "sum": "sum({f})", "mean": "avg({f})", "min": "min({f})", "max": "max({f})"},
    {
        "spread": "max({f}) - min({f})",
        "stddev": "stddev({f})",
        "median": "median({f})",
        "first": "arg_min({f}, time)",
        "last": "arg_max({f}, time)",
    },
)
"""SQL equivalents by InfluxQL function name. The first group is pushed down to the owners in both languages."""
CONDITIONS = (
    "time >= '2020-01-01T05:00:00Z' AND time < '2020-01-11T00:00:00Z'",
    "time > '2020-01-02T03:04:05Z' AND time < '2020-01-03T00:00:00Z' AND host = 'h1'",
    "time >= '2020-01-01T00:00:00Z' AND time < '2020-01-11T00:00:00Z' AND (host = 'h0' OR rack = 'r1') AND n < 50",
)
GROUPS: dict[str, tuple[str, ...]] = {"": (), "host": ("host",), "time(1h)": ("t",), "time(1d), rack": ("t", "rack")}


@pytest.fixture(scope="module")
def nodes(tmp_path_factory: pytest.TempPathFactory) -> Iterator[tuple[Daemon, Daemon]]:
    """A node that owns shards in half of the shard groups, and a node that owns no shards."""
    with InProcessCluster(tmp_path_factory.mktemp("sql")) as cluster:
        first, _, third = cluster.grow(3)
        first.query("CREATE DATABASE db WITH DURATION INF REPLICATION 1")
        chance = random.Random(7)
        lines = []
        for step, host in product(range(24 * 10), range(4)):
            time_ns = START_NS + step * HOUR_NS + chance.randrange(HOUR_NS)
            tags = f",host=h{host}" + (f",rack=r{host % 2}" if host else "")
            fields = [f"v={chance.uniform(-50, 50)!r}"] if chance.random() < 0.8 else []
            fields += [f"n={chance.randrange(100)}i"] if chance.random() < 0.7 or not fields else []
            lines.append(f"cpu{tags} {','.join(fields)} {time_ns}")
        first.write("\n".join(lines), db="db")
        cluster.barrier()
        yield first, third


def sql_rows(node: Daemon, text: str, shards: str = "") -> list[dict[str, Any]]:
    answer = node.get("/sql", q=text, db="db", format="arrow", shards=shards)
    assert answer.status == 200, answer.body
    with pa.ipc.open_stream(answer.body) as reader:
        return reader.read_all().to_pylist()


@pytest.mark.slow
@pytest.mark.parametrize("group", GROUPS)
def test_sql_and_influxql_aggregates_match(nodes: tuple[Daemon, Daemon], group: str) -> None:
    compared, keys = 0, GROUPS[group]
    time = f"date_trunc('{'day' if '1d' in group else 'hour'}', time) AS t"
    every_case = list(product(CONDITIONS, ("v", "n"), FUNCTIONS))
    # These cases contain every pair of condition, field and function group.
    cases = by_profile(quick=[every_case[number] for number in (0, 3, 5, 6, 8, 11)], full=every_case)
    for condition, field, functions in cases:
        columns = [time if key == "t" else key for key in keys]
        columns += [text.format(f=field) + f" AS {name}" for name, text in functions.items()]
        text = f"SELECT {', '.join(columns)} FROM cpu WHERE {condition}" + (
            f" GROUP BY {', '.join(keys)}" if keys else ""
        )
        calls = ", ".join(f"{name}({field})" for name in functions)
        by = f" GROUP BY {group}{' fill(none)' if 'time' in group else ''}" if group else ""
        answer = nodes[0].query(f"SELECT {calls} FROM cpu WHERE {condition}{by}", db="db", epoch="s")
        expected = {
            tuple(one.get("tags", {}).get(key) or (row[0] if key == "t" else None) for key in keys): row[1:]
            for one in answer["results"][0].get("series", [])
            for row in one["values"]
        }
        for node in nodes:
            found = {
                tuple(int(row[key].timestamp()) if key == "t" else row[key] for key in keys): row
                for row in sql_rows(node, text)
                if row[next(iter(functions))]  # SQL also has groups without a value
            }
            assert found.keys() == {key for key, row in expected.items() if row[0]}, text
            for key, row in found.items():
                for name, value in zip(functions, expected[key], strict=True):
                    if value is None or row[name] is None:
                        assert value == row[name], (text, key, name)
                    else:
                        assert math.isclose(float(row[name]), value, rel_tol=1e-9, abs_tol=1e-9), (text, key, name)
            compared += len(found)
    assert compared >= len(cases) * len(nodes)


@pytest.mark.slow
def test_per_shard_queries_return_every_row_once(nodes: tuple[Daemon, Daemon]) -> None:
    shards = [str(row["shard_id"]) for row in sql_rows(nodes[0], "SELECT * FROM system.shards WHERE database = 'db'")]
    for node in nodes:
        for text in ("SELECT count(v) AS n FROM cpu", "SELECT n FROM cpu"):
            parts = [sum(row["n"] or 0 for row in sql_rows(node, text, shard)) for shard in shards]
            assert sum(parts) == sum(row["n"] or 0 for row in sql_rows(node, text)) > max(parts) > 0


def test_inequality_joins_avoid_nested_loops(nodes: tuple[Daemon, Daemon]) -> None:
    for join in ("ASOF JOIN cpu b ON a.host = b.host AND a.time >= b.time", "JOIN cpu b ON a.time >= b.time"):
        (row,) = sql_rows(nodes[0], f"EXPLAIN SELECT count(*) FROM cpu a {join}")
        assert "Join" in row["explain_value"] and "Nested" not in row["explain_value"]
