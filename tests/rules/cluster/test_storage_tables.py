"""``system.storage``, ``system.tags`` and ``system.disks``, compared with ordinary queries and real file sizes."""

import asyncio
import json
import random
import time
from unittest.mock import Mock

import pyarrow as pa
import pytest

from dsdbd.sql.system_tables import SCHEMAS
from dsdbd.sql.system_tables.storage import MAX_ROWS
from tests.inprocess import sql_workers
from tests.live.daemons import wait_until

HOUR, DAY = 3600, 86400


def table(node, name):
    answer = node.get("/sql", q=f"SELECT * FROM system.{name}", format="jsonl")
    assert answer.status == 200, answer.body
    return [row for row in map(json.loads, answer.body.splitlines()) if row.get("database") != "_internal"]


def write(node, lines, db="d"):
    answer = node.write("\n".join(lines), db=db, precision="s", consistency="all")
    assert answer.status == 204, answer.body


def in_store(node, action):
    return node.call(lambda services: asyncio.to_thread(action, services.storage.opened))


def flush(*nodes):
    for node in nodes:
        in_store(node, lambda store: store.flush())


def file_bytes(nodes, db="d"):
    return sum(path.stat().st_size for node in nodes for path in (node.root / "data" / db).rglob("*.parquet"))


def assert_exact(node, now):
    counts, values = {}, {}
    for one in node.query("SELECT v FROM /./ GROUP BY *", db="d", epoch="s")["results"][0].get("series", ()):
        points, series, active = counts.get(one["name"], (0, 0, 0))
        counts[one["name"]] = points + len(one["values"]), series + 1, active + (one["values"][-1][0] > now - DAY)
        for key, value in one.get("tags", {}).items():
            if value:
                values.setdefault((one["name"], key), set()).add(value)
    rows, tags = [row for row in table(node, "storage") if row["measurement"]], table(node, "tags")
    assert {row["measurement"]: (row["points"], row["series"], row["active_series"]) for row in rows} == counts
    assert {(row["measurement"], row["tag"]): row["value_count"] for row in tags} == {
        label: len(some) for label, some in values.items()
    }
    for row in tags:
        examples = set(row["examples"].split(", "))
        assert len(examples & values[row["measurement"], row["tag"]]) == min(3, row["value_count"])


def random_lines(chance, start):
    for name in chance.sample(["cpu", "mem", r"two\ words", "<b>", "é"], 3):
        for host in chance.sample(range(40), chance.choice([1, 5, 30])):
            tags = f",host=h{host}" * (host > 0) + rf",a\=b=x\ {host % 7}" * (host % 2)
            # Long strings put a measurement into its own files.
            fields = f'v=1,text="{"x" * 2000}"' if name == "cpu" else "v=1,w=2i"
            yield from (f"{name}{tags} {fields} {start + tick}" for tick in range(5))


@pytest.mark.slow
@pytest.mark.parametrize(("seed", "count"), [(1, 1), (2, 3)])
def test_counts_equal_those_of_queries(cluster, seed, count):
    nodes, chance, now = cluster.grow(count), random.Random(seed), int(time.time())
    nodes[0].rows(f"CREATE DATABASE d WITH REPLICATION {min(2, count)}")
    cluster.barrier()
    for step in range(5):
        node = chance.choice(nodes)
        for age in (0, chance.choice([30, 400, 800])):
            write(node, random_lines(chance, now - age * DAY - HOUR + 5 * step))
        assert_exact(nodes[0], now)
        flush(*chance.sample(nodes, chance.randint(0, count)))
        deletes = (
            f"DROP SERIES WHERE host =~ /{step}/",
            "DROP MEASUREMENT mem",
            f"DELETE WHERE time < {now - 500 * DAY}s",
        )
        node.rows(deletes[step % 3], db="d")
        if step in (2, 3):
            (node.stop if step == 2 else node.kill)()
            node.start()
            cluster.advance(5)
        assert_exact(nodes[0], now)
    flush(*nodes)
    cluster.advance(10)
    assert sum(row["bytes"] for row in table(nodes[0], "storage")) == file_bytes(nodes) > 0
    if count > 1:
        nodes[2].kill()
        nodes[0].wait_down(nodes[2])
        assert_exact(nodes[0], now)
        for name in ("storage", "tags", "disks"):
            assert {row["unreachable"] for row in table(nodes[0], name)} == {nodes[2].address}


def test_overlapping_deletes_of_time_ranges(cluster):
    (node,), now = cluster.grow(1), int(time.time())
    node.rows("CREATE DATABASE d")
    write(node, [f"m,host=h{host} v=1,w=1 {tick * 10}" for host in range(5) for tick in range(50)])
    flush(node)
    for condition in ("time < 95s", "host = 'h1' AND time <= 200s", "time >= 150s AND time < 300s", "time > 290s"):
        node.rows(f"DELETE FROM m WHERE {condition}", db="d")
        assert_exact(node, now)


@pytest.mark.slow
def test_cold_shards_stay_cold_and_a_new_tag_shows_at_once(cluster):
    (node,), now = cluster.grow(1), int(time.time())
    node.rows("CREATE DATABASE d")
    write(node, [f"m,id=i{n} v=1 {year * 365 * DAY}" for year in range(3) for n in range(year * 500, 3000)])
    node.stop()
    node.start()
    write(node, [f"m,id=i{n} v=1 1" for n in (1, 3000)])
    write(node, [f"m,id=i{n} v=1 {now}" for n in range(2000, 9000)])
    assert [(row["points"], row["series"], row["active_series"]) for row in table(node, "storage")] == [
        (14502, 9000, 7000)
    ]
    assert [row["value_count"] for row in table(node, "tags")] == [9000]
    table(node, "disks")
    assert in_store(node, lambda store: sum(not shard.state.loaded for shard in store.shards())) >= 2


def test_rows_are_bounded_and_a_dropped_database_moves_to_the_disk(cluster):
    (node,) = cluster.grow(1)
    node.rows("CREATE DATABASE d")
    write(node, [f"m{n},t=a v=1 {tick}" for n in range(MAX_ROWS + 20) for tick in range(4)])
    write(node, [f"small,t={n} v=1 1" for n in range(2)])
    flush(node)
    rows, tags = table(node, "storage"), table(node, "tags")
    assert (len(rows), len(tags), tags[0]["measurement"]) == (MAX_ROWS + 1, MAX_ROWS, "small")
    assert [(row["measurement"], row["series"]) for row in rows[-2:]] == [("small", 2), (None, 21)]
    assert sum(row["bytes"] for row in rows) == file_bytes([node])
    node.rows("DROP DATABASE d")
    assert table(node, "storage") == table(node, "tags") == []
    assert table(node, "disks")[0]["dropped_bytes"] == file_bytes([node]) > 0


def history(days, end_days=0):
    chance, now = random.Random(1), int(time.time())
    return [f"m v={chance.random()} {now - age}" for age in range(end_days * DAY, int(days * DAY), 20)]


def growth(node):
    (row,), disk = table(node, "storage"), table(node, "disks")[0]
    return row["bytes_per_day"], disk["bytes_per_day"], disk["days_until_full"]


@pytest.mark.slow
def test_growth_needs_history_and_ignores_backfills(cluster):
    nodes = node, _ = cluster.grow(2, monitored=False)
    node.rows("CREATE DATABASE d WITH REPLICATION 2")
    write(node, history(402, 400))
    flush(*nodes)
    old_bytes = file_bytes(nodes)
    assert growth(node) == (0, 0, None)
    write(node, history(0.5)[:10])
    assert growth(node) == (None, None, None)
    flush(*nodes)
    assert growth(node) == (None, None, None)
    write(node, history(0.5)[10:])
    flush(*nodes)
    rate = (file_bytes(nodes) - old_bytes) / 0.5  # Both nodes use the same disk.
    assert growth(node)[:2] == pytest.approx((rate, rate), rel=0.02)
    disk = table(node, "disks")[0]
    reserve = node.call(lambda services: services.node.disks.disks["data"].reserve)
    assert disk["days_until_full"] == pytest.approx((disk["free_bytes"] - reserve) / rate, rel=0.02)


@pytest.mark.parametrize(("days", "share"), [(1.5, 1), (2.999, 0)])
def test_retention_ends_growth(cluster, days, share):
    (node,) = cluster.grow(1, monitored=False)
    node.rows("CREATE DATABASE d WITH DURATION 3d")
    write(node, history(days))
    assert growth(node) == (None, None, None)
    flush(node)
    rate, _, full = growth(node)
    assert full is None and rate / (file_bytes([node]) / days) == pytest.approx(share, abs=0.1)


@pytest.mark.slow
def test_downsampling_leaves_the_growth_of_summaries(cluster):
    (node,) = cluster.grow(1, monitored=False, settings={"retention": ['check-interval = "1s"']})
    node.rows("CREATE DATABASE d WITH SHARD DURATION 1d NAME p")
    write(node, history(5))
    flush(node)
    (raw,) = table(node, "storage")
    node.rows("ALTER RETENTION POLICY p ON d DOWNSAMPLE TO 1h AFTER 2d")
    wait_until(lambda: not any(one["pending"] for one in node.status()["downsampling"]), "downsampling", 120, 0.5)
    flush(node)
    (row,) = table(node, "storage")
    assert {one["database"] for one in table(node, "events") if one["kind"] == "downsampling"} == {"d"}
    assert row["series"] == 1 and 0.4 < row["points"] / raw["points"] < 0.62
    assert 0 < row["bytes_per_day"] < raw["bytes_per_day"] / 2
    assert row["bytes"] + table(node, "disks")[0]["dropped_bytes"] == file_bytes([node])


@pytest.mark.slow
def test_a_new_measurement_is_extrapolated_while_it_is_written(cluster):
    (node,), now = cluster.grow(1, monitored=False), int(time.time())
    node.rows("CREATE DATABASE d")
    write(node, history(2))
    for name, ages in {"runaway": range(HOUR), "ended": range(HOUR, 2 * HOUR), "burst": range(60)}.items():
        write(node, [f"{name} v={age} {now - age}" for age in ages])
    flush(node)
    factors = {row["measurement"]: row["bytes_per_day"] / row["bytes"] for row in table(node, "storage")}
    assert [factors[name] for name in ("runaway", "ended", "burst")] == pytest.approx([24, 1, 1], rel=0.05)


@pytest.mark.slow
def test_growth_is_unknown_until_every_replica_has_flushed(cluster):
    first, second = cluster.grow(2, monitored=False)
    first.rows("CREATE DATABASE d WITH REPLICATION 2")
    write(first, history(0.5))
    flush(first)
    assert growth(first)[0] is None
    flush(second)
    assert growth(first)[0] > 0


@pytest.mark.slow
def test_whole_tables_need_no_worker_and_equal_the_results_of_a_worker(cluster, monkeypatch):
    starts = Mock(wraps=sql_workers.start_sql_worker)
    monkeypatch.setattr(sql_workers, "start_sql_worker", starts)
    (node,) = cluster.grow(1)
    node.rows("CREATE DATABASE d")
    write(node, random_lines(random.Random(3), 1_000))
    flush(node)

    def read(statement, **params):
        answer = node.get("/sql", q=statement, format="arrow", **params)
        assert answer.status == 200, answer.body
        return pa.ipc.open_stream(answer.body).read_all()

    direct = {name: read(f"SELECT * FROM system.{name}") for name in SCHEMAS}
    assert not starts.called
    plain = {name: read(f"FROM system.{name}") for name in SCHEMAS}
    assert starts.called
    assert {name: one.schema for name, one in direct.items()} == {name: one.schema for name, one in plain.items()}
    for name in ("storage", "tags", "events"):
        assert direct[name].num_rows
        wait_until(lambda name=name: read(f"SELECT * FROM system.{name}") == read(f"FROM system.{name}"), name)

    assert node.get("/sql", q="SELECT * FROM system.tags", db="missing").status == 404
    node.rows("CREATE DATABASE other WITH NAME system")
    write(node, ["tags v=1 1"], db="other")
    assert read("SELECT * FROM system.tags", db="other").column_names == ["time", "v"]
