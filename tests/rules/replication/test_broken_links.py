"""Default reads on every node while the link between two running nodes is broken, and after it heals."""

from __future__ import annotations

import itertools

import pytest

from dsdbd.cluster.membership.detection.link_reports import LIFETIME_S
from dsdbd.errors import STALE_RESULT
from tests.inprocess.cluster import InProcessCluster
from tests.live.daemons import DATA_ONLY, META_ONLY, Daemon, wait_until
from tests.live.links import DETECTION_S
from tests.rules.guarantees.statements import guarantee

SERIES = 12
WEEK_NS = 7 * 86_400 * 10**9
_numbers = itertools.count()


class Points:
    """A new database, and the number of acknowledged points in it."""

    def __init__(self, cluster: InProcessCluster, writer: Daemon, replicas: int = 3) -> None:
        self.cluster, self.writer, self.database = cluster, writer, f"d{next(_numbers)}"
        self.count = 0
        create = f"CREATE DATABASE {self.database} WITH REPLICATION {replicas}"
        wait_until(lambda: "error" not in str(writer.query(create)), "the database is created")
        self.write(0, consistency="all")
        self.wait_exact()

    def write(self, time_ns: int, field: str = "v", **params: str) -> None:
        lines = "\n".join(f"m,s={series} {field}=1 {time_ns}" for series in range(SERIES))
        wait_until(lambda: self.writer.write(lines, db=self.database, **params).status == 204, "the write")
        self.count += SERIES

    def is_exact(self, node: Daemon, **params: str) -> bool:
        """Return False for a warning or an error, and fail on a silently wrong count."""
        document = node.query("SELECT count(*) FROM m", db=self.database, **params)
        if STALE_RESULT in str(document) or "error" in str(document):
            return False
        assert sum(document["results"][0]["series"][0]["values"][0][1:]) == self.count, node.root.name
        return True

    def wait_exact(self, **params: str) -> None:
        """Wait until all nodes return the right count. A busy host can cause warnings first, but no silent errors."""
        nodes = self.cluster.running()
        wait_until(lambda: sum(self.is_exact(node, **params) for node in nodes) == len(nodes), "exact counts", 60)


def cut(cluster: InProcessCluster, source: Daemon, target: Daemon, *, both: bool = True, reject: bool = False) -> None:
    inject = cluster.network.drop if reject else cluster.network.block
    inject(source, target)
    if both:
        inject(target, source)
    cluster.advance(DETECTION_S)


@guarantee("silently miss the newest points for at most three seconds", "it returns the right result, warns or fails")
@pytest.mark.parametrize(
    ("from_leader", "both", "reject"), [(False, True, False), (False, False, False), (True, True, True)]
)
def test_every_node_returns_the_right_result(
    cluster: InProcessCluster, from_leader: bool, both: bool, reject: bool
) -> None:
    cluster.grow(3)
    leader = cluster.leader()
    follower, target = (node for node in cluster.daemons if node is not leader)
    points = Points(cluster, leader if from_leader else follower)
    cut(cluster, points.writer, target, both=both, reject=reject)
    for time_ns, field in ((1, "v"), (2, "new"), (WEEK_NS, "v")):
        points.write(time_ns, field, **({} if both else {"consistency": "quorum"}))
        points.is_exact(target)
        points.wait_exact()
    points.writer.rows("DELETE FROM m WHERE time = 1", db=points.database)
    points.count -= SERIES
    points.wait_exact()
    points.write(2 * WEEK_NS)
    points.wait_exact(consistency="quorum")
    points.write(3 * WEEK_NS)
    cluster.network.heal()
    wait_until(lambda: points.is_exact(target) and not points.writer.metric("dsdb_hints_bytes"), "the hints", 60)


@pytest.mark.slow
def test_two_replicas_warn_across_a_broken_link_but_not_for_a_dead_node(cluster: InProcessCluster) -> None:
    cluster.grow(3)
    leader = cluster.leader()
    target = next(node for node in cluster.daemons if node is not leader)
    points = Points(cluster, leader, replicas=2)
    cut(cluster, leader, target, reject=True)
    for week in range(3):
        points.write(week * WEEK_NS + 1)
    assert not points.is_exact(target)
    for node in cluster.daemons:
        points.is_exact(node)
    cluster.network.heal()
    points.wait_exact()

    def is_settled(node: Daemon) -> bool:
        (table,) = node.query("SHOW STATS FOR 'antiEntropy'")["results"][0]["series"]
        return not table["values"][0][table["columns"].index("unequal")] and not node.metric("dsdb_hints_bytes")

    wait_until(lambda: all(map(is_settled, cluster.daemons)), "the replicas are equal", 60)
    target.kill()
    cluster.advance(DETECTION_S)
    points.write(5)
    points.wait_exact()


@pytest.mark.slow
def test_data_node_cut_off_from_the_only_meta_node_which_keeps_no_hints(cluster: InProcessCluster) -> None:
    meta = cluster.add(settings={**META_ONLY, "hinted-handoff": ["enabled = false"]}).start()
    target, *_ = [cluster.add(join=[meta.meta_address], settings=DATA_ONLY).start() for _ in range(3)]
    points = Points(cluster, meta, replicas=2)
    cut(cluster, meta, target)
    for time_ns in (1, WEEK_NS, 2):
        points.write(time_ns)
        points.is_exact(target)
        points.wait_exact()
    points.write(3)
    cluster.network.heal()
    until_s = cluster.now_s + DETECTION_S
    wait_until(lambda: points.is_exact(target) and cluster.now_s > until_s, "the replica is repaired", 60)


@guarantee("read of such a range fails whenever the node has no leader")
def test_stale_majority_and_isolated_node(cluster: InProcessCluster) -> None:
    meta = cluster.add(settings=META_ONLY).start()
    writer, *others = [cluster.add(join=[meta.meta_address], settings=DATA_ONLY).start() for _ in range(3)]
    points = Points(cluster, writer)
    for other in others:
        cut(cluster, writer, other, reject=True)
    points.write(1)
    for node in cluster.daemons:
        points.is_exact(node, allow_stale="false")
    assert not any(points.is_exact(node) for node in others)

    isolated, points.writer = writer, others[0]
    cut(cluster, isolated, meta, reject=True)
    points.write(WEEK_NS, consistency="quorum")
    statement = f"SELECT v FROM m WHERE time >= {WEEK_NS}"
    assert isolated.get("/query", q=statement, db=points.database, consistency="quorum").status == 503
    cluster.network.heal()
    wait_until(lambda: not any(node.metric("dsdb_hints_bytes") for node in (writer, *others)), "the hints", 60)
    points.wait_exact()


@pytest.mark.slow
def test_stale_majority_keeps_warning_after_the_writer_has_stopped(cluster: InProcessCluster) -> None:
    meta = cluster.add(settings=META_ONLY).start()
    writer, *others = [cluster.add(join=[meta.meta_address], settings=DATA_ONLY).start() for _ in range(3)]
    points = Points(cluster, writer)
    for other in others:
        cut(cluster, writer, other, reject=True)
    points.write(1)
    cluster.advance(DETECTION_S)  # the other nodes learn of the hints within this time
    writer.kill()
    until_s = cluster.now_s + LIFETIME_S + DETECTION_S
    wait_until(
        lambda: not any(map(points.is_exact, cluster.running())) and cluster.now_s > until_s, "expiry", 60, pause_s=0.3
    )

    (number,) = (row[0] for row in meta.rows("SHOW SERVERS") if writer.address in row)
    meta.rows(f"DROP DATA SERVER {number} FORCE")
    points.count -= SERIES
    points.wait_exact()
