"""A new machine gets the cluster secret by an invitation, and the secret is changed while the cluster serves."""

from __future__ import annotations

from typing import TYPE_CHECKING

import pytest

from dsdb_cli.commands.node import run_node
from dsdbd.cluster.rpc.secret import store_secrets
from tests.live.daemons import request, wait_until

if TYPE_CHECKING:
    from tests.live.daemons import Cluster, Daemon

pytestmark = pytest.mark.slow


def beyond_loopback(cluster: Cluster, *arguments: str, **options: object) -> Daemon:
    """A node that others could reach: it needs a secret, and encrypts."""
    daemon = cluster.add(settings={"": ['hostname = "127.0.0.1"']}, arguments=arguments, **options)
    daemon.environ = {"DSDB_META_HTTP_BIND_ADDRESS": f":{daemon.meta_port}"}
    return daemon


def secret_of(daemon: Daemon) -> str:
    return (daemon.root / "meta" / "cluster.secret").read_text()


def test_invited_nodes_join_and_get_new_secrets(cluster: Cluster, capsys: pytest.CaptureFixture[str]) -> None:
    first = beyond_loopback(cluster).start()

    def ask(command: str) -> str:
        status = run_node([command, "-host", first.address], {})
        printed = capsys.readouterr()
        assert status == 0, printed.err
        return printed.out

    line = ask("invite").split()
    assert line[:3] == ["dsdbd", "-join", first.meta_address]
    second = beyond_loopback(cluster, *line[1:]).start()
    cluster.wait_servers(2)
    assert secret_of(first) == secret_of(second)

    late = beyond_loopback(cluster, *line[1:]).start(wait=False)
    assert late.wait_exit() == 15
    assert "it was used, is older than an hour, or the node has restarted since" in late.log
    late.arguments, late.join = (), [first.meta_address]
    (late.root / "meta" / "cluster.secret").write_text("the secret of another cluster\n")
    (late.root / "meta" / "cluster.secret").chmod(0o600)
    late.start(wait=False)
    assert late.wait_exit() == 15
    assert "proves itself with a foreign certificate" in late.log

    first.query("CREATE DATABASE d WITH REPLICATION 2")
    before = secret_of(first)
    for value in range(2):
        assert ask("renew-secret") == "2 nodes have a new cluster secret\n"
        assert second.write(f"m v={value}i {value}", db="d", consistency="all").status == 204
    assert secret_of(first) == secret_of(second) != before
    before = secret_of(first)
    second.stop()
    assert request("POST", first.url("/cluster/renew-secret"), b"{}").status == 503
    assert secret_of(first) == before
    second.start()
    cluster.wait_servers(2)
    wait_until(lambda: first.write("m v=2i 2", db="d", consistency="all").status == 204, "the other one takes writes")
    assert second.rows("SELECT count(v) FROM m", db="d") == [["1970-01-01T00:00:00Z", 3]]


@pytest.mark.parametrize(
    "old", [b"0123456789abcdef", b"a passphrase\nof two lines", b"\xff" * 16], ids=["word", "whitespace", "binary"]
)
def test_failed_renewals_do_not_split_the_cluster(cluster: Cluster, old: bytes) -> None:
    nodes = first, second, third = [beyond_loopback(cluster) for _ in range(3)]
    for node in nodes:
        (node.root / "meta").mkdir(parents=True)
        store_secrets(node.root / "meta", [old])
        node.join = [] if node is first else [first.meta_address]
        node.start()
    cluster.wait_servers(3)
    first.query("CREATE DATABASE d WITH REPLICATION 3")

    def restart(*prepared: list[bytes]) -> None:
        """Open new connections between all nodes, and check that each node accepts the other two."""
        for node in nodes:
            node.stop()
        for node, secrets in zip(nodes, prepared, strict=False):
            store_secrets(node.root / "meta", secrets)
        for node in nodes:
            node.start(wait=False)
        for node in nodes:
            node.wait_ready()
        wait_until(
            lambda: all(node.write("m v=1 1", db="d", consistency="all").status == 204 for node in nodes),
            "every node reaches the other nodes",
        )

    # Seven renewals have failed early, and the eighth was interrupted after the first node had switched.
    *unused, newest = [b"%064d" % number for number in range(8)]
    restart([newest, old, *unused], [old, *unused, newest], [old, *unused, newest])
    blocked = third.root / "meta" / "cluster.secret.accepted"
    stored = blocked.rename(third.root / "accepted")
    blocked.mkdir()
    for node in (second, second, third, first):
        refused = request("POST", node.url("/cluster/renew-secret"), b"{}", timeout_s=60)
        assert refused.status == 503 and "cannot store the cluster secret" in refused.json["error"]
    blocked.rmdir()
    stored.rename(blocked)
    restart()

    assert request("POST", second.url("/cluster/renew-secret"), b"{}", timeout_s=60).status == 200
    renewed = {secret_of(node).strip().encode() for node in nodes}
    assert len(renewed) == 1 and renewed.isdisjoint([old, newest, *unused])
    assert not any((node.root / "meta" / "cluster.secret.accepted").exists() for node in nodes)
