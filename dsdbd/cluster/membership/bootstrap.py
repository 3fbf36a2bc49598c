"""Start-up of a member: asks the nodes of the join list, then founds a cluster or joins one.

``join_decision`` decides; this module asks, waits as long as it takes, and reports what it waits for. A crash between
any two steps leaves an identity from which the next start continues.
"""

from __future__ import annotations

import asyncio
import secrets
from pathlib import Path
from typing import TYPE_CHECKING

import msgspec
import structlog

from dsdbd.cluster.membership.join_decision import (
    Answer,
    Conflict,
    Found,
    Hello,
    Join,
    Myself,
    Silence,
    Wait,
    decide,
    heard_by,
    to_ask,
)
from dsdbd.cluster.membership.messages import PROTOCOL, HelloAnswer, JoinAnswer, JoinRequest, PrepareAnswer, encode
from dsdbd.cluster.rpc.secret import copy_secret
from dsdbd.decoding import decode_json
from dsdbd.errors import (
    DSDBError,
    ForeignCluster,
    IdentityError,
    MembershipRefused,
    NodeRemoved,
    RemovedError,
    SecretError,
    SecretRefused,
    Unavailable,
)
from dsdbd.meta.identity import MOVE_ASIDE, Identity, Phase, save_identity
from dsdbd.version import VERSION

if TYPE_CHECKING:
    from dsdbd.cluster.join_progress import JoinProgress
    from dsdbd.cluster.local_node import Addresses
    from dsdbd.cluster.rpc.client import PeerClient

log = structlog.get_logger("formation")
_ASK_TIMEOUT_S = 2.0
_JOIN_TIMEOUT_S = 30.0
_FIRST_PAUSE_S = 0.1
_LONGEST_PAUSE_S = 1.0
_PAUSE_PER_ADDRESS_S = 0.05
"""So that a few nodes form a cluster soon after the last one starts, and many do not keep each other busy."""


async def hello(peers: PeerClient, address: str, *, cluster_id: str | None = None) -> HelloAnswer:
    """Ask one node who it is. Raises DSDBError when it does not answer or does not speak this protocol."""
    body = await peers.call(address, "GET", "/cluster/hello", timeout_s=_ASK_TIMEOUT_S, cluster_id=cluster_id)
    try:
        answer = decode_json(body, HelloAnswer)
    except msgspec.MsgspecError as error:
        raise Unavailable(f"{address} answers, but not as a DSDB node") from error
    if answer.protocol != PROTOCOL:
        raise Unavailable(f"{address} speaks node protocol {answer.protocol}, this node {PROTOCOL}; run equal versions")
    return answer


class Bootstrap:
    """Brings a node that has no final identity to membership."""

    def __init__(
        self,
        *,
        meta_dir: Path,
        uuid: str,
        addresses: Addresses,
        join: tuple[str, ...],
        peers: PeerClient,
        progress: JoinProgress,
        may_found: bool,
        is_patient: bool = False,
        secret_note: str = "",
    ) -> None:
        """``is_patient``: wait for nodes that refuse this node's secret, too, because they may get the same one soon.

        ``secret_note``: a likely reason when other nodes refuse this node's secret.
        """
        self._meta_dir = meta_dir
        self._me = Myself(uuid, addresses.meta_http or addresses.tcp, join, may_found)
        self._addresses = addresses
        self._peers = peers
        self._progress = progress
        self._is_patient = is_patient
        self._secret_note = secret_note
        self._answers: dict[str, Answer] = {}

    async def choose(self) -> Identity:
        """Found or prepare to join; the identity returned is stored and its phase says which.

        Returns only when it is decided. Raises IdentityError, RemovedError or SecretError when waiting is useless.
        """
        pause_s = _FIRST_PAUSE_S
        ask = self._me.join
        while True:
            await self._ask(ask)
            self._progress.heard = heard_by(self._me, self._answers)
            decision = decide(self._me, self._answers)
            match decision:
                case Found():
                    return await self._found()
                case Join(addresses, _):
                    for address in addresses:
                        identity = await self._prepare(address)
                        if identity is not None:
                            return identity
                case Conflict(reason):
                    raise IdentityError(reason)
                case Wait(reason):
                    self._progress.say(reason)
                    ask = to_ask(self._me, self._answers)
            await asyncio.sleep(pause_s)
            pause_s = _longer(pause_s, len(ask))

    async def join(self, identity: Identity) -> Identity:
        """Register with the cluster until it has answered with the ids; stores and returns the final identity."""
        body = encode(self._request())
        pause_s = _FIRST_PAUSE_S
        addresses = tuple(dict.fromkeys((*identity.voters, *self._me.join)))
        while True:
            foreign: list[str] = []
            rejections: list[SecretRefused] = []
            for address in addresses:
                try:
                    raw = await self._peers.call(
                        address, "POST", "/join", body, timeout_s=_JOIN_TIMEOUT_S, cluster_id=identity.cluster_id
                    )
                except ForeignCluster as error:
                    # Often a node of the same list that has no cluster yet: others may still admit this one.
                    if await self._is_elsewhere(address, identity):
                        foreign.append(error.message)
                    self._progress.say(f"waiting to be admitted: {error.message}")
                    continue
                except DSDBError as error:
                    if isinstance(error, SecretRefused):
                        rejections.append(error)  # that member may be the one with the wrong secret
                    else:
                        self._fail_if_final(error, address)
                    self._progress.say(f"waiting to be admitted: {error.message}")
                    continue
                answer = decode_json(raw, JoinAnswer)
                final = msgspec.structs.replace(
                    identity,
                    phase=Phase.MEMBER,
                    meta_id=answer.meta_id,
                    data_id=answer.data_id,
                    follows=answer.meta_id is not None and not answer.votes,
                )
                await self._save(final)
                log.info(
                    "joined", cluster_id=final.cluster_id, meta_id=final.meta_id, data_id=final.data_id, via=address
                )
                return final
            if rejections and len(rejections) == len(addresses):
                raise self._secret_error(rejections[0])
            if len(foreign) == len(addresses):
                raise IdentityError(
                    f"this node began to join cluster {identity.cluster_id}, but every address it knows belongs to "
                    f"another one: {'; '.join(foreign)}. It has stored nothing yet: move its metadata directory to "
                    "another place and start it again to join that."
                )
            await asyncio.sleep(pause_s)
            pause_s = _longer(pause_s, len(addresses))

    async def _is_elsewhere(self, address: str, identity: Identity) -> bool:
        try:
            answer = await hello(self._peers, address, cluster_id="")
        except DSDBError:
            return False
        return answer.cluster_id not in ("", identity.cluster_id)

    async def _save(self, identity: Identity) -> None:
        """Store the identity in a thread; the write completes even when this is cancelled."""
        await asyncio.to_thread(save_identity, self._meta_dir, identity)

    async def _ask(self, addresses: tuple[str, ...]) -> None:
        answers = await asyncio.gather(*(self._ask_one(address) for address in addresses))
        self._answers = dict(zip(addresses, answers, strict=True))

    async def _ask_one(self, address: str) -> Answer:
        asked_with = self._peers.security.secret
        try:
            answer = await hello(self._peers, address, cluster_id="")
        except SecretRefused as error:
            if not asked_with and not self._peers.security.secret and error.file:
                self._peers.security.use(self._copy_secret(error))
            if self._peers.security.secret == asked_with and self._is_patient:
                return Silence(self._secret_error(error).message)
            if self._peers.security.secret == asked_with:
                raise self._secret_error(error) from error
            return Silence("asked before this node had the cluster secret")
        except DSDBError as error:
            return Silence(error.message)
        return Hello(
            answer.uuid, answer.meta_addr, answer.cluster_id, answer.join, frozenset(answer.heard), answer.can_found
        )

    async def _found(self) -> Identity:
        identity = Identity(
            uuid=self._me.uuid,
            cluster_id=secrets.token_hex(16),
            tcp_addr=self._addresses.tcp,
            phase=Phase.FOUNDING,
            voters=(self._addresses.tcp,),
        )
        # From here on this node answers as the member of a cluster; a crash after it continues founding the same one.
        await self._save(identity)
        log.info("founding a cluster", cluster_id=identity.cluster_id, address=identity.tcp_addr)
        return identity

    async def _prepare(self, address: str) -> Identity | None:
        try:
            raw = await self._peers.call(
                address, "POST", "/cluster/prepare", encode(self._request()), timeout_s=_JOIN_TIMEOUT_S, cluster_id=""
            )
        except DSDBError as error:
            self._fail_if_final(error, address)
            self._progress.say(f"waiting for {address}: {error.message}")
            return None
        answer = decode_json(raw, PrepareAnswer)
        identity = Identity(
            uuid=self._me.uuid,
            cluster_id=answer.cluster_id,
            tcp_addr=self._addresses.tcp,
            phase=Phase.JOINING,
            voters=answer.voters,
            recovered_ns=answer.recovered_ns,
        )
        # Stored before Raft starts, so that a crash leaves a learner of this cluster and never a founder of another.
        await self._save(identity)
        log.info("joining", cluster_id=answer.cluster_id, via=address)
        return identity

    def _request(self) -> JoinRequest:
        return JoinRequest(
            PROTOCOL, self._me.uuid, VERSION, self._addresses.tcp, self._addresses.meta_http, self._addresses.data_http
        )

    def _copy_secret(self, refusal: SecretRefused) -> bytes:
        """The secret of a member of this machine; empty where only its user may read it."""
        try:
            secret = copy_secret(Path(refusal.file), self._meta_dir)
        except SecretError as error:
            log.warning("cluster secret not copied", reason=error.message)
            return b""
        log.info("cluster secret copied", source=refusal.file)
        return secret

    def _secret_error(self, error: SecretRefused) -> SecretError:
        note = self._secret_note
        return SecretError(f"{error.message.removesuffix('.')}; {note}" if note else error.message)

    def _fail_if_final(self, error: DSDBError, address: str) -> None:
        """End the daemon after errors that a retry cannot change; ignore all others."""
        if isinstance(error, NodeRemoved):
            raise RemovedError(error.message) from error
        if isinstance(error, SecretRefused):
            raise self._secret_error(error) from error
        if isinstance(error, MembershipRefused):
            raise IdentityError(f"{address} refuses this node: {error.message}") from error


def _longer(pause_s: float, addresses: int) -> float:
    """The next pause before the addresses are asked again."""
    return min(pause_s * 1.5, max(_FIRST_PAUSE_S, _PAUSE_PER_ADDRESS_S * addresses), _LONGEST_PAUSE_S)


async def check_lone_member(identity: Identity, join: tuple[str, ...], peers: PeerClient) -> None:
    """Refuse to start a cluster of one whose join list leads to another cluster.

    Raises IdentityError that names both clusters; silence of the list is no reason to refuse.
    """
    for address in join:
        try:
            answer = await hello(peers, address, cluster_id="")
        except DSDBError:
            continue
        if answer.cluster_id and answer.cluster_id != identity.cluster_id:
            raise IdentityError(
                f"this node already formed cluster {identity.cluster_id} by itself, but {address} belongs to "
                f"cluster {answer.cluster_id}. To keep it apart, start it without -join. To have it join there, take "
                'its points along ("dsdb backup" here, later "dsdb restore" there), stop it, '
                f"{MOVE_ASIDE}, and start it again."
            )
