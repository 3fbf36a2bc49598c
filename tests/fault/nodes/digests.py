"""Digests of the replicas on running nodes, fetched by the request that anti-entropy sends."""

from __future__ import annotations

import json
import urllib.request
from collections.abc import Mapping, Sequence

import msgspec

from dsdbd.cluster.rpc import signing
from dsdbd.replication.repair.messages import SUMMARIES_PATH, SummariesRequest, SummariesResponse
from tests.fault.nodes.node import FaultNode

_SENDER = "0" * 32


def totals(node: FaultNode, shards: Sequence[int], timeout_s: float = 10.0) -> dict[int, int]:
    """Return a node's digest for each shard, with 0 for an empty replica. Raises OSError."""
    cluster_id = str(json.loads(node.request("GET", "/cluster/status", timeout_s=timeout_s)[1])["cluster_id"])
    body = msgspec.msgpack.encode(SummariesRequest(0, 0, [(shard, 0) for shard in shards]))
    secret = node.secret.read_bytes().strip()
    signature = signing.sign(
        secret, method="POST", path_qs=SUMMARIES_PATH, cluster_id=cluster_id, sender=_SENDER, body=body
    )
    headers = {
        signing.CLUSTER_HEADER: cluster_id,
        signing.SENDER_HEADER: _SENDER,
        signing.SIGNATURE_HEADER: signature,
        "Content-Type": "application/octet-stream",
    }
    asked = urllib.request.Request(f"http://{node.host}:{node.port}{SUMMARIES_PATH}", body, headers, method="POST")
    with urllib.request.urlopen(asked, timeout=timeout_s) as answer:
        content = answer.read()
    if answer.headers.get_content_type() == "application/x-dsdb-kept-alive":
        # The body consists of keep-alive null bytes, a tag byte, and the response.
        content = content.lstrip(b"\0")[1:]
    found = {one.shard_id: one.total for one in msgspec.msgpack.decode(content, type=SummariesResponse).summaries}
    return {shard: found.get(shard, 0) for shard in shards}


def differing(nodes: Sequence[FaultNode], owners: Mapping[int, Sequence[int]]) -> list[int]:
    """Return the shards whose replicas have different digests. Raises OSError."""
    held = {
        node.number: totals(node, [shard for shard, numbers in owners.items() if node.number in numbers])
        for node in nodes
    }
    return [shard for shard, numbers in owners.items() if len({held[number][shard] for number in numbers}) > 1]
