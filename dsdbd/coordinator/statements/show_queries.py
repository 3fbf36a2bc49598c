"""Cluster-wide SHOW QUERIES and KILL QUERY."""

from __future__ import annotations

import asyncio
from typing import TYPE_CHECKING
from urllib.parse import quote

import msgspec
import structlog

from dsdbd.cluster.membership.messages import QueryActivity, StatusResponse
from dsdbd.cluster.rpc.message_codec import decode_response, encode
from dsdbd.coordinator.statements.context import table_rows
from dsdbd.coordinator.statements.users import is_administrator
from dsdbd.coordinator.statements.visibility import for_older_node, may_see_query
from dsdbd.decoding import decode_json
from dsdbd.errors import DSDBError, Forbidden, RequestError, Unavailable
from dsdbd.query_tracking.running_queries import COLUMNS, Row, row_of

if TYPE_CHECKING:
    from dsdbd.cluster.local_node import LocalNode
    from dsdbd.meta.state import MetaState
    from dsdbd.query import SeriesRows
    from dsdbd.query_tracking.running_queries import RunningQueries

log = structlog.get_logger("query")
_REQUEST_TIMEOUT_S = 2.0


def local_queries(node: LocalNode, queries: RunningQueries, *, checks_databases: bool) -> bytes:
    """Return the queries running on this node, encoded for the requesting node.

    ``checks_databases`` is False if the requesting node runs version 0.2.0 or earlier, which expects SHOW QUERIES rows.
    """
    listed = queries.listed(node.clock.monotonic_s())
    return encode(listed if checks_databases else [row_of(for_older_node(query)) for query in listed])


async def show_queries(node: LocalNode, queries: RunningQueries, user: str | None) -> SeriesRows:
    """Return the running queries on all nodes that ``user`` may see. In a cluster, rows include the node address.

    A node that is unreachable is reported in a row of its own, because a silently incomplete list could hide the query
    that an administrator is looking for.
    """
    state = node.metadata.state
    own = [row_of(query) for query in queries.listed(node.clock.monotonic_s()) if may_see_query(state, user, query)]
    others = [address for address in _hosts(state) if address != node.addresses.tcp]
    if not others:
        return table_rows("", COLUMNS, own)
    answers = await asyncio.gather(*(_fetch_rows(node, address, user) for address in others))
    rows: list[tuple[object, ...]] = [(*row, node.addresses.tcp) for row in own]
    for address, answer in zip(others, answers, strict=True):
        rows += [(*row, address) for row in answer]
    return table_rows("", (*COLUMNS, "host"), rows)


async def kill_query(node: LocalNode, queries: RunningQueries, qid: int, host: str | None, user: str | None) -> None:
    """Kill a query on this node or on ``host``. Non-administrators can kill only their own queries.

    Raises RequestError if the query or host does not exist, and Unavailable if the host is unreachable.
    """
    own = "" if user is None or is_administrator(node.metadata.state, user) else user
    address = node.addresses.tcp if host is None else find_host(node.metadata.state, host)
    if address in node.siblings.roster.addresses.values():
        address = node.siblings.roster.addresses.get(queries.process_of(qid)) or address
    if address == node.addresses.tcp:
        queries.kill(qid, own)
        return
    path = f"/internal/queries/{qid}/kill"
    if own and node.metadata.state.feature_level < 1:
        raise Forbidden("only administrators can kill queries on other nodes while the cluster is being upgraded")
    if own:
        path += f"?user={quote(own, safe='')}"
    await node.peers.call(address, "POST", path, timeout_s=_REQUEST_TIMEOUT_S)


def find_host(state: MetaState, host: str) -> str:
    """Return the node-to-node address of the node that matches ``host``, with or without a port.

    Raises RequestError unless exactly one node matches.
    """
    hosts = _hosts(state)
    if host in hosts:  # The processes of a service also have this address as their HTTP address.
        return host
    exact = {address for address, names in hosts.items() if host in names}
    loose = {address for address, names in hosts.items() if any(name.rpartition(":")[0] == host for name in names)}
    found = exact or loose
    if len(found) == 1:
        return found.pop()
    known = ", ".join(hosts)
    if found:
        raise RequestError(f'host "{host}" runs several nodes; specify one with its port: {", ".join(sorted(found))}')
    raise RequestError(f'no node has the address "{host}"; the nodes are {known}')


def _hosts(state: MetaState) -> dict[str, set[str]]:
    """Map each node's node-to-node address to all of its addresses. A node may be registered in two roles."""
    hosts: dict[str, set[str]] = {}
    for node in state.nodes:
        hosts.setdefault(node.tcp_addr, set()).update((node.tcp_addr, node.http_addr))
    return hosts


async def _visible_rows(node: LocalNode, address: str, user: str | None) -> list[Row]:
    """Return the queries on another node that are visible to the user. Raises DSDBError or MsgspecError."""
    answer = await node.peers.call(address, "GET", "/internal/queries?databases=1", timeout_s=_REQUEST_TIMEOUT_S)
    listed = decode_response(answer, list[QueryActivity | Row], address)
    state = node.metadata.state
    queries = [query for query in listed if isinstance(query, QueryActivity)]
    if old_rows := [row for row in listed if isinstance(row, tuple)]:
        if user is None or is_administrator(state, user):
            return old_rows
        # Rows from version 0.2.0 lack the query's language and user, but the node's status includes the user.
        answer = await node.peers.call(address, "GET", "/cluster/state?activity=1", timeout_s=_REQUEST_TIMEOUT_S)
        activity = decode_json(answer, StatusResponse).activity
        queries = list(activity.oldest_queries if activity else ())
    return [row_of(query) for query in queries if may_see_query(state, user, query)]


async def _fetch_rows(node: LocalNode, address: str, user: str | None) -> list[Row]:
    try:
        return await _visible_rows(node, address, user)
    except Unavailable as error:
        reason = error.message
    except DSDBError as error:
        reason = f"{address} rejected the request: {error.message}"
    except msgspec.MsgspecError as error:
        reason = f"cannot decode the response from {address}: {error}"
    log.warning("SHOW QUERIES is incomplete: a node did not answer", address=address, reason=reason)
    return [(0, "", "", "0s", f"unknown: {reason}")]
