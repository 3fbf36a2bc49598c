"""Renames onto an existing measurement or tag value, in a cluster where the two series can be on different nodes."""

import itertools
import random
import re

import pytest

from dsdbd.model.timestamps import format_rfc3339nano
from tests.helpers.databases import create, drop_databases
from tests.live.daemons import wait_until
from tests.rules.coordinator.breakpoints import paused
from tests.rules.coordinator.test_deletes import DONE
from tests.rules.downsampling import history
from tests.rules.downsampling.history import DAY, HOUR, START, is_close, result

pytestmark = pytest.mark.slow
TOTALS = "SELECT count(v), sum(v), min(v), first(v), last(v) FROM /./ GROUP BY *"
FORMS = pytest.mark.parametrize(
    ("series", "rename"),
    [
        ("{},k=x".format, "ALTER MEASUREMENT {} RENAME TO {}".format),
        ("m,k={}".format, "ALTER MEASUREMENT m RENAME TAG k VALUE '{}' TO '{}'".format),
    ],
    ids=["measurement", "tag value"],
)


@pytest.fixture(scope="module")
def shared(shared_cluster):
    return shared_cluster.grow(3, settings=history.SETTINGS)


@pytest.fixture
def nodes(shared):
    yield shared
    drop_databases(shared[0])


def time_range(first_s, last_s):
    return f"from {format_rfc3339nano(first_s * 10**9)} to {format_rfc3339nano(last_s * 10**9)};"


def dense(series, start_s, end_s):
    rng = random.Random(start_s)
    return [f"{series} v={rng.uniform(1, 9)} {second}" for second in range(start_s, end_s, 5)]


def stored(node):
    return {
        (f"{one['name']},k={one['tags']['k']}", one["tags"]["z"], second): value
        for one in result(node, "SELECT v FROM /./ GROUP BY *").get("series", ())
        for second, value in one["values"]
    }


@FORMS
@pytest.mark.parametrize("layout", ["REPLICATION 1 PARTITION BY k", "REPLICATION 2 PARTITION OFF"])
def test_random_merges_match_a_model(nodes, monkeypatch, series, rename, layout):
    monkeypatch.setattr("dsdbd.coordinator.schema_changes.merges._MAX_SPANS", 2)
    create(nodes, "d", f"{layout} SHARD DURATION 1h")
    rng, model, outcomes, values = random.Random(layout), {}, set(), itertools.count()
    for _ in range(4):
        node, (old, new) = rng.choice(nodes), rng.sample("abc", 2)
        for name in (old, new):
            points = {(series(name), rng.choice("123"), rng.randrange(-15, 15) * 240): next(values) for _ in range(6)}
            history.write(node, [f"{key},z={z} v={value} {at}" for (key, z, at), value in points.items()])
            model |= points
        while error := result(node, rename(old, new)).get("error"):
            assert stored(node) == model
            z = re.search(f"series {series(new)},z=(.) ", error)[1]
            times = [at for key, _, at in model if {(series(old), z, at), (series(new), z, at)} <= model.keys()]
            assert time_range(min(times), max(times)) in error
            # The renamed points must survive this tombstone on their new series.
            name, k = series(new).split(",k=")
            where = f"k = '{k}' AND z = '{z}' AND time >= {min(times)}s AND time <= {max(times)}s"
            node.rows(f"DELETE FROM {name} WHERE {where}", db="d")
            for at in range(min(times), max(times) + 1):
                model.pop((series(new), z, at), None)
            outcomes.add(z)
        merged = {(series(new) if key == series(old) else key, z, at): value for (key, z, at), value in model.items()}
        assert len(merged) == len(model)
        model = merged
        assert stored(node) == model
    assert outcomes


@FORMS
def test_summaries_merge_unless_their_spans_collide(nodes, series, rename):
    node, switch = nodes[0], START + 12 * HOUR + 1800
    lines = dense(series("old"), START, switch) + dense(series("new"), switch, START + DAY)
    lines += [*dense(series("shifted"), switch - 7, START + DAY), f"{series('single')} v=1 {START + HOUR + 1}"]
    for database in ("d", "raw"):
        create(nodes, database, "REPLICATION 2 SHARD DURATION 1d")
        history.write(node, lines, database)
    history.downsample(*nodes)
    for other, times in {
        "single": time_range(START + HOUR, START + 2 * HOUR - 5),
        "shifted": time_range(switch - 1800, switch + 1798),
    }.items():
        for old, new in itertools.permutations(("old", other)):
            error = result(node, rename(old, new))["error"]
            assert (f"series {series(new)} " in error, times in error) == (True, True), error
    assert is_close(result(node, TOTALS)["series"], result(node, TOTALS, "raw")["series"])

    node.rows(rename("old", "new"), db="raw")
    with paused(node, "write-copies", lambda: node.query(rename("old", "new"), db="d", timeout_s=60)) as (response,):
        late = f"{series('new')} v=1 {START + 1}"
        assert nodes[1].write(late, db="d", precision="s").status == 503
        for database in ("d", "raw"):
            history.write(nodes[1], [f"{series('new')} v=1 {history.END}"], database)
    assert response.result() == DONE
    assert node.write(late, db="d", precision="s").status == 400
    assert is_close(result(node, TOTALS)["series"], result(node, TOTALS, "raw")["series"])
    node.rows("UNDROP RETENTION POLICY autogen ON d")
    assert result(node, "SELECT * FROM /./ GROUP BY *") == result(node, "SELECT * FROM /./ GROUP BY *", "raw")


@FORMS
def test_imported_summary_collides_with_a_point_in_its_span(nodes, series, rename):
    create(nodes, "d", "SHARD DURATION 2h")
    states = f"__summary_count_float__v=2i,__summary_firstage_float__v={5000 * 10**9}i,__summary_rows_86400s__=2i"
    history.write(nodes[0], [f"{series('a')} v=1,{states} 5010", f"{series('b')} v=1 10", f"{series('c')} v=1 9"])
    for old, new in ("ab", "ba"):
        assert time_range(10, 5010) in result(nodes[0], rename(old, new))["error"]
    with paused(nodes[0], "write-copies", lambda: nodes[0].query(rename("a", "c"), db="d", timeout_s=60)) as (
        response,
    ):
        assert nodes[1].write(f"{series('c')} v=1 11", db="d", precision="s").status == 503
    assert response.result() == DONE


def test_field_types_must_agree_within_a_shard_group(nodes):
    node = nodes[0]
    create(nodes, "d", "SHARD DURATION 1h")
    history.write(node, ["a,k=x v=1.5 1", f"b,k=y v=2.5 {HOUR}", f"c,k=x v=3i {HOUR + 1}"])
    error = result(node, "ALTER MEASUREMENT b RENAME TO c")["error"]
    assert '"v" is type float in measurement "b" but type integer in "c"' in error
    node.rows("ALTER MEASUREMENT a RENAME TO c", db="d")
    history.write(node, [f"c,k=x v=4i {HOUR + 2}"])
    assert [value for _, value in node.rows("SELECT v FROM c", db="d")] == [1.5, 3, 4]


@FORMS
def test_merges_wait_for_feature_level_8(shared, shared_cluster, series, rename):
    with pytest.MonkeyPatch.context() as patch:
        for module in ("startup.member", "cluster.membership.detection.failure_detector"):
            patch.setattr(f"dsdbd.{module}.FEATURE_LEVEL", 7)
        node = shared_cluster.add().start()
        history.create(node)
        history.write(node, [f"{series('a')} v=1 1", f"{series('b')} v=1 2"])
        assert "DSDB 0.4.0 or later" in result(node, rename("a", "b"))["error"]
        node.stop()
    node.start()
    wait_until(lambda: node.query(rename("a", "b"), db="d") == DONE, "the merge is accepted")
    node.stop()
