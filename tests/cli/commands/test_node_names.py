"""Resolution of node names to node IDs."""

from __future__ import annotations

import pytest

from dsdb_cli.commands.node_names import resolve_node
from dsdb_cli.errors import ShellError

NODES = [
    {"meta_id": 1, "data_id": 2, "tcp_addr": "dsdb-2.dsdb-headless.ns.svc.cluster.local:8088", "state": "up"},
    {"meta_id": 3, "data_id": None, "tcp_addr": "dsdb-20.east:8088", "state": "up"},
    {"query_id": 4, "tcp_addr": "db:8088", "state": "up"},
    {"data_id": 5, "tcp_addr": "db.west:8188", "state": "down"},
    {"data_id": 6, "tcp_addr": "[::1]:8088", "state": "up"},
    {"data_id": 7, "tcp_addr": "10.0.0.1:8088", "state": "up"},
]


@pytest.mark.parametrize(
    ("name", "node"), [("dsdb-2", 2), ("DSDB-20.east.", 3), ("db:8088", 4), ("db.west", 5), ("::1", 6), ("10.0.0.1", 7)]
)
def test_unique_name_is_resolved(name: str, node: int) -> None:
    assert resolve_node(name, NODES) == node


@pytest.mark.parametrize("name", ["dsdb", "dsdb-2:1", "dsdb-2.other", "10:8088", ":8188", "db:x"])
def test_unknown_name_lists_all_nodes(name: str) -> None:
    with pytest.raises(ShellError, match=r"No node is named.*(\n.*){6}$"):
        resolve_node(name, NODES)


def test_host_name_that_is_also_a_first_label_is_ambiguous() -> None:
    with pytest.raises(ShellError, match=r"ambiguous.*\n  4  db:8088  up\n  5  db.west:8188  down$"):
        resolve_node("db", NODES)


def test_first_process_represents_its_host() -> None:
    nodes = [*NODES, {"data_id": 8, "tcp_addr": "10.0.0.1:8102", "state": "up", "process": "2"}]
    assert [resolve_node(name, nodes) for name in ("10.0.0.1", "10.0.0.1:8102")] == [7, 8]
