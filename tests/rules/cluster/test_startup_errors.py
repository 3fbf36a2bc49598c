"""Invalid setups make the daemon exit with a specific code and an actionable message, never with a traceback."""

from __future__ import annotations

import shutil
import stat
from typing import TYPE_CHECKING

import pytest

from dsdbd.cluster.rpc import signing
from tests.inprocess.cluster import InProcessCluster, Node
from tests.live.daemons import free_port, request, wait_until
from tests.rules.cluster.test_membership import empty

if TYPE_CHECKING:
    from pathlib import Path


def refused(daemon: Node, code: int, *words: str) -> None:
    """Assert that the daemon exits with ``code`` and that its last log line contains all of ``words``."""
    if daemon.process is None:
        daemon.start(wait=False)
    assert daemon.wait_exit() == code, daemon.log
    said = daemon.log
    assert "Traceback" not in said, said
    last = said.strip().splitlines()[-1]
    assert last.startswith("dsdbd: "), last
    for word in words:
        assert word in last, (word, last)


def write_secret(path: Path, text: str, mode: int = 0o600) -> Path:
    path.write_text(text)
    path.chmod(mode)
    return path


def with_secret(path: Path) -> dict[str, list[str]]:
    return {"meta": [f'cluster-secret-file = "{path}"']}


@pytest.mark.parametrize("of_influxdb", [False, True])
def test_foreign_points_are_rejected_with_one_import_command(cluster: InProcessCluster, of_influxdb: bool) -> None:
    node = cluster.add()
    for name in ("data/d/autogen/1/000000001-000000001.tsm", "meta/meta.db")[: 1 + of_influxdb]:
        (node.root / name).parent.mkdir(parents=True)
        (node.root / name).write_bytes(b"points")
    refused(node, 12, "InfluxDB files" if of_influxdb else "points of another node")
    assert node.log.splitlines()[-1].count("dsdb import") == 1


@pytest.mark.slow
def test_wiped_node_at_registered_address_is_rejected(cluster: InProcessCluster) -> None:
    first, second = cluster.grow(2)
    # A third node preserves the majority while the second is down.
    cluster.add(join=[first.meta_address]).start()
    cluster.wait_servers(3)
    numbers = {row[2]: row[0] for row in first.servers()["meta_nodes"]}
    second.kill()
    empty(second)
    refused(second, 12, "node already exists", f"DROP META SERVER {numbers[second.address]}", "DROP DATA SERVER")
    # A second attempt fails in the same way, because the first did not leave an identity file.
    second.process = None
    refused(second, 12, "node already exists")
    assert not (second.root / "meta" / "node.json").exists()


def test_cloned_directory_at_another_address_is_rejected(cluster: InProcessCluster) -> None:
    first = cluster.add().start()
    clone = cluster.add()
    with first.frozen():
        shutil.copytree(first.root / "meta", clone.root / "meta", ignore=shutil.ignore_patterns("*.lock"))
    refused(clone, 12, first.address, clone.address, "copy")
    assert first.get("/ready").status == 200


def test_cloned_directories_at_same_address_are_rejected(cluster: InProcessCluster) -> None:
    first = cluster.add().start()
    twin = cluster.add(http_port=first.http_port, meta_port=first.meta_port)
    with first.frozen():
        for name in ("meta", "data", "wal"):
            shutil.copytree(first.root / name, twin.root / name)
    refused(twin, 14, "in use")
    assert first.get("/ready").status == 200


@pytest.mark.slow
def test_single_node_cluster_cannot_join_another_cluster(cluster: InProcessCluster) -> None:
    first = cluster.add().start()
    lone = cluster.add().start()
    ids = [first.status()["cluster_id"], lone.status()["cluster_id"]]
    assert lone.stop() == 0
    lone.join = [first.meta_address]
    refused(lone, 12, *ids, "-join")
    # Without -join, it starts as a separate cluster again.
    lone.process, lone.join = None, []
    lone.start()
    assert lone.status()["cluster_id"] == ids[1]


@pytest.mark.slow
def test_join_list_spanning_two_clusters_is_rejected(cluster: InProcessCluster) -> None:
    first, second = cluster.add().start(), cluster.add().start()
    lost = cluster.add(join=[first.meta_address, second.meta_address])
    refused(lost, 12, first.status()["cluster_id"], second.status()["cluster_id"], "different clusters")


@pytest.mark.slow
def test_foreign_cluster_at_member_address_is_reported(cluster: InProcessCluster) -> None:
    first, second, third = cluster.grow(3)
    own = first.status()["cluster_id"]
    third.kill()
    empty(third)
    third.join = []
    third.start()
    foreign = third.status()["cluster_id"]
    assert foreign != own

    def named() -> bool:
        health = first.get("/health").json
        return any(third.address in check["message"] and own in check["message"] for check in health["checks"])

    wait_until(named, "the health of a member names the foreign node")
    assert any(foreign in check["message"] for check in first.get("/health").json["checks"]), first.get("/health").json
    # The original cluster keeps running, and neither cluster adopts the other's metadata.
    first.rows("CREATE DATABASE kept")
    wait_until(lambda: ["kept"] in second.rows("SHOW DATABASES"), "the database is everywhere")
    assert third.rows("SHOW DATABASES") == []
    assert len(third.servers()["meta_nodes"]) == 1
    # A member of a multi-node cluster restarts even if its join list includes the foreign node.
    second.join = [third.meta_address, first.meta_address]
    assert second.stop() == 0
    second.start()
    wait_until(lambda: second.status()["leader"], "the restarted member finds its leader")
    for daemon in cluster.daemons:
        assert "Traceback" not in daemon.log


def test_raft_data_without_identity_prevents_startup(cluster: InProcessCluster) -> None:
    daemon = cluster.add().start()
    assert daemon.stop() == 0
    (daemon.root / "meta" / "node.json").unlink()
    (daemon.root / "meta" / "node.json.copy").unlink()
    refused(daemon, 12, "node.json", str(daemon.root / "meta"))


def test_identity_without_raft_data_prevents_startup(cluster: InProcessCluster) -> None:
    """A member that lost its Raft directory could vote twice in one term, so it must not start."""
    daemon = cluster.add().start()
    daemon.rows("CREATE DATABASE d")
    assert daemon.stop() == 0
    shutil.rmtree(daemon.root / "meta" / "raft")
    refused(daemon, 11, "Raft", str(daemon.root / "meta"), "DROP META SERVER 1")


@pytest.mark.parametrize("content", [b"", b"{", b'{"uuid": 1}', b"\x00" * 300])
def test_corrupt_identity_prevents_startup(cluster: InProcessCluster, content: bytes) -> None:
    daemon = cluster.add()
    (daemon.root / "meta").mkdir(parents=True)
    (daemon.root / "meta" / "node.json").write_bytes(content)
    refused(daemon, 11, "node.json", "DROP META SERVER")


@pytest.mark.slow
def test_bit_flip_in_raft_journal_prevents_startup(cluster: InProcessCluster) -> None:
    daemon = cluster.add().start()
    for number in range(5):
        daemon.rows(f"CREATE DATABASE d{number}")
    assert daemon.stop() == 0
    journal = daemon.root / "meta" / "raft" / "raft.journal"
    raw = bytearray(journal.read_bytes())
    place = raw.find(b"d1")
    assert place > 0
    raw[place] ^= 1
    journal.write_bytes(raw)
    journal.with_name("raft.journal.copy").unlink()
    refused(daemon, 11, "raft.journal")


def test_unresolvable_host_name_prevents_startup(cluster: InProcessCluster, unknown_host: str) -> None:
    daemon = cluster.add()
    daemon.host = unknown_host
    refused(daemon, 14, unknown_host, "does not resolve")


def test_data_only_node_requires_join(cluster: InProcessCluster) -> None:
    daemon = cluster.add(settings={"meta": ["enabled = false"]})
    refused(daemon, 2, "-join")


@pytest.mark.slow
def test_join_with_missing_or_wrong_secret_is_rejected(cluster: InProcessCluster, tmp_path: Path) -> None:
    right = write_secret(tmp_path / "right", "r" * 32)
    wrong = write_secret(tmp_path / "wrong", "w" * 32)
    first = cluster.add(settings=with_secret(right)).start()
    refused(cluster.add(join=[first.meta_address]), 15, "cluster.secret", "dsdb node invite", first.meta_address)
    refused(cluster.add(join=[first.meta_address], settings=with_secret(wrong)), 15, "cluster.secret", "Copy")
    cluster.add(join=[first.meta_address], settings=with_secret(right)).start()
    assert len(first.servers()["meta_nodes"]) == 2


@pytest.mark.parametrize(("text", "mode", "word"), [("short", 0o600, "16"), ("r" * 32, 0o644, "chmod")])
def test_short_or_world_readable_secret_is_rejected(
    cluster: InProcessCluster, tmp_path: Path, text: str, mode: int, word: str
) -> None:
    daemon = cluster.add(settings=with_secret(write_secret(tmp_path / "secret", text, mode)))
    refused(daemon, 15, word, str(tmp_path / "secret"))


@pytest.mark.slow
def test_wildcard_bind_generates_secret_that_joiners_can_copy(cluster: InProcessCluster) -> None:
    port, meta = free_port(), free_port()
    settings = {"": ['hostname = "127.0.0.1"'], "meta": []}
    founder = cluster.add(http_port=port, meta_port=meta, settings=settings)
    founder.host = ""
    founder.write_config()
    founder.host = "0.0.0.0"
    founder.start(wait=False)
    founder.host = "127.0.0.1"
    founder.wait_ready()
    secret = founder.root / "meta" / "cluster.secret"
    assert stat.S_IMODE(secret.stat().st_mode) == 0o600
    joiner = cluster.add(join=[founder.meta_address])
    (joiner.root / "meta").mkdir(parents=True)
    shutil.copy(secret, joiner.root / "meta" / "cluster.secret")
    joiner.start()
    assert "cluster secret received" not in joiner.log
    assert len(joiner.servers()["meta_nodes"]) == 2


@pytest.mark.slow
def test_loopback_nodes_use_secret_if_authentication_is_enabled(cluster: InProcessCluster) -> None:
    """Otherwise, a client of a local proxy could sign requests as a node and create an administrator."""
    settings = {"http": ["auth-enabled = true"]}
    founder = cluster.add(settings=settings).start()
    asked = {"method": "GET", "path_qs": "/cluster/hello"}
    headers = signing.signed_headers(b"", **asked, cluster_id="", sender="", body=b"")
    assert request("GET", founder.url("/cluster/hello"), headers=headers).json["code"] == "secret_refused"
    joiner = cluster.add(join=[founder.meta_address], settings=settings).start()
    first, second = (daemon.root / "meta" / "cluster.secret" for daemon in (founder, joiner))
    assert first.read_bytes() == second.read_bytes()
    assert stat.S_IMODE(second.stat().st_mode) == 0o600


def test_member_reports_wrong_secret_in_health(cluster: InProcessCluster, tmp_path: Path) -> None:
    right = write_secret(tmp_path / "right", "r" * 32)
    first = cluster.add(settings=with_secret(right)).start()
    second = cluster.add(join=[first.meta_address], settings=with_secret(right)).start()
    second.kill()
    second.settings = with_secret(write_secret(tmp_path / "wrong", "w" * 32))
    second.start(wait=False)

    def told() -> bool:
        try:
            return any("secret" in check["message"] for check in second.get("/health").json["checks"])
        except OSError:
            return False

    wait_until(told, "its health names the secret")
    assert "Traceback" not in second.log
