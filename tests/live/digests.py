"""Digests of the shards on running nodes, to check that replicas are equal; read by signed node-to-node requests."""

from __future__ import annotations

import json
from typing import TYPE_CHECKING

import msgspec

from dsdbd.cluster.rpc import signing
from dsdbd.replication.repair.messages import SUMMARIES_PATH, SummariesRequest, SummariesResponse
from tests.live.daemons import request

if TYPE_CHECKING:
    from collections.abc import Iterable

    from tests.live.daemons import Answer, Daemon


def signed_request(daemon: Daemon, method: str, path: str, body: bytes = b"") -> Answer:
    """Send a node-to-node request; on loopback the secret is empty."""
    cluster_id = json.loads((daemon.root / "meta" / "node.json").read_bytes())["cluster_id"]
    headers = {
        signing.CLUSTER_HEADER: cluster_id,
        signing.SENDER_HEADER: "a test",
        signing.SIGNATURE_HEADER: signing.sign(
            b"", method=method, path_qs=path, cluster_id=cluster_id, sender="a test", body=body
        ),
    }
    return request(method, f"http://{daemon.address}{path}", body or None, headers)


def signed_body(daemon: Daemon, method: str, path: str, body: bytes = b"") -> bytes:
    """Send a node-to-node request that must succeed, and return the response body."""
    answer = signed_request(daemon, method, path, body)
    assert answer.status == 200, answer.body
    slow = "kept-alive" in str(answer.headers.get("Content-Type", ""))
    return answer.body.lstrip(b"\0").removeprefix(b"\1") if slow else answer.body


def shards(daemon: Daemon, database: str) -> list[int]:
    """Return the IDs of a database's shards."""
    return sorted(row[0] for row in daemon.rows("SHOW SHARDS") if row[1] == database)


def summaries(daemon: Daemon, shard_ids: Iterable[int]) -> dict[int, tuple[int, int]]:
    """Return the value digest and the tombstone digest of each of a node's shards, by shard ID."""
    body = msgspec.msgpack.encode(SummariesRequest(0, 0, [(one, 0) for one in shard_ids]))
    answer = msgspec.msgpack.decode(signed_body(daemon, "POST", SUMMARIES_PATH, body), type=SummariesResponse)
    return {one.shard_id: (one.total, one.tombstones) for one in answer.summaries}


def are_equal(daemons: Iterable[Daemon], database: str) -> bool:
    """Return True if all replicas of a database's shards are equal. Every node must own every shard."""
    nodes = list(daemons)
    wanted = shards(nodes[0], database)
    try:
        found = [summaries(node, wanted) for node in nodes]
    except (OSError, AssertionError):
        return False
    return bool(wanted) and all(one == found[0] and len(one) == len(wanted) for one in found)
