"""The guarantees for metadata changes."""

import itertools

import pytest

from tests.inprocess.network import RAFT
from tests.inprocess.power import ClusterWithDisks
from tests.live.daemons import wait_until
from tests.rules.guarantees.statements import guarantee


@pytest.fixture
def cluster(tmp_path):
    with ClusterWithDisks(tmp_path) as made:
        yield made


def leader_first(cluster, count=3):
    return sorted(cluster.grow(count), key=lambda node: not node.is_leader())


def has_failed(document):
    return "error" in document or "error" in document["results"][0]


@guarantee("A change is acknowledged when a majority of the voters have written it to stable storage")
@pytest.mark.parametrize("count", [1, 3])
def test_a_change_is_synced_on_a_majority_and_survives_a_power_failure(cluster, count):
    nodes, names = leader_first(cluster, count), []
    for delays in itertools.permutations([0.05, 0.1, 0.3][:count]):
        cluster.advance(0.5)
        for node, delay_s in zip(nodes, delays, strict=True):
            cluster.slow_down(node, delay_s, "raft.journal")
        names.append(f"database{len(names)}")
        creation = cluster.background(nodes[0].rows, f"CREATE DATABASE {names[-1]}")
        # The response also waits briefly for the other nodes, which would hide a premature commit.
        wait_until(lambda: creation.done() or [names[-1]] in nodes[0].rows("SHOW DATABASES"), "the commit")  # noqa: B023
        assert len(cluster.holders(names[-1], "meta/raft")) > count / 2, delays
        creation.result()
    cluster.cut_power(*nodes)
    cluster.restart(*nodes[count // 2 :])
    assert nodes[-1].rows("SHOW DATABASES", consistency="linearizable") == [[name] for name in names]


@guarantee("Metadata changes are linearizable")
def test_one_of_several_conflicting_changes_wins_everywhere(cluster):
    nodes = cluster.grow(3)
    nodes[0].rows("CREATE DATABASE d")
    changes = {
        f"{hours}h0m0s": cluster.background(
            node.query, f"CREATE RETENTION POLICY p ON d DURATION {hours}h REPLICATION 1"
        )
        for hours, node in enumerate(nodes, 1)
    }
    (winner,) = (duration for duration, change in changes.items() if not has_failed(change.result()))
    for node in nodes:
        assert node.rows("SHOW RETENTION POLICIES ON d", consistency="linearizable")[-1][:2] == ["p", winner]


@guarantee("Metadata changes are linearizable")
def test_an_isolated_leader_neither_acknowledges_changes_nor_confirms_reads(cluster):
    old, *others = leader_first(cluster)
    with cluster.network.isolate(old):
        change = cluster.background(old.query, "CREATE DATABASE minority", timeout_s=60)
        read = cluster.background(old.query, "SHOW DATABASES", consistency="linearizable", timeout_s=60)
        wait_until(lambda: any(node.is_leader() for node in others), "a new leader", pause_s=0.5)
        others[0].rows("CREATE DATABASE majority")
        assert has_failed(change.result()) and has_failed(read.result())
    cluster.barrier()
    assert old.rows("SHOW DATABASES")[0] == ["majority"]


@guarantee("sees every metadata change that was acknowledged before", "Other queries use the node's local copy")
def test_only_a_linearizable_query_never_misses_a_change_that_the_node_lacks(cluster):
    leader, _, behind = leader_first(cluster)
    cluster.network.block(None, behind, RAFT)
    cluster.network.block(behind, None, RAFT, responses=True)
    leader.rows("CREATE DATABASE d")

    def linearizable():
        document = behind.query("SHOW DATABASES", consistency="linearizable")
        return not has_failed(document) and document["results"][0]["series"][0]

    assert behind.rows("SHOW DATABASES") == [] and not linearizable()
    cluster.network.heal()
    assert wait_until(linearizable, "the node reaches the leader")["values"] == [["d"]]
