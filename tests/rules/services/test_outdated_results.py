"""Corrections and backfills remove the results that no longer apply, and nothing else."""

from __future__ import annotations

import random
import re

import pytest

from tests.inprocess.cluster import InProcessCluster
from tests.live.daemons import Daemon, request, wait_until
from tests.rules.downsampling import history
from tests.rules.downsampling.history import DAY, HOUR, START, result
from tests.rules.services.test_continuous_query_corrections import (
    OFTEN,
    create,
    hours_ago,
    start,
    values,
    wait_for,
    write,
)
from tests.rules.services.test_missed_windows import advised

ALARMS = "SELECT {} INTO o FROM m WHERE v > 100 GROUP BY time(1h), h"


def backfill(node: Daemon, name: str = "q", clause: str = "") -> str:
    """Backfill a query, and return the warnings."""
    response = result(node, f"BACKFILL CONTINUOUS QUERY {name} ON d FROM 0 {clause}")
    assert "error" not in response, response
    return "".join(one["text"] for one in response.get("messages", ()))


def stored(node: Daemon, source: str = "o") -> set[tuple]:
    return {
        (*filter(None, one.get("tags", {}).values()), time - START, field, value)
        for one in result(node, f"SELECT * FROM {source} GROUP BY *").get("series", ())
        for time, *row in one["values"]
        for field, value in zip(one["columns"][1:], row, strict=True)
        if value is not None
    }


@pytest.mark.slow
@pytest.mark.parametrize(
    ("select", "resample"),
    [
        ("count(v), max(w) INTO {}.o FROM m WHERE v > 80 GROUP BY time(1h), *", ""),
        ("sum(*) INTO {}.:MEASUREMENT FROM /m/ WHERE v > 80 AND (h = 'a' OR w > 0) GROUP BY time(1h), /h/", ""),
        ("top(v, h, 2) INTO {}.o FROM m GROUP BY time(1h)", ""),
        ("max(/x/) INTO {}.o FROM (SELECT mean(v) AS x FROM m GROUP BY h) WHERE x > 70 GROUP BY time(1h)", ""),
        ("sum(v) INTO {}.o FROM m WHERE v > 90 GROUP BY time(1h), h fill(previous)", "RESAMPLE FOR 3h"),
        ("difference(sum(v)) INTO {}.o FROM m WHERE v > 60 GROUP BY time(1h), h", "RESAMPLE EVERY 40m FOR 150m"),
    ],
)
def test_repeated_backfill_equals_a_first_backfill(cluster: InProcessCluster, select: str, resample: str) -> None:
    rng, (node,) = random.Random(select), cluster.grow(1)
    history.create(node)
    for name in ("old", "new"):
        node.rows(f"CREATE RETENTION POLICY {name} ON d DURATION INF REPLICATION 1")
        create(node, name, f"SELECT {select.format(name)}", resample)
    for _ in range(2):
        before = stored(node, "old./.*/")
        times = range(START, START + 12 * HOUR, 1800)
        write(
            node,
            *(
                f"{key} v={rng.randrange(100)}{rng.choice(('', ',w=1'))} {at}"
                for key in ("m", "m,h=a", "m,h=b")
                for at in times
            ),
        )
        # A filled window after the last point cannot be told from one whose points were deleted.
        assert not backfill(node, "old", "REMOVE ORPHANS" if "fill" in select else "")
    backfill(node, "new")
    expected = stored(node, "new./.*/")
    assert {one[:-1] for one in before} - {one[:-1] for one in expected}
    assert stored(node, "old./.*/") == expected


def test_values_of_other_writers_survive(cluster: InProcessCluster) -> None:
    node, at = start(cluster), START + HOUR
    create(node, "q", "SELECT count(v) INTO o FROM m WHERE v > 100 AND h != 'b' GROUP BY time(1h), h")
    create(node, "series_b", "SELECT count(v) INTO o FROM m WHERE h = 'b' GROUP BY time(1h), h")
    create(node, "source_n", "SELECT count(v) INTO o FROM n GROUP BY time(1h), h")
    create(node, "peak", ALARMS.format("max(v)"))
    write(node, f"m,h=a v=999 {at}", f"m,h=b v=1 {at}", f"n,h=c v=1 {at}")
    write(node, f'o,h=a note="seen",ok=true {at}', f"o,h=a,by=ann count=5i {at}", f"o,h=a count=6i {at + 1}")
    assert not any(backfill(node, name) for name in ("series_b", "source_n", "peak", "q"))
    expected = stored(node)
    expected.remove(("a", HOUR, "count", 1))
    write(node, f"m,h=a v=1 {at}")
    assert not backfill(node)
    assert stored(node) == expected

    # An unknown series, a time before the source, and a series that two queries can write.
    write(node, f"o,h=manual count=7i {at}", f"o,h=a count=8i {START}", f"m,h=c v=1 {at}")
    expected = stored(node)
    assert re.findall(r"kept (\d+)", backfill(node)) == ["2", "1"]
    node.kill()
    assert stored(node.start()) == expected


def test_results_of_deleted_points_are_removed_only_on_request(cluster: InProcessCluster) -> None:
    node = start(cluster)
    create(node, "q", "SELECT sum(v) INTO o FROM m GROUP BY time(1h), *")
    write(node, f"m,h=a v=1 {START}", f"m,h=a v=999 {START + 9 * HOUR}", f"m,h=b v=2 {START + 9 * HOUR}")
    backfill(node)
    node.rows("DELETE FROM m WHERE v = 999", db="d")
    assert 'kept 1 stored value, such as "sum" of o,h=a' in backfill(node)
    assert len(stored(node)) == 3
    assert not backfill(node, clause="REMOVE ORPHANS")
    assert stored(node) == {("a", 0, "sum", 1), ("b", 9 * HOUR, "sum", 2)}


@pytest.mark.slow_except(select=["sum(*) INTO o FROM m GROUP BY time(1h)"])
@pytest.mark.parametrize(
    ("select", "resample"),
    [
        ("sum(v) INTO o FROM m GROUP BY time(1h), *", ""),
        ("sum(*) INTO o FROM m GROUP BY time(1h)", ""),
        ("top(v, 2) INTO o FROM m GROUP BY time(1h), h", ""),
        ("sum(v) INTO o FROM m GROUP BY time(1h), * fill(0)", "RESAMPLE FOR 3h"),
        ("sum(v) INTO o FROM m GROUP BY time(1h), * fill(previous)", "RESAMPLE FOR 3h"),
        ("sum(v) INTO o FROM m GROUP BY time(1h), * fill(linear)", "RESAMPLE FOR 3h"),
        ("count(v) INTO o FROM m GROUP BY time(1h), * fill(previous)", "RESAMPLE FOR 3h"),
        ("moving_average(sum(v), 3) INTO o FROM m GROUP BY time(1h), *", ""),
        ("sum(x) INTO o FROM (SELECT max(v) AS x FROM m GROUP BY time(10m)) GROUP BY time(1h), *", ""),
        ("difference(max(v)) INTO o FROM m GROUP BY time(1h), * fill(0)", ""),
        ("difference(max(v)) INTO o FROM m GROUP BY time(1h), * fill(previous)", ""),
        ("moving_average(sum(v), 3) INTO o FROM m GROUP BY time(1h), * fill(linear)", ""),
        ("max(v) - min(v) INTO o FROM m GROUP BY time(1h), * fill(0)", ""),
        ("integral(v) INTO o FROM m GROUP BY time(1h), *", ""),
        ("sum(x) INTO o FROM (SELECT max(v) AS x FROM m GROUP BY time(10m) fill(0)) GROUP BY time(1h), *", ""),
    ],
)
def test_history_survives_the_delete_of_its_source(cluster: InProcessCluster, select: str, resample: str) -> None:
    (node,) = cluster.grow(1)
    history.create(node)
    create(node, "q", f"SELECT {select}", resample)
    write(node, *(f"m,h=a v={1000 - step} {START + step * 600}" for step in range(6 * 24)))
    assert not backfill(node)
    before = stored(node)
    # The delete ends inside a window, and stray points arrive before and inside its time range.
    node.rows(f"DELETE FROM m WHERE h = 'a' AND time < {START + 12 * HOUR + 1800}s", db="d")
    write(node, f"m,h=a v=1 {START - 9 * HOUR}", f"m,h=a v=1 {START + 7 * HOUR + 1}")
    write(node, f"m,h=a v=5000 {START + 20 * HOUR + 1}")
    assert "no source points" in backfill(node)
    after = stored(node)
    assert all(one[-3] >= 20 * HOUR for one in before - after)
    assert not any(2 * HOUR <= one[-3] < 20 * HOUR for one in after - before)
    assert before - after, "the window with all its points is recomputed"


@pytest.mark.slow_except(route=["influxql"])
@pytest.mark.parametrize("route", ["influxql", "v2"])
def test_a_stray_point_does_not_replace_the_only_pruned_window(cluster: InProcessCluster, route: str) -> None:
    node = start(cluster)
    create(node, "q", "SELECT sum(v) INTO o FROM m GROUP BY time(1h)")
    write(node, *(f"{name} v=10 {START + step * 1800}" for step in range(6) for name in "mn"))
    assert not backfill(node)
    # Neither another measurement nor some series are the whole source.
    node.rows(f"DELETE FROM n WHERE time < {START + DAY}s; DELETE WHERE h = 'a' AND time < {START + DAY}s", db="d")
    if route == "v2":
        body = b'{"start": "1970-01-01T00:00:00Z", "stop": "2024-03-29T00:59:59Z", "predicate": "_measurement=\\"m\\""}'
        assert request("POST", node.url("/api/v2/delete", bucket="d"), body).status == 204
    else:
        node.rows(f"DELETE FROM m WHERE time < {START + HOUR}s", db="d")
    write(node, f"m v=1 {START + 1}", f"m v=1 {START + HOUR + 1}")
    node.kill()
    assert "kept 1 stored value" in backfill(node.start())
    assert stored(node) == {(0, "sum", 20), (HOUR, "sum", 21), (2 * HOUR, "sum", 20)}
    assert not backfill(node, clause="REMOVE ORPHANS")
    assert (0, "sum", 1) in stored(node)


@pytest.mark.slow_except(fill=["linear"])
@pytest.mark.parametrize(("fill", "expected"), [("previous", [4, 4, 4, 7]), ("linear", [4, 5, 6, 7])])
def test_filled_windows_follow_their_neighbors(cluster: InProcessCluster, fill: str, expected: list[int]) -> None:
    (node,) = cluster.grow(1)
    history.create(node)
    create(node, "q", f"SELECT sum(v) INTO o FROM m GROUP BY time(1h) fill({fill})", "RESAMPLE FOR 4h")
    for first in (1, 4):
        write(node, f"m v={first} {START}", f"m v=7 {START + 3 * HOUR}")
        assert not backfill(node)
    assert list(values(node, "SELECT sum FROM o").values())[:4] == expected


def test_filled_gap_of_a_transformation_is_not_taken_for_a_delete(cluster: InProcessCluster) -> None:
    (node,) = cluster.grow(1)
    history.create(node)
    create(node, "q", "SELECT difference(last(v)) INTO o FROM m GROUP BY time(1h) fill(0)")
    for last in (5, 6):
        write(node, f"m v=1 {START}", f"m v=2 {START + HOUR}", f"m v={last} {START + 9 * HOUR}")
        assert not backfill(node, clause="TO '2024-03-29T10:00:00Z'")
    assert values(node, "SELECT difference FROM o")[START + 9 * HOUR] == 6


def test_results_of_a_dropped_field_survive(cluster: InProcessCluster) -> None:
    node = start(cluster)
    create(node, "q", "SELECT sum(v) AS v, sum(w) AS w INTO o FROM m GROUP BY time(1h)")
    create(node, "filtered", "SELECT count(v) INTO alarms FROM m WHERE w > 1 GROUP BY time(1h)")
    write(node, f"m v=1,w=2 {START}")
    assert not backfill(node) + backfill(node, "filtered")
    node.rows("DROP CONTINUOUS QUERY q ON d; DROP CONTINUOUS QUERY filtered ON d")
    node.rows("ALTER MEASUREMENT m DROP FIELD w", db="d")
    create(node, "q", "SELECT sum(v) AS v, sum(w) AS w INTO o FROM m GROUP BY time(1h)")
    create(node, "filtered", "SELECT count(v) INTO alarms FROM m WHERE w > 1 GROUP BY time(1h)")
    assert all("kept 1 stored value" in backfill(node, name) for name in ("q", "filtered"))
    assert stored(node, "o, alarms") == {(0, "v", 1), (0, "w", 2), (0, "count", 1)}


def test_results_without_source_shards_are_counted_and_expired_ones_stay(cluster: InProcessCluster) -> None:
    node, imported = start(cluster), hours_ago(10 * 24)
    node.rows("CREATE RETENTION POLICY raw ON d DURATION 30d REPLICATION 1")
    create(node, "q", "SELECT sum(v) INTO o FROM raw.m GROUP BY time(1h)")
    write(node, f"o sum=1 {START}", f"o sum=2 {imported}", f"o sum=3 {imported + HOUR}")
    warning = backfill(node)
    assert "kept 2 stored values" in warning and "unchanged (1 value)" in warning
    assert len(stored(node)) == 3
    assert "kept" not in backfill(node, clause="REMOVE ORPHANS")
    assert stored(node) == {(0, "sum", 1)}


def test_a_correction_keeps_the_history_of_other_series_and_of_chained_queries(cluster: InProcessCluster) -> None:
    node, late = start(cluster), hours_ago(5)
    create(node, "q", "SELECT sum(v) INTO o FROM m GROUP BY time(1h), *")
    create(node, "chained", "SELECT sum(sum) INTO total FROM o GROUP BY time(1h), *")
    write(node, f"m,h=a v=1 {late - 2 * HOUR}", f"m,h=a v=2 {late}")
    wait_for(node, "SELECT sum FROM total", {late - 2 * HOUR: 1, late: 2})
    node.rows(f"DELETE FROM m WHERE time >= {late}s; DELETE FROM o WHERE time < {late}s", db="d")
    write(node, f"m,h=b v=3 {late}")
    wait_until(lambda: "continuous query partly corrected" in node.log, "the correction reports the kept value")
    assert stored(node) == {("a", late - START, "sum", 2), ("b", late - START, "sum", 3)}
    assert "kept 1 stored value" in backfill(node, "chained")
    assert ("a", late - 2 * HOUR - START, "sum", 1) in stored(node, "total")


def test_corrections_remove_shared_and_chained_results(cluster: InProcessCluster) -> None:
    node, late = start(cluster), hours_ago(5)
    create(node, "q", ALARMS.format("count(v)"))
    create(node, "peak", ALARMS.format("max(v)"))
    create(node, "chained", "SELECT sum(count) INTO total FROM o GROUP BY time(1h), *")
    write(node, f"m,h=a v=999 {late}")
    wait_for(node, "SELECT sum FROM total", {late: 1})
    write(node, f"m,h=a v=1 {late}")
    wait_until(lambda: not stored(node, "o, total"), "the results are removed")


@pytest.mark.slow
def test_concurrent_backfills_remove_fields_of_one_point(cluster: InProcessCluster) -> None:
    nodes, calls = cluster.grow(3), ("count", "max", "min")
    history.create(nodes[0], 3)
    history.write(nodes[0], [f"m,h=a v=999 {START}", f"o,h=a note=1 {START}"])
    for call in calls:
        create(nodes[0], call, ALARMS.format(f"{call}(v)"))
        backfill(nodes[0], call)
    history.write(nodes[0], [f"m,h=a v=1 {START}"])
    cluster.barrier()
    assert not any(cluster.map(lambda pair: backfill(*pair), list(zip(nodes, calls, strict=True))))
    assert [stored(node) for node in nodes] == [{("a", 0, "note", 1)}] * 3


@pytest.mark.slow
def test_only_part_of_a_point_needs_every_node(cluster: InProcessCluster) -> None:
    (node, _, third), late = cluster.grow(3, settings=OFTEN), hours_ago(5)
    history.create(node, 3)
    create(node, "q", ALARMS.format("count(v)"))
    create(node, "alone", ALARMS.format("count(v)").replace("INTO o", "INTO alone"))
    cluster.barrier()
    history.write(node, [f"m,h=a v=999 {late}", f"o,h=a note=1 {late}"])
    wait_until(lambda: all(values(node, f"SELECT count FROM {name}") for name in ("o", "alone")), "the results exist")
    third.stop()
    cluster.leader()
    write(node, f"m,h=a v=1 {late}")
    (statement,) = wait_until(lambda: advised(node), "the correction is given up", 300, 1)
    assert not stored(node, "alone")
    assert "needs every node" in str(node.query(statement))
    third.start()
    wait_until(lambda: "error" not in str(node.query(statement)), "the backfill succeeds")
    assert stored(node) == {("a", late - START, "note", 1)}


@pytest.mark.slow
def test_backfill_of_downsampled_data(cluster: InProcessCluster) -> None:
    rng, (node,) = random.Random(1), cluster.grow(1, settings=history.SETTINGS)
    history.create(node)
    history.write(
        node,
        [
            f"{key} v={rng.random() + 1} {at}"
            for key in ("m,h=a", "m,h=b", "o,h=a")
            for at in range(START, START + DAY, 10)
        ],
    )
    history.write(node, [f"rare v=999 {START}", f"alarms note=1 {START}"])
    expected = values(node, "SELECT max(v) FROM m WHERE h = 'b' GROUP BY time(1h) fill(none)")
    summarized = values(node, "SELECT count(v) FROM o")
    create(node, "q", "SELECT max(v) AS v INTO o FROM m GROUP BY time(1h), h")
    create(
        node, "runs", "SELECT max(v) INTO r FROM m WHERE h = 'b' GROUP BY time(1h) fill(linear)", "RESAMPLE EVERY 40m"
    )
    create(node, "alarms", "SELECT count(v) INTO alarms FROM rare WHERE v > 100 GROUP BY time(1h)")
    history.downsample(node)
    cluster.advance(6)
    assert not advised(node)
    assert "24 results could not be stored" in backfill(node)
    assert values(node, "SELECT v FROM o WHERE h = 'b'") == expected
    assert values(node, "SELECT count(v) FROM o WHERE h = 'a'") == summarized
    assert not backfill(node, "runs")
    assert values(node, "SELECT max FROM r") == expected

    assert not backfill(node, "alarms")
    assert len(stored(node, "alarms")) == 2
    write(node, f"rare v=1 {START}")
    assert not backfill(node, "alarms")
    assert stored(node, "alarms") == {(0, "note", 1)}
    node.rows("ALTER RETENTION POLICY autogen ON d DOWNSAMPLE OFF")
    node.rows(f"UNDROP {node.rows('SHOW DROPPED')[0][0]}")
    assert stored(node, "alarms") == {(0, "note", 1)}
