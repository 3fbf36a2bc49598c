"""Which replica serves a read, and what the read repairs first."""

import http.client
import time

import pytest

from dsdbd.errors import STALE_RESULT
from dsdbd.replication.repair.messages import COMPLETE_PATH, DIGESTS_PATH, EXPORT_PATH
from tests.live.daemons import request, wait_until
from tests.live.links import DETECTION_S
from tests.rules.guarantees.statements import guarantee
from tests.rules.replication.replicas import NO_HINTS, RARELY, READ_PATH, Replicas, select, statistics


@pytest.mark.slow_except(count=[2])
@pytest.mark.parametrize("count", [2, 3, 4])
def test_quorum_read_needs_exactly_a_majority(cluster, count):
    replicas = Replicas(cluster, count)
    reader, *others = replicas.owners
    needed = others[: count // 2]
    for spare in others[count // 2 :]:
        cluster.network.block(None, spare, DIGESTS_PATH)
    replicas.plant(needed[-1:], 1)
    with cluster.network.delay(reader, needed[-1], 0.2, EXPORT_PATH):
        assert select(reader, consistency="quorum", timeout_s=1) == ([0, 1], "")
    assert statistics(reader)["completed"] == 1

    for lost in others[count // 2 - 1 :]:
        lost.kill()
    cluster.network.heal()
    times, error = select(reader, consistency="quorum")
    assert not times and f"consistency=quorum needs {count // 2 + 1} of its {count} owners" in error


@guarantee("the query first repairs the requested time range from a majority of the owners")
def test_read_repairs_only_what_it_needs(cluster):
    replicas = Replicas(cluster, 3, separate_meta=True)
    first, second, third = replicas.owners
    replicas.restart_without_comparison(*replicas.owners)
    cluster.network.drop(None, third, DIGESTS_PATH)
    replicas.plant([second, third], 9, 10, 20, 21, names="mno")
    assert select(first, "m WHERE time >= 10 AND time <= 20") == ([10, 20], "")
    assert [replicas.stored(first, name) for name in "mno"] == [[0, 10, 20], [], []]
    assert cluster.network.count(DIGESTS_PATH, source=first, target=second) == 1
    assert not cluster.network.count(COMPLETE_PATH)

    for other in (second, third):
        cluster.network.drop(replicas.meta, other, READ_PATH)
    assert select(replicas.meta, "n WHERE time > 10") == ([20, 21], "")
    assert [replicas.stored(first, name) for name in "mno"] == [[0, 10, 20], [20, 21], []]
    assert select(first, "m, /o/ WHERE time = 9") == ([9, 9], "")


@guarantee("does not serve a replica until it has compared the replica with other owners")
def test_restarted_owner_serves_no_reads_until_it_has_compared_its_replica(cluster):
    replicas = Replicas(cluster, 3, separate_meta=True)
    for at, restarted in enumerate(replicas.owners[:2], 1):
        replicas.restart_without_comparison(restarted)
        replicas.plant([one for one in replicas.owners if one is not restarted], at)
        for node in cluster.daemons:
            assert select(node) == (list(range(at + 1)), "")
        assert at not in replicas.stored(restarted)
        assert not cluster.network.count(READ_PATH, target=restarted)

        cluster.network.heal()
        wait_until(lambda at=at, node=restarted: at in replicas.stored(node), "the comparison", pause_s=0.5)
        cluster.advance(0.1)
        cluster.network.requests.clear()
        assert select(restarted) == (list(range(at + 1)), "")
        assert not cluster.network.count(READ_PATH)


@guarantee("if the repair takes more than two seconds")
def test_slow_repair_is_skipped_for_thirty_seconds(cluster):
    replicas = Replicas(cluster, 2)
    reader, other = replicas.owners
    replicas.restart_without_comparison(reader, other)
    replicas.plant([other], 1)
    with cluster.network.delay(reader, other, 1.9, DIGESTS_PATH):
        assert select(reader) == ([0, 1], "")
    replicas.plant([other], 2, names="mn")
    with cluster.network.delay(reader, other, 2.1, DIGESTS_PATH):
        times, warning = select(reader)
        until_s = cluster.now_s + 30
        assert times == [0, 1] and STALE_RESULT in warning and "too long" in warning
        assert select(reader, "n", allow_stale="false") == ([2], "")
    cluster.advance(until_s - cluster.now_s - 0.5)
    assert select(reader) == (times, warning)
    cluster.advance(1)
    assert select(reader) == ([0, 1, 2], "")


@guarantee("If a streamed response has already started without the warning")
def test_started_response_waits_for_the_repair_or_fails(cluster):
    replicas = Replicas(cluster, 2)
    reader, other = replicas.owners
    replicas.restart_without_comparison(reader, other)
    replicas.plant([other], 1)
    # CSV carries the warning in a header, which the first statement has already sent.
    url = reader.url("/query", db="d", q="SHOW DATABASES; SELECT count(v) FROM m", chunked="true")
    with cluster.network.delay(reader, other, 2.5, DIGESTS_PATH):
        assert request("GET", url, headers={"Accept": "text/csv"}).body.endswith(b"m,,0,2\n")
    other.kill()
    with pytest.raises(http.client.IncompleteRead):
        request("GET", url, headers={"Accept": "text/csv"})
    assert f"only 1 of 2 owners of shard {replicas.shard} responded, but 2 are required: c" in select(reader)[1]


@guarantee("cannot tell a partition from the failure of its peers", "Its queries miss the points that are written")
def test_isolated_node_serves_its_replica_except_at_quorum(cluster):
    writer, _, isolated = Replicas(cluster, 3).owners
    with cluster.network.isolate(isolated):
        cluster.advance(DETECTION_S)
        assert writer.write("m v=1 1", db="d", consistency="quorum").status == 204
        assert select(isolated)[0] == [0]
        assert isolated.get("/query", q="SELECT v FROM m", db="d", consistency="quorum", timeout_s=60).status == 503
    assert wait_until(lambda: select(isolated, consistency="quorum")[0], "a quorum", pause_s=0.3) == [0, 1]


@guarantee("The run fails, and is retried until it succeeds")
def test_continuous_query_is_retried_until_a_majority_returns(cluster):
    replicas = Replicas(cluster, 2, NO_HINTS, separate_meta=True)
    meta, (stale, current), now_s = replicas.meta, replicas.owners, int(time.time())
    lines = "\n".join(f"m v={{0}} {now_s + second}" for second in range(60))
    assert meta.write(lines.format(1), db="d", precision="s", consistency="all").status == 204
    stale.kill()
    assert meta.write(lines.format(2), db="d", precision="s", consistency="one").status == 204
    current.kill()
    stale.start()
    meta.rows("CREATE CONTINUOUS QUERY c ON d BEGIN SELECT sum(v) AS v INTO n FROM m GROUP BY time(1s) END")
    wait_until(lambda: "continuous query failed" in meta.log, "the run fails")
    failed_s = int(time.time())
    cluster.advance(2)
    assert "continuous query result may be out of date" in meta.log and not select(meta, "n")[0]
    current.start()
    wait_until(lambda: "continuous query executed" in meta.log, "the run succeeds")
    rows = meta.rows("SELECT v FROM n", db="d", epoch="s")
    assert rows[0][0] < failed_s and {value for _, value in rows} == {2}


@guarantee("If an owner fails or finds a corrupt file during a read")
def test_read_prefers_a_near_owner_and_fails_over(cluster):
    replicas = Replicas(cluster, 2, RARELY | {"cluster": ['zone = "a"']}, separate_meta=True)

    def asked():
        cluster.network.requests.clear()
        assert select(replicas.meta) == ([0], "")
        return [one for one in replicas.owners if cluster.network.count(READ_PATH, target=one)]

    (far,) = asked()
    (near,) = set(replicas.owners) - {far}
    far.kill()
    far.settings = far.settings | {"cluster": ['zone = "b"']}
    far.start()
    cluster.advance(3)
    assert asked() == [near]
    with cluster.network.drop(replicas.meta, near, READ_PATH, responses=True):
        assert asked() == replicas.owners
    cluster.advance(1)
    with near.frozen():
        cluster.advance(DETECTION_S)
        assert asked() == [far]
