"""Hosts that share a cluster file form one cluster with the specified roles, in any start order."""

from __future__ import annotations

import json
from typing import TYPE_CHECKING

import pytest

from tests.inprocess.cluster import InProcessCluster, Node
from tests.live.daemons import request, wait_until

if TYPE_CHECKING:
    from collections.abc import Mapping
    from pathlib import Path


pytestmark = pytest.mark.slow

SECRET = "0123456789abcdef"


def write_file(path: Path, machines: Mapping[str, Node], roles: Mapping[str, str]) -> None:
    """Write a cluster file, and use it for each daemon that has no arguments yet."""
    text = f'secret = "{SECRET}"\n'
    for name, daemon in machines.items():
        text += f'[machines.{name}]\naddress = "127.0.0.1"\nport = {daemon.http_port}\nmeta-port = {daemon.meta_port}\n'
        text += f"roles = {roles[name]}\n" if name in roles else ""
        daemon.arguments = daemon.arguments or ["-cluster", str(path), "-hostname", name]
    path.write_text(text)
    path.chmod(0o600)


def test_one_file_forms_one_cluster(cluster: InProcessCluster, tmp_path: Path) -> None:
    path = tmp_path / "cluster.toml"
    machines = {name: cluster.add() for name in ("a", "b", "c", "d")}
    write_file(path, machines, {"d": "[]", "b": '["meta", "data"]\nmaster = true'})
    other = tmp_path / "other.toml"
    machines["c"].arguments = ["-cluster", str(other), "-hostname", "c"]
    other.write_text(path.read_text() + "[retention]\ncheck-interval = '7m'\n")
    other.chmod(0o600)
    *early, last = machines["d"], machines["c"], machines["a"], machines["b"]
    for daemon in early:
        daemon.start(wait=False)
    for daemon in early:
        wait_until(lambda daemon=daemon: last.meta_address in daemon.log, "it says for whom it waits")
    last.start()
    for daemon in early:
        daemon.wait_ready()
    assert last.servers()["meta_nodes"][0][2] == last.address, "the machine that the file names founds the cluster"
    voters = [machines[name] for name in ("a", "b", "c")]
    assert len({daemon.status()["cluster_id"] for daemon in machines.values()}) == 1
    assert {(daemon.root / "meta" / "cluster.secret").read_text().strip() for daemon in machines.values()} == {SECRET}

    # Every node reports a cluster file with different settings until the file is corrected.
    def differing(daemon: Node) -> list[str]:
        checks = daemon.get("/health").json["checks"]
        return [check["message"] for check in checks if check["name"] == "machines"]

    # The message lists fewer nodes until a node has heard from all its peers.
    equal = ", ".join(sorted(machines[name].address for name in ("a", "b", "d")))
    said = (
        f"the cluster file on {machines['c'].address} differs from the file on {equal}: "
        "copy the correct file to all hosts"
    )
    for daemon in voters:
        wait_until(lambda daemon=daemon: differing(daemon) == [said], "the difference is noticed")
        assert said in daemon.status()["problems"]
    wait_until(lambda: said in voters[0].log, "it is logged")
    other.write_text("# equal but for this line\n" + path.read_text())
    for daemon in voters:
        wait_until(lambda daemon=daemon: not differing(daemon), "the files mean the same")

    # The node without a role coordinates writes and serves queries.
    only_answers = machines["d"]
    only_answers.query("CREATE DATABASE d")
    assert only_answers.write("m v=1 1", db="d", consistency="all").status == 204
    assert only_answers.rows("SELECT v FROM d.autogen.m", epoch="ns") == [[1, 1]]
    assert voters[0].rows("SELECT v FROM m", db="d", epoch="ns") == [[1, 1]]
    (registered,) = voters[0].servers()["query_nodes"]
    assert registered[1:] == [only_answers.address, only_answers.address]
    (row,) = [row for row in voters[0].status()["nodes"] if row["roles"] == ["query"]]
    assert (row["query_id"], row["state"]) == (registered[0], "up")

    # It is removed like any other node, and may rejoin as a new node.
    order = json.dumps({"op": "remove", "node": registered[0]}).encode()
    assert request("POST", voters[0].url("/cluster/apply"), order).json["done"]
    assert only_answers.wait_exit() == 13
    assert "query_nodes" not in voters[0].servers()

    # A host that is added to the file later joins the running cluster.
    machines["e"] = cluster.add()
    write_file(path, machines, {"e": "['data']"})
    machines["e"].start()
    assert machines["e"].status()["cluster_id"] == voters[0].status()["cluster_id"]


def test_previously_standalone_nodes_form_one_cluster(cluster: InProcessCluster, tmp_path: Path) -> None:
    machines = {name: cluster.add() for name in ("a", "b", "c")}
    for daemon in machines.values():
        daemon.start()
    # The user data on one node is kept; the other nodes have no data to lose.
    kept = machines["b"]
    kept.rows("CREATE DATABASE d")
    assert kept.write("m v=1 1", db="d").status == 204
    write_file(tmp_path / "cluster.toml", machines, {})
    for daemon in machines.values():
        assert daemon.stop() == 0
        daemon.start(wait=False)
    for daemon in machines.values():
        daemon.wait_ready()
    cluster.wait_servers(3)
    assert [daemon.rows("SELECT v FROM m", db="d", epoch="ns") for daemon in cluster.daemons] == [[[1, 1]]] * 3
    assert len(list((machines["a"].root).glob("*.alone-*"))) == 4


def test_new_node_reports_stale_cluster_file(cluster: InProcessCluster, tmp_path: Path) -> None:
    path, stale = tmp_path / "cluster.toml", tmp_path / "stale.toml"
    member, late = cluster.add(), cluster.add()
    write_file(path, {"a": member}, {})
    member.start()
    write_file(stale, {"a": member, "b": late}, {})
    stale.write_text(stale.read_text().replace(SECRET, SECRET[::-1] + "0"))
    late.start(wait=False)
    wait_until(lambda: f"{stale} is stale" in late.log, "it reports the likely cause")
    late.kill()
    stale.write_text(stale.read_text().replace(SECRET[::-1] + "0", SECRET))
    late.start()
