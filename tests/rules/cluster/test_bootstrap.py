"""Three nodes form one cluster with sequential IDs, for every start order and every kind of join list."""

from __future__ import annotations

import itertools
import signal
from typing import TYPE_CHECKING

import pytest

from dsdbd.meta.identity import Identity, Phase, save_identity
from tests.helpers.examples import by_profile
from tests.inprocess.cluster import InProcessCluster, Node
from tests.live.daemons import free_port, wait_until

if TYPE_CHECKING:
    from collections.abc import Sequence


ORDERS = list(itertools.permutations(range(3)))
STARTS = by_profile(
    # Nodes with equal join lists are interchangeable, so these cases cover every position of the bootstrapping node.
    quick=[("guide", (0, 1, 2)), ("guide", (1, 0, 2)), ("guide", (2, 1, 0)), ("identical", (0, 1, 2))],
    full=list(itertools.product(("guide", "identical"), ORDERS)),
)


def no_traceback(daemons: Sequence[Node]) -> None:
    for daemon in daemons:
        assert "Traceback" not in daemon.log, daemon.log
        assert "never retrieved" not in daemon.log, daemon.log


def one_cluster(cluster: InProcessCluster, count: int = 3) -> dict[str, list[list[object]]]:
    """Check that all nodes form one cluster with sequential IDs, and return the list of servers."""
    for daemon in cluster.daemons:
        daemon.wait_ready()
    cluster.wait_servers(count)
    assert len({daemon.status()["cluster_id"] for daemon in cluster.daemons}) == 1
    servers = cluster.daemons[0].servers()
    numbers = [row[0] for rows in servers.values() for row in rows]
    assert sorted(numbers) == list(range(1, 2 * count + 1))
    no_traceback(cluster.daemons)
    return servers


def start_in_order(daemons: Sequence[Node], order: Sequence[int], gap_s: float) -> None:
    for position, number in enumerate(order):
        if position:
            # The delay is part of the scenario; it does not wait for a condition.
            daemons[0].cluster.advance(gap_s)
        daemons[number].start(wait=False)


def start_and_freeze(node: Node, syncs: int = 0) -> None:
    """Start a new node, and pause it after it has stored its identity and made this many further sync calls."""
    calls = itertools.count()

    def freeze(_: int) -> None:
        if (node.root / "meta" / "node.json").exists() and next(calls) == syncs:
            node.process.send_signal(signal.SIGSTOP)

    node.on_sync = freeze
    node.cluster.scheduler.run(lambda: node.start(wait=False))  # the node runs only when its process is assigned
    wait_until(lambda: node.process.is_frozen, "the node starts to join")
    assert '"ready"' not in node.log


def set_join_lists(kind: str, daemons: Sequence[Node]) -> None:
    """Set each daemon's join list."""
    addresses = [daemon.meta_address for daemon in daemons]
    for number, daemon in enumerate(daemons):
        match kind:
            case "guide":
                daemon.join = [] if number == 0 else addresses[:1]
            case "identical":
                daemon.join = addresses
            case "mutual":
                daemon.join = [address for address in addresses if address != daemon.meta_address]
            case "aliases":
                daemon.join = [address.replace("127.0.0.1", "localhost") for address in addresses]
            case "chain":
                daemon.join = [addresses[(number + 1) % len(addresses)]]


@pytest.mark.slow
@pytest.mark.parametrize(("kind", "order"), STARTS, ids=lambda value: "".join(map(str, value)))
def test_any_start_order_forms_one_cluster(cluster: InProcessCluster, kind: str, order: tuple[int, ...]) -> None:
    daemons = [cluster.add() for _ in range(3)]
    set_join_lists(kind, daemons)
    start_in_order(daemons, order, 0.5 if kind == "guide" else 0.0)
    one_cluster(cluster)


@pytest.mark.slow
@pytest.mark.parametrize(
    ("kind", "order", "gap_s"),
    [
        ("mutual", (0, 1, 2), 0.0),
        ("mutual", (1, 2, 0), 2.0),
        ("aliases", (2, 0, 1), 0.5),
        ("chain", (2, 1, 0), 0.5),
        ("identical", (1, 0, 2), 3.0),
        ("guide", (1, 2, 0), 3.0),
    ],
)
def test_other_join_lists_and_longer_start_delays(
    cluster: InProcessCluster, kind: str, order: tuple[int, ...], gap_s: float
) -> None:
    daemons = [cluster.add() for _ in range(3)]
    set_join_lists(kind, daemons)
    start_in_order(daemons, order, gap_s)
    one_cluster(cluster)


@pytest.mark.slow
def test_lowest_address_bootstraps_when_join_lists_are_identical(cluster: InProcessCluster) -> None:
    daemons = [cluster.add() for _ in range(3)]
    set_join_lists("identical", daemons)
    start_in_order(daemons, (2, 1, 0), 0.0)
    servers = one_cluster(cluster)
    assert servers["meta_nodes"][0][:2] == [1, min(daemon.meta_address for daemon in daemons)]


@pytest.mark.slow
def test_unreachable_join_addresses_are_skipped(cluster: InProcessCluster, unknown_host: str) -> None:
    first = cluster.add().start()
    dead = f"127.0.0.1:{free_port()}"
    second = cluster.add(join=[dead, first.meta_address]).start()
    third = cluster.add(join=[f"{unknown_host}:8091", dead, second.meta_address]).start()
    one_cluster(cluster)
    assert third.exit_code is None


@pytest.mark.slow
def test_join_accepts_node_port_instead_of_meta_port(cluster: InProcessCluster) -> None:
    first = cluster.add().start()
    cluster.add(join=[first.address]).start()
    cluster.wait_servers(2)


@pytest.mark.slow
@pytest.mark.parametrize("syncs", [0, 3, 8, 14])
def test_cluster_forms_after_kill_during_bootstrap(cluster: InProcessCluster, syncs: int) -> None:
    """Kill the bootstrapping node and another node at some point of the bootstrap, then restart them unchanged."""
    daemons = sorted((cluster.add() for _ in range(3)), key=lambda daemon: daemon.meta_address)
    set_join_lists("identical", daemons)
    start_in_order(daemons, (1, 2), 0.0)
    start_and_freeze(daemons[0], syncs)
    for daemon in daemons[:2]:
        daemon.kill()
    start_in_order(daemons, (0, 1), 0.0)
    one_cluster(cluster)


@pytest.mark.slow
def test_joining_node_is_admitted_without_knowing_leader(cluster: InProcessCluster) -> None:
    """A node that crashed while joining knows only the voters of that time; a newer node may be the leader now."""
    nodes = cluster.grow(2)
    leader = cluster.leader()
    (follower,) = (daemon for daemon in nodes if daemon is not leader)
    joiner = cluster.add()
    (joiner.root / "meta").mkdir(parents=True)
    cluster_id = leader.status()["cluster_id"]
    save_identity(
        joiner.root / "meta", Identity("a" * 32, cluster_id, joiner.address, Phase.JOINING, (follower.address,))
    )
    joiner.start()
    one_cluster(cluster)


def test_joining_node_reports_missing_leader(cluster: InProcessCluster) -> None:
    joiner = cluster.add()
    (joiner.root / "meta").mkdir(parents=True)
    dead = f"127.0.0.1:{free_port()}"
    save_identity(joiner.root / "meta", Identity("a" * 32, "c" * 32, joiner.address, Phase.JOINING, (dead,)))
    joiner.start(wait=False)
    wait_until(lambda: "waiting to be admitted" in joiner.log, "the node tries to join")
    health = joiner.get("/health")
    checks = {check["name"]: check["message"] for check in health.json["checks"]}
    assert health.status == 503
    assert "membership" in checks
    assert dead in checks["leader"]


def test_waiting_node_responds_and_reports_awaited_address(cluster: InProcessCluster) -> None:
    dead = f"127.0.0.1:{free_port()}"
    daemon = cluster.add(join=[dead])
    daemon.start(wait=False)

    def waiting() -> bool:
        try:
            return dead in daemon.get("/health").json["message"]
        except OSError:
            return False

    wait_until(waiting, "the node reports the address that it waits for")
    assert daemon.get("/ping").status == 204
    health = daemon.get("/health")
    assert (health.status, health.json["status"]) == (503, "fail")
    assert daemon.get("/metrics").status == 200
    assert daemon.get("/ready").status == 503
    assert daemon.get("/ready", **{"for": "query"}).status == 503
    assert dead in daemon.get("/ready").json["message"]
    assert daemon.get("/ping", wait_for_leader="100ms").status == 503
    answer = daemon.write("cpu value=1", db="d")
    assert answer.status == 503, answer
    assert answer.json["error"]
    # After several join attempts, the reason has been logged only once.
    cluster.advance(3)
    assert daemon.log.count(f"waiting for {dead}") == 1, daemon.log
    no_traceback([daemon])


def test_empty_join_warns_only_at_the_first_start(cluster: InProcessCluster) -> None:
    node = cluster.add(arguments=["-join", ""]).start()
    node.stop()
    assert node.start().log.count("starts a cluster of its own") == 1
