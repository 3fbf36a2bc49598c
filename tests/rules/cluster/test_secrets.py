"""Invitations transfer the cluster secret, and a renewal replaces it while the cluster serves requests."""

from __future__ import annotations

import contextlib
import shutil
import signal
from typing import TYPE_CHECKING

import msgspec
import pytest

from dsdb_cli.commands.node import run_node
from dsdbd.cluster.disks.identity import RECORD_FILE
from dsdbd.cluster.rpc.message_codec import encode
from dsdbd.cluster.rpc.secret import store_secrets
from dsdbd.cluster.rpc.signing import signed_headers
from dsdbd.cluster.secrets.keyring import PATH, Step, StepRequest, StepResponse
from dsdbd.meta.identity import load_identity
from tests.helpers.examples import by_profile
from tests.inprocess.cluster import InProcessCluster, Node
from tests.live.daemons import request, wait_until

if TYPE_CHECKING:
    from tests.live.daemons import Answer

pytestmark = pytest.mark.slow

OLD, NEW = b"the first secret of the cluster", b"the second secret of the cluster"
SECRETS_BY_KIND = {"word": b"0123456789abcdef", "whitespace": b"a passphrase\nof two lines", "binary": b"\xff" * 16}


def beyond_loopback(cluster: InProcessCluster, *arguments: str, **options: object) -> Node:
    """Add a node that listens beyond loopback, so it needs a secret and encrypts."""
    daemon = cluster.add(settings={"": ['hostname = "127.0.0.1"']}, arguments=arguments, **options)
    daemon.environ = {"DSDB_META_HTTP_BIND_ADDRESS": f":{daemon.meta_port}"}
    return daemon


def secret_of(daemon: Node) -> str:
    return (daemon.root / "meta" / "cluster.secret").read_text()


def test_invited_nodes_join_and_get_new_secrets(cluster: InProcessCluster, capsys: pytest.CaptureFixture[str]) -> None:
    first = beyond_loopback(cluster).start()

    def run_command(command: str) -> str:
        status = run_node([command, "-host", first.address], {})
        printed = capsys.readouterr()
        assert status == 0, printed.err
        return printed.out

    line = run_command("invite").split()
    assert line[:3] == ["dsdbd", "-join", first.meta_address]
    second = beyond_loopback(cluster, *line[1:]).start()
    cluster.wait_servers(2)
    assert secret_of(first) == secret_of(second)

    late = beyond_loopback(cluster, *line[1:]).start(wait=False)
    assert late.wait_exit() == 15
    assert "it was already used, it is older than an hour, or the node has restarted" in late.log
    late.arguments, late.join = (), [first.meta_address]
    (late.root / "meta" / "cluster.secret").write_text("the secret of another cluster\n")
    (late.root / "meta" / "cluster.secret").chmod(0o600)
    late.start(wait=False)
    assert late.wait_exit() == 15
    assert "presented an untrusted certificate" in late.log and "dsdb node invite" in late.log

    first.query("CREATE DATABASE d WITH REPLICATION 2")
    before = secret_of(first)
    for value in range(2):
        assert run_command("renew-secret") == "the cluster secret was renewed on 2 nodes\n"
        assert second.write(f"m v={value}i {value}", db="d", consistency="all").status == 204
    assert secret_of(first) == secret_of(second) != before
    before = secret_of(first)
    second.stop()
    assert request("POST", first.url("/cluster/renew-secret"), b"{}").status == 503
    assert secret_of(first) == before
    second.start()
    cluster.wait_servers(2)
    wait_until(
        lambda: first.write("m v=2i 2", db="d", consistency="all").status == 204, "the second node accepts writes"
    )
    assert second.rows("SELECT count(v) FROM m", db="d") == [["1970-01-01T00:00:00Z", 3]]


@pytest.mark.parametrize(
    ("old_kind", "newest_kind"),
    by_profile(
        quick=[("whitespace", "binary")], full=[("whitespace", "binary"), ("word", "whitespace"), ("binary", "word")]
    ),
)
def test_failed_renewals_do_not_split_the_cluster(cluster: InProcessCluster, old_kind: str, newest_kind: str) -> None:
    """Two kinds of secret are in use at the same time, and all nodes must accept both after a restart."""
    old, newest = SECRETS_BY_KIND[old_kind], SECRETS_BY_KIND[newest_kind]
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
    unused = [b"%064d" % number for number in range(7)]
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


def add_with_secret(cluster: InProcessCluster, secret: bytes = OLD, **environ: str) -> Node:
    """Add a node that joins the first node with a copy of the secret."""
    node = beyond_loopback(cluster, join=[first.meta_address for first in cluster.daemons[:1]])
    node.environ = {**node.environ, **environ}
    (node.root / "meta").mkdir(parents=True)
    store_secrets(node.root / "meta", [secret])
    return node


def form(cluster: InProcessCluster, count: int) -> list[Node]:
    nodes = [add_with_secret(cluster).start() for _ in range(count)]
    cluster.wait_servers(count)
    nodes[0].query(f"CREATE DATABASE d WITH REPLICATION {count}")
    return nodes


def renew(node: Node) -> Answer:
    return request("POST", node.url("/cluster/renew-secret"), b"{}", timeout_s=60)


def invitation(member: Node) -> tuple[str, ...]:
    found = request("POST", member.url("/cluster/invite"), b"{}").json
    return "-invitation", found["invitation"]


def wait_all_write(nodes: list[Node]) -> None:
    wait_until(
        lambda: all(node.write("m v=1 1", db="d", consistency="all").status == 204 for node in nodes),
        "every node reaches the other nodes",
    )


def accepted_by(node: Node) -> set[bytes]:
    """Return the stored secrets of a node; none of them may contain a line break."""
    files = [
        path for name in ("cluster.secret", "cluster.secret.accepted") if (path := node.root / "meta" / name).exists()
    ]
    lines = [line for path in files for line in path.read_bytes().splitlines()]
    return {bytes.fromhex(line[4:].decode()) if line.startswith(b"hex:") else line for line in lines}


def send_step(node: Node, step: StepRequest) -> Answer:
    """Send one step as a coordinator does, so that a test can interrupt or delay a renewal at an exact point."""
    identity, body = load_identity(node.root / "meta"), encode(step)
    assert identity is not None
    secret = secret_of(node).strip().encode()
    headers = signed_headers(secret, method="POST", path_qs=PATH, cluster_id=identity.cluster_id, sender="", body=body)
    return request("POST", node.url(PATH), body, headers=headers)


def process_of(node: Node) -> str:
    return msgspec.msgpack.decode(send_step(node, StepRequest(Step.SURVEY)).body, type=StepResponse).process


def test_concurrent_renewals_agree_on_one_secret(cluster: InProcessCluster) -> None:
    nodes = form(cluster, 3)
    used = {secret_of(nodes[0])}
    for _ in range(by_profile(quick=3, full=8)):
        answers = list(cluster.map(renew, [*nodes, nodes[0]]))
        assert {answer.status for answer in answers} in ({200}, {200, 409}), [one.body for one in answers]
        (secret,) = {secret_of(node) for node in nodes}
        assert secret not in used and all(len(accepted_by(node)) == 1 for node in nodes)
        used.add(secret)
    wait_all_write(nodes)
    for node in nodes:
        node.stop()
    for path in cluster.root.rglob("*"):
        if path.is_file() and path.name != "cluster.secret":
            content = path.read_bytes()
            assert not any(secret.strip().encode() in content for secret in used), path


def test_delayed_steps_of_an_earlier_renewal_are_rejected(cluster: InProcessCluster) -> None:
    nodes = first, second = form(cluster, 2)
    process = process_of(second)
    assert send_step(second, StepRequest(Step.BEGIN, 1, process)).status == 200
    assert renew(first).status == 200
    for step in (Step.BEGIN, Step.USE, Step.SET):
        assert "superseded" in send_step(second, StepRequest(step, 1, process, (OLD,))).json["error"]
    send_step(second, StepRequest(Step.COPY, secrets=(OLD,)))
    second.kill()
    second.start()
    assert "has restarted" in send_step(second, StepRequest(Step.SET, 1, process, (OLD,))).json["error"]
    assert accepted_by(second) == accepted_by(first) != {OLD}
    wait_all_write(nodes)


@pytest.mark.parametrize("number", [signal.SIGKILL, signal.SIGSTOP], ids=["killed", "paused"])
def test_interrupted_leader_does_not_block_later_renewals(cluster: InProcessCluster, number: int) -> None:
    nodes = form(cluster, 3)
    leader = cluster.leader()
    other = next(node for node in nodes if node is not leader)
    signals = [number]

    def interrupt(_: int) -> None:
        if signals and secret_of(other).strip().encode() != OLD:
            leader.process.send_signal(signals.pop())

    other.on_sync = interrupt
    interrupted = cluster.background(renew, leader)
    wait_until(lambda: not signals, "a node uses the new secret")
    wait_until(lambda: any(node.is_leader() for node in nodes if node is not leader), "another leader")
    if number == signal.SIGKILL:
        leader.kill()
        assert renew(other).status == 503
        leader.start()
    else:
        competing = cluster.background(renew, other)
        leader.process.send_signal(signal.SIGCONT)
        competing.result()
    with contextlib.suppress(ConnectionError):
        interrupted.result()
    assert all(secret_of(one).strip().encode() in accepted_by(node) for one in nodes for node in nodes)
    wait_all_write(nodes)
    wait_until(lambda: renew(other).status == 200, "a later renewal succeeds")
    assert len(set().union(*map(accepted_by, nodes))) == 1


def test_node_joining_during_renewal_receives_new_secret(cluster: InProcessCluster) -> None:
    first, second = form(cluster, 2)
    processes = {node.address: process_of(node) for node in (first, second)}

    def step(node: Node, kind: Step, *secrets: bytes) -> Answer:
        return send_step(node, StepRequest(kind, 1, processes[node.address], secrets))

    leader = cluster.leader()
    follower = second if leader is first else first
    for node in (first, second):
        assert step(node, Step.BEGIN).status == step(node, Step.SET, OLD, NEW).status == 200
    assert step(follower, Step.SET, NEW, OLD).status == 200
    third = add_with_secret(cluster)
    third.join = [leader.meta_address]
    third.start()
    assert accepted_by(third) == {OLD, NEW}
    assert f"{third.address} is joining" in step(leader, Step.SET, NEW, OLD).json["error"]
    cluster.wait_servers(3)
    assert renew(third).json["nodes"] == 3
    assert len(set().union(*map(accepted_by, cluster.daemons))) == 1


def test_invitation_replaces_rejected_secret_of_member(cluster: InProcessCluster) -> None:
    nodes = first, second, third = form(cluster, 3)
    wait_all_write(nodes)
    third.stop()
    shutil.copytree(third.root / "meta", third.root / "meta-copy")
    third.start()
    wait_until(lambda: renew(first).status == 200, "the secret is renewed")
    third.stop()
    # With the previous record, the node would reject its data directories as newer than its metadata.
    shutil.copy(third.root / "meta" / RECORD_FILE, third.root / "meta-copy")
    shutil.rmtree(third.root / "meta")
    (third.root / "meta-copy").rename(third.root / "meta")
    identity = load_identity(third.root / "meta")

    def is_rejected() -> bool:
        try:
            answers = [third.get("/ready", **query) for query in ({}, {"for": "query"})]
        except OSError:
            return False
        return all(answer.status == 503 and b"dsdb node invite" in answer.body for answer in answers)

    third.start(wait=False)
    wait_until(is_rejected, "the node reports that its secret is rejected")
    assert {"name": "secret", "status": "fail"}.items() <= third.get("/health").json["checks"][0].items()
    wait_until(lambda: first.get("/ready").status == second.get("/ready").status == 200, "the majority is ready")
    third.stop()

    stranger = beyond_loopback(cluster).start()
    third.join, third.arguments = [stranger.meta_address], invitation(stranger)
    assert third.start(wait=False).wait_exit() == 12 and accepted_by(third) == {OLD}

    third.join, third.arguments = [first.meta_address], invitation(first)
    for _ in range(2):  # the used invitation remains in the service's options
        third.start()
        wait_all_write(nodes)
        third.stop()
    assert secret_of(third) == secret_of(first) and load_identity(third.root / "meta").uuid == identity.uuid

    # A node that was started standalone by mistake also has a different secret.
    third.start()
    stranger.stop()
    stranger.join, stranger.arguments = [first.meta_address], invitation(first)
    stranger.start()
    cluster.wait_servers(4)


def test_renewal_reports_stale_cluster_file(cluster: InProcessCluster, capsys: pytest.CaptureFixture[str]) -> None:
    file = cluster.root / "cluster.toml"

    def write_file(secret: str) -> None:
        file.write_text(f'secret = "{secret}"\n[machines."127.0.0.1"]\n')
        file.chmod(0o600)

    write_file(OLD.decode())
    first = beyond_loopback(cluster, "-cluster", str(file)).start()
    assert run_node(["renew-secret", "-host", first.address], {}) == 0
    assert (
        f'set secret in {file} to the output of "sudo cat {first.root}/meta/cluster.secret"' in capsys.readouterr().err
    )
    renewed = secret_of(first)
    first.stop()
    first.start()
    assert secret_of(first) == renewed, "a restart must not bring back the secret of the file"
    assert b"the file is stale" in first.get("/health").body

    late = add_with_secret(cluster).start(wait=False)
    assert late.wait_exit() == 15
    late.arguments = invitation(first)
    late.start()
    cluster.wait_servers(2)
    write_file(renewed.strip())
    assert b"the file is stale" not in first.get("/health").body
