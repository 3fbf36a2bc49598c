"""Prepared plans, cached schemas and series, and ``last()`` from the newest shards do not change any result."""

import random
from collections import Counter

import pytest

from dsdbd import query
from dsdbd.coordinator.reads.parsed_select import Panels
from dsdbd.coordinator.reads.shard_choice import ShardChoice
from dsdbd.query.plan.prepared import PreparedSelect
from dsdbd.storage.index.series_index import SeriesIndex
from dsdbd.storage.reading import shard_scan
from dsdbd.storage.reading.shard_set import ShardSet
from dsdbd.storage.shard.schema import ShardSchema
from tests.helpers.examples import by_profile
from tests.rules.downsampling.history import write
from tests.rules.pruning import data
from tests.rules.pruning.data import DAY, START

DAYS = 10
RANGE = "time >= {low}s AND time <= {high}s"
PANELS = [
    f'SELECT mean(v) FROM "{{m}}" WHERE (host =~ /^{{host}}$/) AND {RANGE} GROUP BY time(1d)',
    f"SELECT sum(v), max(w) FROM \"{{m}}\" WHERE {RANGE} AND host != '{{host}}' GROUP BY time(2d, 1h), * fill(0)",
    "SELECT * FROM \"{m}\" WHERE time > {low}s AND (host = '{host}' OR rack = '1') AND (v > 3 AND time < {high}s)",
    f'SELECT difference(max(v)) FROM "{{m}}" WHERE {RANGE} GROUP BY time(1d), rack fill(none)',
    "SELECT count(*) FROM \"{m}\" WHERE time > '2024-04-0{day}' AND status != 'ok' tz('Asia/Kolkata')",
    "SELECT v FROM \"{m}\" WHERE host = '{host}' OR host = 'c' AND time > {low}s ORDER BY time DESC LIMIT 2",
    'SELECT count(v) FROM "{m}" WHERE time > {low} AND time < {high}s',
    'SELECT last(v) FROM "{m}"',
    "SELECT last(w) * 2 FROM \"{m}\" WHERE host = '{host}' AND time < {high}s",
    f"SELECT last(v), last(w) FROM \"{{m}}\" WHERE host = '{{host}}' AND {RANGE}",
    'SELECT last(v), last(w) FROM "{m}" fill(7)',
    'SELECT last(v), rack, w FROM "{m}" WHERE v < 3',
    "SELECT last(v) FROM \"{m}\" WHERE status != 'ok'",
    'SELECT last(v), count(w) FROM "{m}"',
    'SELECT last(v) FROM "{m}" GROUP BY host',
    'SELECT last(v) FROM "{m}" WHERE host =~ /^({host}|c)$/ GROUP BY host',
    'SELECT last(v), last(w) FROM "{m}" WHERE host =~ /^({host}|c)$/ GROUP BY host',
    'SELECT last(*) FROM "{m}"',
]


def random_line(rng):
    name, day = rng.choice("mn"), rng.randrange(DAYS)
    tags = f"host={rng.choice('abcd')}" + rng.choice(["", "", f",rack={day % 3}"])
    others = rng.choice(["", "", ",w=1.5", ',status="ok"', ',status="bad"']) if rng.randrange(DAYS) >= day else ""
    return f"{name},{tags} v={rng.randrange(9)}{'i' * (name == 'n')}{others} {START + day * DAY + rng.randrange(3)}"


def plain_result(node, text):
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(Panels, "bind", lambda *_: None)
        patch.setattr(ShardChoice, "cached_schema", lambda *_, **__: None)
        patch.setattr(SeriesIndex, "selection", lambda index, name, wanted, select: index.subset(name, select(wanted)))
        return node.get("/query", q=text, db="d", prune="false").json


def count_results(monkeypatch, counts, owner, name):
    function = getattr(owner, name)

    def counted(*arguments, **options):
        result = function(*arguments, **options)
        counts[name] += result is not None
        return result

    monkeypatch.setattr(owner, name, counted)


@pytest.mark.slow
@pytest.mark.parametrize("size", [1, 3])
def test_panels_match_the_plain_path_while_the_data_changes(cluster, monkeypatch, size):
    rng, nodes, used = random.Random(size), data.start(cluster, size), Counter()
    nodes[0].rows(f"CREATE DATABASE d WITH REPLICATION {min(size, 2)} SHARD DURATION 1d")
    count_results(monkeypatch, used, PreparedSelect, "plan")
    count_results(monkeypatch, used, ShardChoice, "cached_schema")
    for step in range(by_profile(quick=24, full=80)):
        write(nodes[0], [random_line(rng) for _ in range(4)], "d")
        if step % 8 == 7:
            removal = [
                "DELETE FROM m WHERE host = 'a'",
                "DROP MEASUREMENT n",
                f"DELETE WHERE time > {START + 6 * DAY}s",
            ]
            nodes[0].rows(removal[step // 8 % 3], db="d", consistency="all")
        cluster.barrier()
        for panel in PANELS:
            low, high = (START + day * DAY + rng.randrange(3) for day in (rng.choice([0, 0, 5]), rng.choice([5, 9, 9])))
            values = {"m": rng.choice("mmmn"), "host": rng.choice("abz"), "day": rng.randint(1, 9)}
            text, node = panel.format(low=low, high=high, **values), rng.choice(nodes)
            assert node.get("/query", q=text, db="d").json == plain_result(node, text), text
    assert min(used["plan"], used["cached_schema"]) > 20, used


@pytest.mark.slow
@pytest.mark.parametrize("size", [1, 2])
def test_a_refreshed_panel_notices_each_new_or_removed_column(cluster, monkeypatch, size):
    rng, nodes, kept = random.Random(size), data.start(cluster, size), Counter()
    nodes[0].rows("CREATE DATABASE d WITH REPLICATION 1 SHARD DURATION 1d PARTITION BY host")
    keeps = ShardSet.keeps_columns
    monkeypatch.setattr(ShardSet, "keeps_columns", lambda *a: kept.update([found := keeps(*a)]) or found)
    panels = ["SELECT count(*) FROM {} GROUP BY *", "SELECT last(v) FROM {} AND k != 'x'", "SELECT * FROM {}"]
    for step in range(by_profile(quick=120 // size, full=120)):
        name, second = f"m{step // 15}", START + step + rng.choice([0, 0, 0, DAY])
        tag, field = rng.choice([("", "")] * 6 + [(",k=x", ""), (",t=x", ""), ("", ",w=1"), ("", ',s="x"')])
        write(nodes[0], [f"{name},host={host}{tag} v={step}{field} {second}" for host in "abcd"], "d")
        for removal in ["", f"DELETE FROM {name} WHERE time = {second}s"][: 1 + (bool(tag or field) and step % 2)]:
            if removal:
                nodes[0].rows(removal, db="d")
            for panel in panels:
                text = panel.format(f"{name} WHERE host = 'a' AND time < {START + rng.choice([1, 1, 2]) * DAY}s")
                results = [node.get("/query", q=text, db="d").json for node in nodes]
                assert results == [plain_result(nodes[0], text)] * size, text
    assert min(kept[True], kept[False]) > 10, kept


@pytest.mark.parametrize(("host", "value", "shards"), [("new", 19, 1), ("older", 15, 8), ("oldest", 0, 20)])
def test_last_reads_only_the_newest_shards(cluster, monkeypatch, host, value, shards):
    node, touched = cluster.add().start(), set()
    node.rows("CREATE DATABASE d WITH SHARD DURATION 1d")
    lines = [f"m,host=new v={day} {START + day * DAY}" for day in range(20)]
    write(node, [*lines, f"m,host=older v=15 {START + 15 * DAY}", f"m,host=oldest v=0 {START}"], "d")
    pin, only_shared = shard_scan.pin_view, ShardSchema.only_shared
    monkeypatch.setattr(shard_scan, "pin_view", lambda one, *a, **k: touched.add(one) or pin(one, *a, **k))
    monkeypatch.setattr(ShardSchema, "only_shared", lambda one, name: touched.add(one.state) or only_shared(one, name))
    assert node.rows(f"SELECT last(v) FROM m WHERE host = '{host}' GROUP BY host", db="d")[0][1] == value
    assert 0 < len(touched) <= shards


def test_panels_of_one_shape_share_a_plan(cluster, monkeypatch):
    node, used = cluster.add().start(), Counter()
    node.rows("CREATE DATABASE d")
    write(node, [f"m,host=h{at} v={at} {START}" for at in range(5)], "d")
    count_results(monkeypatch, used, query, "plan_by_types")
    for at in range(5):
        text = f"SELECT sum(v) FROM m WHERE host = 'h{at}' AND time > {START - 1 - at}s AND time <= {START}s"
        assert node.rows(text, db="d")[0][1] == at
    assert 0 < used["plan_by_types"] <= 2


@pytest.mark.parametrize("change", ["ALTER MEASUREMENT m DROP FIELD w", "DROP MEASUREMENT m"])
def test_a_panel_works_after_a_field_with_several_types_is_gone(cluster, change):
    nodes = data.start(cluster, 2)
    nodes[0].rows("CREATE DATABASE d WITH REPLICATION 1 SHARD DURATION 1d PARTITION BY host")
    for day, value in enumerate(("1", '"x"')):
        write(nodes[0], [f"m,host={host} v=1,w={value} {START + day * DAY}" for host in "abcd"], "d")

    def sums():
        return [node.rows(f"SELECT sum(v) FROM m WHERE host = '{host}'", db="d") for node in nodes for host in "abcd"]

    assert [rows[0][1] for rows in sums()] == [2] * 8
    nodes[0].rows(change, db="d")
    write(nodes[0], [f"m,host={host} v=1 {START + day * DAY}" for host in "abcd" for day in (0, 1)], "d")
    cluster.barrier()
    assert [rows[0][1] for rows in sums()] == [2] * 8
