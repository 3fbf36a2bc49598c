"""The cluster status as seen from one node, for ``dsdb status``."""

from __future__ import annotations

import asyncio
from collections import Counter
from statistics import median_high, median_low
from typing import TYPE_CHECKING, Any

import msgspec

from dsdbd.cluster.health import FAIL, PASS, WARN
from dsdbd.cluster.membership.detection.closed_nodes import full_nodes
from dsdbd.cluster.membership.messages import BalancingStatus, StatusResponse
from dsdbd.cluster.membership.open_join import secret_holders
from dsdbd.coordinator.continuous.missed_windows import backfill_notices
from dsdbd.coordinator.health_checks import PEER_CHECK_NAMES, count_shards
from dsdbd.coordinator.open_access import is_api_local, notices
from dsdbd.coordinator.zone_shortages import nodes_without_zone, shortages
from dsdbd.decoding import decode_json
from dsdbd.errors import DSDBError
from dsdbd.meta import recovery
from dsdbd.meta.placement.votes import failures_tolerated
from dsdbd.meta.state import authentication, backups, downsampling, hosts, lookups
from dsdbd.replication.transfer.pauses import time_left
from dsdbd.version import VERSION

if TYPE_CHECKING:
    from collections.abc import Callable, Collection, Iterable, Iterator, Mapping

    from dsdbd.cluster.local_node import LocalNode
    from dsdbd.cluster.membership.detection.failure_detector import FailureDetector
    from dsdbd.coordinator.health_checks import HealthChecks, ShardCounts
    from dsdbd.coordinator.metrics.activity import Activity
    from dsdbd.meta.state import MetaState
    from dsdbd.replication.handoff.service import HintedHandoff
    from dsdbd.replication.repair.service import AntiEntropy
    from dsdbd.replication.transfer.receiver import ShardReceiver

_STATUS_TIMEOUT_S = 1.0


class ClusterStatus:
    """Collects the state of every node of the cluster."""

    def __init__(
        self,
        node: LocalNode,
        detector: FailureDetector,
        handoff: HintedHandoff,
        transfer: ShardReceiver,
        checks: HealthChecks,
        activity: Activity,
        repair: AntiEntropy,
    ) -> None:
        self._node = node
        self._detector = detector
        self._handoff = handoff
        self._transfer = transfer
        self._checks = checks
        self._activity = activity
        self._repair = repair
        self.balancing: Callable[[], BalancingStatus | None] = lambda: None
        """Returns the progress of automatic balancing. The job that performs it sets this attribute."""

    def own(self, *, with_activity: bool = False) -> StatusResponse:
        """Return this node's own status, for inclusion in the cluster status."""
        node = self._node
        raft = node.metadata.raft
        status = None if raft is None else raft.status()
        problems = [check.message for check in node.health.failed() if check.name not in PEER_CHECK_NAMES]
        return StatusResponse(
            uuid=node.uuid,
            version=VERSION,
            applied_index=node.metadata.state.index,
            commit_index=0 if status is None else status.commit_index,
            term=0 if status is None else status.term,
            leader=node.metadata.leader(),
            problems=(*problems, *self._repair.verdict.problems()),
            notices=(*notices(node.config, node.metadata.state), *node.health.notices()),
            silent=tuple(sorted(self._detector.down_reasons())),
            kept_bytes=self._handoff.counters["bytes"],
            copied_bytes=self._transfer.copied_bytes(),
            activity=self._activity.now() if with_activity else None,
            kept_for=self._handoff.queued(),
            encrypts=node.peers.security.is_wanted,
            voters=() if status is None else status.voters,
            balancing=self.balancing(),
            slow=self._detector.slowness.problems(),
            lacks_disk=self._checks.lacks_disk,
        )

    async def whole(self, *, with_activity: bool = False) -> dict[str, Any]:
        """Return the cluster status as seen from this node, waiting one second for each peer on a normal link.

        If ``with_activity`` is true, each node's entry includes its current ``activity``, or None if the node does not
        report any.
        """
        node = self._node
        state, now_ns = node.metadata.state, node.clock.now_ns()
        rows = _registered(state, now_ns)
        responses = await self._fetch_all({uuid: row["tcp_addr"] for uuid, row in rows.items()}, with_activity)
        leader_addr = node.metadata.leader()
        silent, problems, notes = self._fill_rows(rows, responses, leader_addr, with_activity=with_activity)
        notes = [*recovery.notices(state, now_ns), *nodes_without_zone(state), *backfill_notices(state), *notes]
        problems += [check.message for check in node.health.failed() if not rows]
        down = {row["data_id"] for row in rows.values() if row["state"] == "down" and row["data_id"] is not None}
        diskless = {one.uuid for one in responses if isinstance(one, StatusResponse) and one.lacks_disk}
        down |= {one.id for one in state.data_nodes if one.uuid in diskless}
        shards = count_shards(state, down, {row["data_id"] for row in rows.values() if row["paused_s"]})
        # Unreachable nodes are listed first, because they cause most of the other problems.
        zones = shortages(state, full_nodes(node, self._detector))
        holder_problems, holder_notes = secret_holders(state)
        problems += [*authentication.problems(state), *holder_problems, *backups.problems(state, now_ns)]
        problems = [*silent, *shards.problems(), *zones, *problems, *self._detector.protection_gaps()]
        problems += filter(None, [self._checks.cluster_files.problem()])
        leader = next((meta for meta in state.meta_nodes if meta.tcp_addr == leader_addr), None)
        if node.is_member and (leader is None or not node.metadata.has_leader()):
            problems.append(self._checks.no_leader())
        tolerated = {
            "metadata": _set_votes(responses, rows.values(), node.peers.current),
            **shards.failures_tolerated(),
        }
        failed = leader is None or not node.metadata.has_leader() or bool(shards.unavailable)
        balancing = (one.balancing for one in responses if isinstance(one, StatusResponse) and one.balancing)
        return {
            "cluster_id": node.cluster_id,
            "version": VERSION,
            "status": FAIL if failed else WARN if problems else PASS,
            "problems": _distinct(problems),
            "notices": [*notes, *holder_notes],
            "open_join": state.open_join.is_open,
            "security": _security(node),
            "leader": None if leader is None else {"meta_id": leader.id, "tcp_addr": leader.tcp_addr},
            **_progress([response for response in responses if isinstance(response, StatusResponse)]),
            "nodes": _by_host(rows.values()),
            "failures_tolerated": tolerated,
            "losses_borne": tolerated,  # legacy key name, used by version 0.2.0
            "shards": _shard_summary(shards),
            "moves": _moves(state, rows.values()),
            "balancing": msgspec.to_builtins(next(balancing, None)),
            "handoff_bytes": sum(row["hint_bytes"] or 0 for row in rows.values()),
            "backup": None if (last := backups.last_backup(state, now_ns)) is None else last._asdict(),
            "downsampling": [one._asdict() for one in downsampling.progress(state, now_ns)],
        }

    def _fill_rows(
        self,
        rows: dict[str, dict[str, Any]],
        responses: list[StatusResponse | str],
        leader_addr: str | None,
        *,
        with_activity: bool,
    ) -> tuple[list[str], list[str], list[str]]:
        """Fill each node's row of the cluster status from that node's response.

        Returns three lists of messages: about unreachable nodes, about problems, and notices.
        """
        responding: list[tuple[dict[str, Any], StatusResponse]] = []
        unreached: list[tuple[str, str]] = []
        slow: dict[str, str] = {}
        newest = max(
            [response.applied_index for response in responses if isinstance(response, StatusResponse)], default=0
        )
        contacts = {address: round(age_s, 1) for address, age_s in self._detector.response_ages_s().items()}
        long_outages = self._detector.long_outages()
        for (uuid, row), response in zip(rows.items(), responses, strict=True):
            row["is_leader"] = row["tcp_addr"] == leader_addr and "meta" in row["roles"]
            if with_activity:
                row["activity"] = response.activity if isinstance(response, StatusResponse) else None
            if isinstance(response, StatusResponse):
                row.update(_reachable_node_fields(response, newest, is_self=uuid == self._node.uuid))
                responding.append((row, response))
                unreached += [(row["tcp_addr"], address) for address in response.silent]
                slow |= response.slow
            else:
                row.update(state="down", message=response, last_contact_s=contacts.get(row["tcp_addr"]))
                row["is_long_outage"] = row["tcp_addr"] in long_outages
        problems = _once_per_host((row, one) for row, response in responding for one in response.problems)
        notes = _once_per_host((row, one) for row, response in responding for one in response.notices)
        notes += [_pause_notice(row) for row in rows.values() if row["paused_s"] and row["process"] == 1]
        _set_waiting(
            rows.values(), [response.kept_for for response in responses if isinstance(response, StatusResponse)]
        )
        set_clocks(rows.values(), self._detector.clocks.clocks_ahead_s())
        problems += [*slow.values(), *_broken_links(unreached, rows.values())]
        return list(_unreachable_messages(rows.values())), problems, notes

    async def _fetch_all(self, addresses: dict[str, str], with_activity: bool) -> list[StatusResponse | str]:
        """Return each node's status or error, in order. A node that returns while a slow one responds is included."""

        async def fetch(uuids: list[str]) -> dict[str, StatusResponse | str]:
            found = await asyncio.gather(*(self._fetch_status(one, addresses[one], with_activity) for one in uuids))
            return dict(zip(uuids, found, strict=True))

        was_down = set(self._detector.down_reasons())
        responses = await fetch(list(addresses))
        returned = was_down.difference(self._detector.down_reasons())
        # The earlier responses list these nodes as unreachable, which would now be taken for broken links.
        for uuid, one in responses.items():
            if isinstance(one, StatusResponse):
                responses[uuid] = msgspec.structs.replace(one, silent=tuple(sorted(set(one.silent) - returned)))
        responses |= await fetch([uuid for uuid, address in addresses.items() if address in returned])
        return list(responses.values())

    async def _fetch_status(self, uuid: str, address: str, with_activity: bool) -> StatusResponse | str:
        if uuid == self._node.uuid:
            return self.own(with_activity=with_activity)
        known = self._detector.down_reasons()
        if address in known:
            return known[address]
        timeout_s = _STATUS_TIMEOUT_S + self._node.peers.patience_s(address)
        try:
            async with asyncio.timeout(timeout_s):
                path = "/cluster/state?activity=1&databases=1" if with_activity else "/cluster/state"
                raw = await self._node.peers.call(address, "GET", path, timeout_s=timeout_s)
            return decode_json(raw, StatusResponse)
        except TimeoutError:
            return f"no response within {timeout_s:.2g}s"
        except (DSDBError, msgspec.MsgspecError) as error:
            return str(error)


def _security(node: LocalNode) -> dict[str, bool | str]:
    """Return which security settings this node uses, because a new node needs the same. No value is secret.

    ``api_address`` is where a client on this host reaches the API.
    """
    config = node.config
    return {
        "api_address": config.http.bind_address if is_api_local(config) else node.addresses.http,
        "authentication": config.http.auth_enabled or authentication.is_enabled(node.metadata.state),
        "shared_secret": bool(config.http.shared_secret),
        "https": config.http.https_enabled,
        "meta_https": config.meta.https_enabled,
        "encryption": config.cluster.encryption,
        "encryption_certificate": config.cluster.encryption_certificate is not None,
        "encryption_authority": config.cluster.encryption_authority is not None,
    }


def _broken_links(unreached: Iterable[tuple[str, str]], rows: Collection[dict[str, Any]]) -> list[str]:
    """Return a message for each pair of nodes that cannot connect, ignoring nodes that are down or paused."""
    down = {row["tcp_addr"] for row in rows if row["state"] == "down" or row["paused_s"]}
    paused = {row["tcp_addr"] for row in rows if row["paused_s"]}
    return [
        f"{one} cannot reach {other}: check the network between them"
        for one, other in unreached
        if other not in down and one not in paused
    ]


def _set_votes(
    responses: Collection[StatusResponse | str], rows: Iterable[dict[str, Any]], current: Callable[[str], str]
) -> int | None:
    """Mark the Raft voters in the node status rows, and return how many more can fail without losing quorum.

    The result is None if no voter responded, and negative if the quorum is already lost.
    """
    voter_responses = [one for one in responses if isinstance(one, StatusResponse) and one.voters]
    if not voter_responses:
        return None
    # The Raft configuration may still list a voter under its previous address.
    voters, there = {current(one) for one in max(voter_responses, key=lambda one: one.commit_index).voters}, 0
    for row, response in zip(rows, responses, strict=True):
        row["votes"] = row["tcp_addr"] in voters
        # A node without a term is not running Raft.
        there += row["votes"] and isinstance(response, StatusResponse) and response.term > 0
    return failures_tolerated(len(voters), there)


def _registered(state: MetaState, now_ns: int) -> dict[str, dict[str, Any]]:
    """Return a status row for each registered node, keyed by UUID."""
    rows: dict[str, dict[str, Any]] = {}
    for meta in state.meta_nodes:
        row = rows.setdefault(meta.uuid, _row(meta.tcp_addr))
        row["roles"].append("meta")
        row.update(meta_id=meta.id, meta_http_addr=meta.http_addr)
    for data in state.data_nodes:
        row = rows.setdefault(data.uuid, _row(data.tcp_addr))
        row["roles"].append("data")
        row.update(data_id=data.id, http_addr=data.http_addr)
    for query in state.query_nodes:
        row = rows.setdefault(query.uuid, _row(query.tcp_addr))
        row["roles"].append("query")
        row.update(query_id=query.id, http_addr=query.http_addr)
    labels = hosts.labels(state)
    for one in state.nodes:
        rows[one.uuid].update(labels[one.uuid], zone=one.zone, paused_s=max(0, one.paused_until_ns - now_ns) // 10**9)
    return rows


def _by_host(rows: Collection[dict[str, Any]]) -> list[dict[str, Any]]:
    """Sort the status rows by the ID of their host's first process, and then by process number."""
    order = {row["host_id"]: row["meta_id"] or row["host_id"] for row in rows if row["process"] == 1}
    return sorted(rows, key=lambda row: (order[row["host_id"]], row["process"]))


def _once_per_host(messages: Iterable[tuple[Mapping[str, Any], str]]) -> list[str]:
    """Prefix each message with the address of its node, and omit the repetitions from the node's siblings."""
    found: dict[tuple[int, str], str] = {}
    for row, message in messages:
        found.setdefault((row["host_id"], message), f"{row['tcp_addr']}: {message}")
    return list(found.values())


def _set_waiting(rows: Iterable[dict[str, Any]], kept_for: Iterable[Mapping[int, int]]) -> None:
    """Set each data node's ``waiting_bytes`` to the total size of the hints queued for it.

    ``kept_for`` has one entry per responding node, which maps target node IDs to queued bytes.
    """
    waiting = sum(map(Counter, kept_for), Counter[int]())
    for row in rows:
        if row["data_id"] is not None:
            row["waiting_bytes"] = waiting[row["data_id"]]


def set_clocks(rows: Collection[dict[str, Any]], ahead_s: Mapping[str, float]) -> None:
    """Record in each node's status row how far its clock is ahead of the cluster median.

    ``ahead_s`` maps each peer's address to its clock offset relative to this node.
    """
    known = {row["tcp_addr"]: ahead_s.get(row["tcp_addr"], 0.0) for row in rows if row["state"] == "up"}
    # With an even number of hosts, use the value between the two medians that is closest to the local clock.
    clocks = {row.get("host_id", row["tcp_addr"]): known[row["tcp_addr"]] for row in rows if row["state"] == "up"}
    middle_s = min(max(median_low(clocks.values()), 0.0), median_high(clocks.values())) if known else 0.0
    for row in rows:
        if row["tcp_addr"] in known:
            row["clock_ahead_s"] = round(known[row["tcp_addr"]] - middle_s, 3)


def _reachable_node_fields(response: StatusResponse, newest: int, *, is_self: bool) -> dict[str, Any]:
    """Return the status fields of a reachable node. ``newest`` is the highest metadata index in the cluster."""
    return {
        "state": "up",
        # Version 0.2.0 identifies itself as 0.1.0, but can be recognized because it also reports its encryption status.
        "version": "0.2.0" if response.version == "0.1.0" and response.encrypts is not None else response.version,
        "applied_index": response.applied_index,
        "lag": newest - response.applied_index,
        "message": "; ".join(response.problems),
        "hint_bytes": response.kept_bytes,
        "kept_bytes": response.kept_bytes,  # legacy key name, used by version 0.2.0
        "copied_bytes": response.copied_bytes,
        "encrypts": response.encrypts,
        # The node has just responded, even if the failure detector has not probed it yet.
        "last_contact_s": None if is_self else 0.0,
    }


def _distinct(problems: Collection[str]) -> list[str]:
    """Remove duplicate problems, including per-node reports of a problem that is also listed cluster-wide."""
    return [one for one in dict.fromkeys(problems) if one.partition(": ")[2] not in problems]


def _unreachable_messages(rows: Collection[dict[str, Any]]) -> Iterator[str]:
    """Yield a problem message for each unreachable host, and for each unreachable process of a running host."""
    running = {row["host_id"] for row in rows if row["state"] == "up"}
    for row in rows:
        if row["state"] == "up" or row["paused_s"]:
            continue
        address, number = row["tcp_addr"], row["host_id"]
        problem = f"{address} is unreachable: {row['message'].removeprefix(f'cannot reach {address}: ')}"
        problem = problem.removesuffix(f": {address} is unreachable")
        if number in running:
            yield (
                f"{problem}; it is process {row['process']} of a running service, which restarts it; if it does not "
                "return, check the log of that service and the firewall rules for this port"
            )
        elif row["process"] == 1 and not row["is_long_outage"]:
            yield f"{problem}; unless it is restarting, start it or check the network"
        elif row["process"] == 1:
            end = f"dsdb node remove {number}" if row["query_id"] else f"dsdb node replace {number} NEW"
            yield f"{problem}; start it, or if it is permanently lost, run: {end}"


def _pause_notice(row: Mapping[str, Any]) -> str:
    """Return the notice for a paused node."""
    now = "and is unreachable" if row["state"] == "down" else "and receives no new shards"
    return (
        f"{row['tcp_addr']} is paused for another {time_left(row['paused_s'])} {now}; to end the pause, run: dsdb "
        f"node resume {row['data_id'] or row['meta_id'] or row['query_id']}"
    )


def _progress(responses: Collection[StatusResponse]) -> dict[str, int | None]:
    """Return the highest Raft term and commit index, or None for both if no voter responded.

    Non-voters always report 0.
    """
    return {
        "term": max((response.term for response in responses), default=0) or None,
        "commit_index": max((response.commit_index for response in responses), default=0) or None,
    }


def _row(tcp_addr: str) -> dict[str, Any]:
    return {
        "host": tcp_addr.rpartition(":")[0],
        "roles": [],
        "meta_id": None,
        "data_id": None,
        "query_id": None,
        "http_addr": "",
        "meta_http_addr": "",
        "tcp_addr": tcp_addr,
        "zone": "",
        "paused_s": 0,
        "state": "unknown",
        "is_long_outage": False,
        "is_leader": False,
        "votes": None,
        "applied_index": None,
        "lag": None,
        "version": "",
        "last_contact_s": None,
        "hint_bytes": None,
        "kept_bytes": None,  # legacy key name, used by version 0.2.0
        "copied_bytes": None,
        "waiting_bytes": None,
        "clock_ahead_s": None,
        "encrypts": None,
        "message": "",
    }


def _shard_summary(shards: ShardCounts) -> dict[str, int]:
    return {
        "groups": shards.groups,
        "total": shards.total,
        "unavailable": len(shards.unavailable),
        "under_replicated": len(shards.under_replicated),
    }


def _moves(state: MetaState, rows: Iterable[dict[str, Any]]) -> dict[str, Any]:
    """Summarize shard movement: running transfers, bytes copied, missing and surplus replicas, draining nodes."""
    missing, surplus = unassigned_replicas(state)
    return {
        "copies": sum(len(place.shard.incoming) for place in lookups.stored_shards(state)),
        "copied_bytes": sum(row["copied_bytes"] or 0 for row in rows),
        "missing": missing,
        "surplus": surplus,
        "draining": [data.id for data in state.data_nodes if data.draining],
    }


def unassigned_replicas(state: MetaState) -> tuple[int, int]:
    """Return how many replicas must still be assigned and removed to match the current replication factors."""
    missing = surplus = 0
    most = hosts.count(state.data_nodes)
    for place in lookups.all_shards(state):
        owners, incoming = place.shard.owners, place.shard.incoming
        added = sum(1 for arrival in incoming if not arrival.replaces)
        missing += max(0, min(place.policy.replica_n, most) - len(owners) - added)
        surplus += max(0, len(owners) + added - place.policy.replica_n)
    return missing, surplus
