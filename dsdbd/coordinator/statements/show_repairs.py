"""SHOW REPAIRS: lists the running and recently finished repairs and shard transfers on all nodes."""

from __future__ import annotations

import asyncio
from typing import TYPE_CHECKING

import structlog

from dsdbd.cluster.rpc.message_codec import decode_response, encode
from dsdbd.coordinator.statements.context import table_rows
from dsdbd.errors import DSDBError
from dsdbd.model.timestamps import format_rfc3339nano
from dsdbd.replication.repair.messages import PROGRESS_PATH
from dsdbd.replication.repair.progress import Row

if TYPE_CHECKING:
    from dsdbd.cluster.local_node import LocalNode
    from dsdbd.query import SeriesRows
    from dsdbd.replication.repair.service import AntiEntropy
    from dsdbd.replication.transfer.receiver import ShardReceiver

log = structlog.get_logger("query")
_REQUEST_TIMEOUT_S = 2.0
_COLUMNS = (
    "node",
    "shard",
    "database",
    "retention_policy",
    "kind",
    "from",
    "to",
    "state",
    "rows",
    "bytes",
    "started",
    "error",
)


def local_repairs(repair: AntiEntropy, transfer: ShardReceiver) -> bytes:
    """Return this node's repairs and shard transfers, encoded for another node."""
    return encode(_local_rows(repair, transfer))


def _local_rows(repair: AntiEntropy, transfer: ShardReceiver) -> list[Row]:
    rows = [
        *repair.progress(),
        *(
            (
                move["shard"],
                move["database"],
                move["retention_policy"],
                "move",
                move["from"],
                move["to"],
                move["state"],
                0,
                move["bytes"],
                move["started_ns"] or 0,
                move["error"],
            )
            for move in transfer.progress()
        ),
    ]
    return sorted(rows, key=lambda row: row[9])


async def show_repairs(node: LocalNode, repair: AntiEntropy, transfer: ShardReceiver) -> SeriesRows:
    """Return a row for each running or recently finished repair or shard transfer on any data node.

    A node that is unreachable is reported in a row of its own.
    """
    peers = [peer for peer in node.metadata.state.data_nodes if peer.id != node.data_id]
    answers = await asyncio.gather(*(_fetch_rows(node, peer.tcp_addr) for peer in peers))
    found = [(node.data_id, _local_rows(repair, transfer))] if node.data_id is not None else []
    found += [(peer.id, answer) for peer, answer in zip(peers, answers, strict=True)]
    rows = [
        (number, row[0] or None, *row[1:9], format_rfc3339nano(row[9]) if row[9] else None, row[10])
        for number, some in sorted(found, key=lambda entry: entry[0])
        for row in some
    ]
    return table_rows("", _COLUMNS, rows)


async def _fetch_rows(node: LocalNode, address: str) -> list[Row]:
    try:
        answer = await node.peers.call(address, "GET", PROGRESS_PATH, timeout_s=_REQUEST_TIMEOUT_S)
        return decode_response(answer, list[Row], address)
    except DSDBError as error:
        reason = error.message
    log.warning("SHOW REPAIRS is incomplete: a node did not answer", address=address, reason=reason)
    return [(0, "", "", "", None, None, "unknown", 0, 0, 0, reason)]
