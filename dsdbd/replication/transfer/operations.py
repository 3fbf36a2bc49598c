"""Plans, applies and monitors the node operations: add, drain, remove, replace, rebalance and pause.

Any node can handle an operation. Each request builds its plan from the metadata and the shards that the nodes report,
so a repeated request resumes where the previous request stopped, and concurrent requests are safe. An operation
applies to all processes of a host.
"""

from __future__ import annotations

import asyncio
from collections import defaultdict
from typing import TYPE_CHECKING, Any

import msgspec
import structlog

from dsdbd.cluster.membership.admission import vote_loss
from dsdbd.cluster.membership.detection.closed_nodes import closed_nodes
from dsdbd.cluster.membership.messages import LeaveRequest, encode
from dsdbd.decoding import decode_json
from dsdbd.errors import DSDBError, MembershipRejected, MetaRejected, NotFound, NothingChanged, RequestError
from dsdbd.meta.apply.databases import with_lowered_replication
from dsdbd.meta.apply.handler import Context
from dsdbd.meta.apply.moves import begin_moves, cancel_moves
from dsdbd.meta.apply.nodes import set_draining
from dsdbd.meta.commands import CancelMoves, PauseNode, RemoveShardOwner, SetBalancing, SetDraining
from dsdbd.meta.placement import move_plans
from dsdbd.meta.state import hosts, lookups
from dsdbd.meta.state.meta_state import Role
from dsdbd.replication.transfer import file_client, pauses
from dsdbd.replication.transfer.progress import WAITING

if TYPE_CHECKING:
    from collections.abc import Mapping

    from dsdbd.cluster.local_node import LocalNode
    from dsdbd.cluster.membership.admission import Admission
    from dsdbd.cluster.membership.detection.failure_detector import FailureDetector
    from dsdbd.meta.state.meta_state import DataNode, MetaNode, MetaState, Node, QueryNode, Tombstone
    from dsdbd.replication.transfer.messages import SizesResponse

log = structlog.get_logger("transfer")
_REQUEST_TIMEOUT_S = 3.0
_BARRIER_TIMEOUT_S = 5.0
_ATTEMPTS = 4
_DEAD_S = 10.0
"""How long a node must be unreachable before its removal proceeds without it. One missed probe is not enough."""
_ASSUMED_BYTES_PER_S = 50 << 20
"""The transfer rate that is assumed when estimating a plan's duration for a node without a rate limit."""
_ASSUMED_S_PER_SHARD = 0.05
"""The time that a plan's estimate adds for each transfer, whatever its size."""
_SWITCHES = ("balancing-on", "balancing-off")
_NO_BALANCING = (
    "some nodes run an earlier version, so automatic balancing is not active yet; to keep it from starting after the "
    "upgrade, raise [cluster] balancing-delay on the meta nodes"
)
_DRAINS = ("drain", "remove", "replace")
OPERATIONS = ("add", "drain", "cancel", "remove", "replace", "rebalance", "pause", "resume", *_SWITCHES)


class OperationRequest(msgspec.Struct, frozen=True, forbid_unknown_fields=True):
    """The body of ``POST /cluster/plan`` and ``POST /cluster/apply``.

    ``op`` is one of ``OPERATIONS``, and ``node`` is the ID of the node to operate on. For ``replace``, ``to`` is the
    data node that replaces ``node``. For ``pause``, ``duration`` is the length of the pause, such as ``4h``.
    ``lower_replication`` confirms that ``drain`` or ``remove`` may lower automatic replication factors.
    """

    op: str
    node: int = 0
    to: int = 0
    duration: str = "1h"
    lower_replication: bool = False


class StoredShards(msgspec.Struct, frozen=True):
    """The shard sizes reported by each reachable data node, and the IDs of the unreachable data nodes."""

    by_node: dict[int, SizesResponse]
    down: frozenset[int]

    def shard_bytes(self) -> dict[int, int]:
        """Return the size in bytes of each shard's largest replica."""
        return move_plans.largest_sizes(response.sizes for response in self.by_node.values())


class Registrations(msgspec.Struct, frozen=True):
    """A node's metadata record for each of its roles, or None for a role that it lacks.

    ``left`` is True if its data role has been removed.
    """

    uuid: str
    meta: MetaNode | None
    data: DataNode | None
    query: QueryNode | None
    left: bool


class _NodeShards(msgspec.Struct):
    """The IDs of the shards that a data node owns or is receiving, and the number of shards moving off the node."""

    owned: set[int] = msgspec.field(default_factory=set)
    incoming: set[int] = msgspec.field(default_factory=set)
    leaving: int = 0


class ShardOperations:
    """Executes the administrator's requests to add, drain, remove, replace or pause nodes, or to rebalance shards."""

    def __init__(self, node: LocalNode, detector: FailureDetector, membership: Admission) -> None:
        self._node = node
        self._detector = detector
        self._membership = membership

    # --- progress

    async def nodes(self) -> list[dict[str, Any]]:
        """Return a JSON-serializable row for each node, with its state and shard counts."""
        state, stored = self._node.metadata.state, await self.stored_shards()
        parts = _shards_by_node(state)
        dropped = {place.shard.id for entry in state.dropped for place in lookups.shards_of(entry.content)}
        silent = self._detector.down_reasons()
        rows: dict[str, dict[str, Any]] = {}
        for meta in state.meta_nodes:
            rows[meta.uuid] = {"meta_id": meta.id, "tcp_addr": meta.tcp_addr, "http_addr": "", "data_id": None}
            rows[meta.uuid] |= self._zone_and_pause(meta)
        for data in state.data_nodes:
            row = rows.setdefault(data.uuid, {"meta_id": None, "tcp_addr": data.tcp_addr, **self._zone_and_pause(data)})
            row.update(data_id=data.id, http_addr=data.http_addr)
            row.update(self._shards_of(parts, data, stored, dropped))
        for query in state.query_nodes:
            rows[query.uuid] = {"meta_id": None, "tcp_addr": query.tcp_addr, "http_addr": query.http_addr}
            rows[query.uuid] |= {"data_id": None, "query_id": query.id, **self._zone_and_pause(query)}
        for uuid, labels in hosts.labels(state).items():
            rows[uuid] |= labels
        for row in rows.values():
            down = row["tcp_addr"] in silent or row["data_id"] in stored.down
            row["state"] = "down" if down else "draining" if row.get("draining") else "up"
        order = {row["host_id"]: position for position, row in enumerate(rows.values()) if row["process"] == 1}
        return sorted(rows.values(), key=lambda row: (order[row["host_id"]], row["process"]))

    def _zone_and_pause(self, one: Node) -> dict[str, Any]:
        left_ns = max(0, one.paused_until_ns - self._node.clock.now_ns())
        return {"zone": one.zone, "paused_s": left_ns // 10**9}

    @staticmethod
    def _shards_of(
        parts: Mapping[int, _NodeShards], data: DataNode, stored: StoredShards, dropped: set[int]
    ) -> dict[str, Any]:
        response, part = stored.by_node.get(data.id), parts.get(data.id) or _NodeShards()
        sizes = {} if response is None else response.sizes
        return {
            "draining": data.draining,
            "shards": len(part.owned),
            "incoming": len(part.incoming),
            "leaving": part.leaving,
            "former": None if response is None else len(sizes.keys() - part.owned - part.incoming - dropped),
            "bytes": None if response is None else sum(sizes.values()),
            "kept_bytes": None if response is None else response.kept_bytes,
        }

    async def moves(self) -> list[dict[str, Any]]:
        """Return each pending shard transfer with the progress that its target reports (``MoveProgress.as_row``)."""
        state = self._node.metadata.state
        assigned = [(place, one) for place in lookups.stored_shards(state) for one in place.shard.incoming]
        receivers = sorted({one.node for _, one in assigned})
        responses = await asyncio.gather(*(self._progress_of(state, receiver) for receiver in receivers))
        reported = {(row["to"], row["shard"]): row for rows in responses for row in rows if not row["ended_ns"]}
        silent = {one: self._unreachable_message(one) for one in receivers}
        return [
            reported.get((one.node, place.shard.id))
            or {
                "shard": place.shard.id,
                "database": place.database.name,
                "retention_policy": place.policy.name,
                "from": None,
                "to": one.node,
                "replaces": one.replaces or None,
                "state": WAITING,
                "bytes": 0,
                "total_bytes": 0,
                "started_ns": one.begun_ns,
                "ended_ns": None,
                "error": silent[one.node],
            }
            for place, one in assigned
        ]

    def _unreachable_message(self, data_id: int) -> str:
        """Return an error message if a transfer's target node is unreachable, and an empty string otherwise."""
        return f"data node {data_id} is unreachable" if self._detector.is_down(data_id) else ""

    async def _progress_of(self, state: MetaState, data_id: int) -> list[dict[str, Any]]:
        peer = lookups.data_node(state, data_id)
        if peer is None:
            return []
        try:
            raw = await self._node.peers.call(peer.tcp_addr, "GET", "/internal/transfers", timeout_s=_REQUEST_TIMEOUT_S)
            return decode_json(raw, list[dict[str, Any]])
        except (DSDBError, msgspec.MsgspecError):
            # The transfer continues, or waits for the node to recover. It is listed without progress details.
            return []

    async def stored_shards(self) -> StoredShards:
        """Fetch the shard sizes from all reachable data nodes concurrently."""
        nodes = self._node.metadata.state.data_nodes
        responses = await asyncio.gather(
            *(self._sizes_at(node) for node in nodes if not self._detector.is_down(node.id))
        )
        by_node = {data_id: response for data_id, response in responses if response is not None}
        return StoredShards(by_node, frozenset(node.id for node in nodes) - by_node.keys())

    async def _sizes_at(self, node: DataNode) -> tuple[int, SizesResponse | None]:
        try:
            return node.id, await file_client.sizes_at(self._node.peers, node.tcp_addr)
        except DSDBError:
            return node.id, None

    # --- plans

    async def plan(self, request: OperationRequest) -> dict[str, Any]:
        """Return the JSON-serializable plan of a node operation, such as a drain, without applying it.

        Raises NotFound, RequestError or NoLeader.
        """
        await self._node.metadata.barrier(_BARRIER_TIMEOUT_S)
        stored = await self.stored_shards()
        places, plan = self._node.shards.all(), await self._plan(request, stored)
        if plan.refusals and (ongoing := self._ongoing(request)):
            plan = plan._replace(refusals=(*plan.refusals, ongoing))
        return self._document(request, plan, places, stored)

    async def _plan(self, request: OperationRequest, stored: StoredShards) -> move_plans.MovePlan:
        if request.op not in OPERATIONS:
            raise RequestError(f'unknown operation "{request.op}"; must be one of {", ".join(OPERATIONS)}')
        state, sizes, down = self._node.metadata.state, stored.shard_bytes(), stored.down
        closed = closed_nodes(self._node, self._detector)
        now_ns = self._node.clock.now_ns()
        _reject_further_process(state, request)
        if request.op in _SWITCHES:
            return move_plans.MovePlan(refusals=() if state.feature_level >= 6 else (_NO_BALANCING,))
        if self._yields_to(request):
            state = cancel_moves(state, CancelMoves(only_automatic=True), Context(0, 0))[0]
        if request.lower_replication and (lowered := self._lowered(request, down)):
            state = with_lowered_replication(state, lowered[0]["to"])
        if request.op == "rebalance":
            return await asyncio.to_thread(move_plans.plan_rebalance, state, sizes, down, closed=closed, now_ns=now_ns)
        registrations = self._registrations(request.node)
        refusals = tuple(self._quorum_blockers(registrations, down)) if request.op in ("remove", "replace") else ()
        if request.op in ("pause", "resume"):
            return move_plans.MovePlan(refusals=_pause_blockers(state, request))
        if registrations.data is None:
            if request.op != "remove" and not (request.op == "replace" and registrations.left):
                raise _not_a_data_node(request.node)
            # There are no shards left to move. The only remaining step, if any, is to remove the node as a voter.
            return move_plans.MovePlan(refusals=refusals)
        data_id = registrations.data.id
        options: dict[str, Any] = {"closed": closed, "now_ns": now_ns, "long_down": self._detector.long_down()}
        match request.op:
            case "add":
                return await asyncio.to_thread(
                    _plan_add, _serving(state, data_id), sizes, down, data_id, closed, now_ns
                )
            case "replace":
                to = self._data_id(request.to)
                plan = await asyncio.to_thread(move_plans.plan_replace, state, sizes, down, data_id, to, **options)
            case "drain" | "remove":
                plan = await asyncio.to_thread(move_plans.plan_drain, state, sizes, down, data_id, **options)
                if hosts.count(state.data_nodes) == 1:
                    refusals = (
                        f"data node {data_id} is the only data node, so its shards cannot be moved elsewhere",
                        *refusals,
                    )
            case _:
                return move_plans.MovePlan()
        return plan._replace(refusals=(*plan.refusals, *refusals))

    def _ongoing(self, request: OperationRequest) -> str:
        """Return a sentence if the leader will complete an operation even if this request is refused, otherwise ""."""
        data = self._registrations(request.node).data if request.op in _DRAINS else None
        if data is None or not (data.leaves or (data.draining and request.op == "drain")):
            return ""
        return (
            f"the {'removal' if data.leaves else 'drain'} of data node {data.id} has already started, and continues "
            f"automatically as soon as it can; to stop it, run: dsdb node cancel {data.id}"
        )

    def _yields_to(self, request: OperationRequest) -> bool:
        """Return True if the transfers of automatic balancing are cancelled, because they could obstruct a drain."""
        data = self._registrations(request.node).data if request.op in _DRAINS else None
        return data is not None and not data.draining and self._node.metadata.state.feature_level >= 6

    def _lowered(self, request: OperationRequest, down: frozenset[int]) -> list[dict[str, Any]]:
        """Return the automatic replication factors that exceed the number of hosts that remain after a drain.

        None is lowered while one of those nodes is down, because its replicas could not replace the removed replicas.
        """
        state = self._node.metadata.state
        data = self._registrations(request.node).data if request.op in ("drain", "remove") else None
        staying = [one for one in state.data_nodes if data and one.host != data.host and not one.draining]
        left = {one.host for one in staying}
        if not left or any(one.id in down for one in staying) or state.feature_level < 6:
            return []
        return [
            {"database": database.name, "retention_policy": policy.name, "from": policy.replica_n, "to": len(left)}
            for database in state.databases.values()
            for policy in database.policies.values()
            if policy.replica_auto and policy.replica_n > len(left)
        ]

    def _document(
        self,
        request: OperationRequest,
        plan: move_plans.MovePlan,
        places: Mapping[int, lookups.ShardPlace],
        stored: StoredShards,
    ) -> dict[str, Any]:
        per_node: dict[int, float] = defaultdict(float)
        moves = []
        for move, size in zip(plan.moves, plan.sizes, strict=True):
            place = places[move.shard_id]
            per_node[move.node_id] += _ASSUMED_S_PER_SHARD + self._seconds(stored, move.node_id, size)
            moves.append(
                {
                    "shard": move.shard_id,
                    "database": place.database.name,
                    "retention_policy": place.policy.name,
                    "replaces": move.replaces or None,
                    "to": move.node_id,
                    "bytes": size,
                }
            )
        return {
            "op": request.op,
            "moves": moves,
            "removals": [{"shard": shard_id, "from": owner} for shard_id, owner in plan.removals],
            "bytes": plan.size_bytes,
            "seconds": round(max(per_node.values(), default=0.0), 1),
            "refusals": list(plan.refusals),
            "lowered": self._lowered(request, stored.down),
            "notes": self._notes(request, stored.down),
            "leaves": [{"role": role, "id": one.id} for one, role in self._leaving(request)],
            "votes_left": self._votes_left(request),
        }

    def _notes(self, request: OperationRequest, down: frozenset[int]) -> list[str]:
        """Return warnings about what will be unavailable while a paused node is down."""
        if request.op != "pause":
            return []
        registrations = self._registrations(request.node)
        data = registrations.data
        alone = "" if data is None else pauses.unreadable_shards_warning(self._node.metadata.state, data.id, down)
        votes = self._quorum_blockers(registrations, down) if len(self._node.metadata.state.meta_nodes) > 1 else []
        return [*([alone] if alone else ()), *votes]

    def _leaving(self, request: OperationRequest) -> list[tuple[Node, str]]:
        """Return the data node and meta node records that a ``remove`` or ``replace`` operation finally deletes."""
        if request.op not in ("remove", "replace"):
            return []
        found = self._registrations(request.node)
        roles = ((found.data, "data"), (found.meta, "meta"), (found.query, "query"))
        return [(one, role) for one, role in roles if one is not None]

    def _votes_left(self, request: OperationRequest) -> int:
        """Return the number of meta nodes that remain after an operation."""
        leaving = sum(1 for _, role in self._leaving(request) if role == "meta")
        return len(self._node.metadata.state.meta_nodes) - leaving

    @staticmethod
    def _seconds(stored: StoredShards, node_id: int, size_bytes: int) -> float:
        response = stored.by_node.get(node_id)
        return size_bytes / ((response.rate_bytes_per_s if response is not None else 0) or _ASSUMED_BYTES_PER_S)

    def _registrations(self, number: int) -> Registrations:
        """Return all role registrations of the host with the given current or former node ID. Raises NotFound."""
        state = self._node.metadata.state
        everyone: tuple[Node | Tombstone, ...] = (*state.nodes, *state.tombstones)
        uuid = next((one.uuid for one in everyone if one.id == number), None)
        if uuid is None:
            raise NotFound(f"node {number} not found; run SHOW SERVERS to list the node IDs")
        uuid = hosts.by_uuid(state).get(uuid, uuid)
        return Registrations(
            uuid,
            next((one for one in state.meta_nodes if one.uuid == uuid), None),
            next((one for one in state.data_nodes if one.uuid == uuid), None),
            next((one for one in state.query_nodes if one.uuid == uuid), None),
            left=any(one.uuid == uuid and one.role is Role.DATA for one in state.tombstones),
        )

    def _data_id(self, number: int) -> int:
        data = self._registrations(number).data
        if data is None:
            raise _not_a_data_node(number)
        return data.id

    def _quorum_blockers(self, registrations: Registrations, down: frozenset[int]) -> list[str]:
        """Return the reasons why the node cannot be removed as a voter. ``down`` lists unreachable data nodes."""
        meta, voters = registrations.meta, tuple(one.tcp_addr for one in self._node.metadata.state.meta_nodes)
        if meta is None:
            return []
        if len(voters) == 1:
            return [f"node {meta.id} is the only meta node, and the cluster cannot run without it"]
        silent = {one.tcp_addr for one in self._node.metadata.state.data_nodes if one.id in down}
        silent |= self._detector.down_reasons().keys()
        loss = vote_loss(voters, frozenset(voters) - silent, meta.tcp_addr)
        return [] if loss is None else [f"removing meta node {meta.id} would make metadata changes impossible: {loss}"]

    # --- execution

    async def apply(self, request: OperationRequest) -> dict[str, Any]:
        """Start or resume a node operation, such as a drain. ``remove`` also removes the node once it is empty.

        Returns the result of ``plan`` plus ``done``, which is True if no work or transfers remain. Raises
        MembershipRejected if the plan is rejected, NothingChanged if an operation that has started has to wait, or any
        error of a metadata change.
        """
        for _ in range(_ATTEMPTS - 1):
            try:
                return await self._apply(request)
            except MetaRejected as error:
                # Another operation or a leader job changed the metadata concurrently, so plan again.
                log.info("shard operation planned again", op=request.op, node=request.node, reason=error.message)
        return await self._apply(request)

    async def _apply(self, request: OperationRequest) -> dict[str, Any]:
        await self._node.metadata.barrier(_BARRIER_TIMEOUT_S)
        stored = await self.stored_shards()
        state, places = self._node.metadata.state, self._node.shards.all()
        plan = await self._plan(request, stored)
        if plan.refusals and (ongoing := self._ongoing(request)):
            # Clients retry after this error, whereas a refusal would tell them that the node stays.
            raise NothingChanged("; ".join((*plan.refusals, ongoing)))
        if plan.refusals:
            raise MembershipRejected("; ".join(plan.refusals))
        await self._mark_balancing(request)
        await self._mark(request, lowers=request.lower_replication and bool(self._lowered(request, stored.down)))
        for command in plan.commands():
            await self._node.metadata.propose(command)
        for shard_id, owner in move_plans.safe_removals(plan.removals, state, self._node.shards.get):
            await self._node.metadata.propose(RemoveShardOwner(shard_id, owner))
        document = self._document(request, plan, places, stored)
        done = not plan.moves and not plan.removals and await self._is_done(request, stored)
        return {**document, "done": done}

    async def _mark_balancing(self, request: OperationRequest) -> None:
        """Record what an operation means for automatic balancing, which must not undo it."""
        metadata = self._node.metadata
        if request.op in _SWITCHES:
            await metadata.propose(SetBalancing(request.op == "balancing-on"))
        elif self._yields_to(request):
            await metadata.propose(CancelMoves(only_automatic=True))
        elif request.op in ("add", "cancel") and metadata.state.feature_level >= 6:
            data = self._registrations(request.node).data
            if data is not None and data.pinned != (request.op == "cancel" and not data.draining):
                await metadata.propose(SetBalancing(data.pinned, data.id))

    async def _mark(self, request: OperationRequest, *, lowers: bool) -> None:
        """Record a node's paused or draining state in the metadata, so that the state survives a crash.

        If the node stops draining, transfers of its shards to other nodes are cancelled. ``cancel`` also cancels
        transfers to the node.
        """
        metadata = self._node.metadata
        if request.op in ("pause", "resume"):
            until_ns = self._node.clock.now_ns() + int(pauses.pause_s(request.duration) * 1e9)
            uuid = self._registrations(request.node).uuid
            await metadata.propose(PauseNode(uuid, until_ns if request.op == "pause" else 0))
            return
        if request.op in ("rebalance", *_SWITCHES) or (data := self._registrations(request.node).data) is None:
            return
        drains, leaves = request.op in _DRAINS, request.op in ("remove", "replace")
        # The leader removes a drained node (``dsdbd.services.placement.removals``), but older versions do not support
        # this.
        leaves = leaves and metadata.state.feature_level >= 2
        if (data.draining, data.leaves) != (drains, leaves) or lowers:
            await metadata.propose(SetDraining(data.id, draining=drains, leaves=leaves, lowers_replication=lowers))
        for process in hosts.processes(metadata.state, data.id):
            if request.op == "cancel" or (request.op == "add" and data.draining):
                await metadata.propose(CancelMoves(replaces=process.id))
            if request.op == "cancel":
                await metadata.propose(CancelMoves(node_id=process.id))

    async def _is_done(self, request: OperationRequest, stored: StoredShards) -> bool:
        """Return True if an operation's transfers have finished, after completing any pending node removal."""
        state = self._node.metadata.state
        incoming = [one for place in lookups.stored_shards(state) for one in place.shard.incoming]
        if request.op == "rebalance":
            return not incoming
        if request.op in ("cancel", "pause", "resume", *_SWITCHES):
            return True
        data = self._registrations(request.node).data
        for process in () if data is None else hosts.processes(state, data.id):
            if any(process.id in (one.node, one.replaces) for one in incoming):
                return False
            if request.op in ("remove", "replace") and not self._holds_nothing(process, stored):
                return False
        if request.op in ("remove", "replace"):
            await self._remove_registrations(request)
        return True

    def _holds_nothing(self, data: DataNode, stored: StoredShards) -> bool:
        """Return True if a node has no shards or hints that are still needed. A dead node's files are ignored."""
        if lookups.shards_owned(self._node.metadata.state, data.id):
            return False
        response = stored.by_node.get(data.id)
        if response is None:
            return is_dead(self._detector.down_for_s(data.id))
        # The files of a moved shard are retained until an owner confirms that it has all their rows.
        return not (response.kept_bytes or response.sizes.keys() & self._node.shards.all().keys())

    async def _remove_registrations(self, request: OperationRequest) -> None:
        """Unregister a node's roles, starting with the data role, because a meta-only node is a valid interim state."""
        leaving, own = self._leaving(request), lookups.data_node(self._node.metadata.state, self._node.data_id or 0)
        if own is not None and any(one.uuid == own.first_uuid for one, _ in leaving):
            leaving.reverse()  # This process ends with the data role of its host.
        for node, role in leaving:
            try:
                await self._membership.leave(encode(LeaveRequest(node.id, role)), forwarded=False)
            except (MembershipRejected, MetaRejected):
                # The leader also removes drained nodes, and may already have removed this node.
                await self._node.metadata.barrier(_BARRIER_TIMEOUT_S)
                if (node.id, role) in ((one.id, left) for one, left in self._leaving(request)):
                    raise


def is_dead(down_since_s: float | None) -> bool:
    """Return True if a node has been down long enough to be considered permanently lost.

    ``down_since_s`` is the result of ``FailureDetector.down_for_s``, which is None while the node is up.
    """
    return down_since_s is not None and down_since_s >= _DEAD_S


def _shards_by_node(state: MetaState) -> dict[int, _NodeShards]:
    """Return the shard assignments of each data node. Transfers of dropped shards are included."""
    parts: defaultdict[int, _NodeShards] = defaultdict(_NodeShards)
    for place in lookups.all_shards(state):
        for owner in place.shard.owners:
            parts[owner].owned.add(place.shard.id)
    for place in lookups.stored_shards(state):
        for arrival in place.shard.incoming:
            parts[arrival.node].incoming.add(place.shard.id)
            parts[arrival.replaces].leaving += 1
    return parts


def _serving(state: MetaState, data_id: int) -> MetaState:
    """Return the metadata as it would be if the node were not draining."""
    if not any(node.id == data_id and node.draining for node in state.data_nodes):
        return state
    return set_draining(state, SetDraining(data_id, draining=False), Context(0, 0))[0]


def _reject_further_process(state: MetaState, request: OperationRequest) -> None:
    """Raise RequestError if a drain names a further process, because the operator may not mean its whole host."""
    named = lookups.data_node(state, request.node)
    if request.op in _DRAINS and named is not None and named.first_uuid:
        first = hosts.processes(state, named.id)[0]
        raise RequestError(
            f"data node {named.id} is process {named.process} of {first.tcp_addr}. To {request.op} the whole host, "
            f"specify node {first.id}; to use fewer processes, lower the processes setting and restart the service"
        )


def _plan_add(
    state: MetaState, sizes: dict[int, int], down: frozenset[int], data_id: int, closed: tuple[int, ...], now_ns: int
) -> move_plans.MovePlan:
    """Plan the shard moves to a new node: first any missing replicas it can host, then its share of the rest."""
    missing = move_plans.plan_restore(state, sizes, down, closed=closed, now_ns=now_ns)
    receivers = hosts.process_ids(state, data_id)
    wanted = [
        (move, size)
        for move, size in zip(missing.moves, missing.sizes, strict=True)
        if move.node_id in receivers and not move.replaces
    ]
    moves = tuple(move for move, _ in wanted)
    for command in move_plans.MovePlan(moves).commands():
        state = begin_moves(state, command, Context(0, 0))[0]
    share = move_plans.plan_add(state, sizes, down, data_id, closed=closed, now_ns=now_ns)
    if share.refusals:
        return share
    return share._replace(moves=(*moves, *share.moves), sizes=(*(size for _, size in wanted), *share.sizes))


def _pause_blockers(state: MetaState, request: OperationRequest) -> tuple[str, ...]:
    pauses.pause_s(request.duration)
    if state.feature_level >= 2:
        return ()
    return ("some nodes run an earlier version that does not support pausing; upgrade all nodes first",)


def _not_a_data_node(number: int) -> RequestError:
    return RequestError(f"node {number} is not a data node, so shards cannot be moved to or from it")
