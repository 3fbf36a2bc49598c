"""Queries the nodes in the join list at startup, then bootstraps a cluster or joins one.

``join_decision`` makes the decision. This module sends the requests, waits indefinitely and reports progress. A crash
between any two steps leaves an identity from which the next startup resumes.
"""

from __future__ import annotations

import asyncio
import secrets
from pathlib import Path
from typing import TYPE_CHECKING

import msgspec
import structlog

from dsdbd.cluster.membership.applicant import forget_recipient_uuid
from dsdbd.cluster.membership.join_decision import (
    Answer,
    Conflict,
    CreateCluster,
    Hello,
    Join,
    LocalCandidate,
    NoResponse,
    Wait,
    addresses_to_query,
    decide,
    heard_by,
)
from dsdbd.cluster.membership.messages import (
    PROTOCOL,
    HelloResponse,
    JoinRequest,
    JoinResponse,
    Offer,
    PrepareResponse,
    encode,
)
from dsdbd.cluster.rpc.channel import PeerUnreachable
from dsdbd.cluster.rpc.outcomes import AddressTaken
from dsdbd.cluster.rpc.secret import copy_secret
from dsdbd.config import HostProcess
from dsdbd.decoding import decode_json
from dsdbd.errors import (
    DSDBError,
    ForeignCluster,
    IdentityError,
    MembershipRejected,
    NodeRemoved,
    ProcessRetired,
    SecretError,
    SecretRejected,
    Unavailable,
    removal_error,
)
from dsdbd.meta.identity import MOVE_ASIDE, Identity, Phase, save_identity
from dsdbd.version import VERSION

if TYPE_CHECKING:
    from dsdbd.cluster.join_progress import JoinProgress
    from dsdbd.cluster.local_node import Addresses
    from dsdbd.cluster.membership.applicant import Applicant
    from dsdbd.cluster.rpc.client import PeerClient

log = structlog.get_logger("formation")
AWAITS_UPGRADE = (
    "only the first process serves until all nodes are running version 0.4.0 or later, because earlier versions could "
    "place two replicas of a shard on one host; finish the upgrade"
)
_HELLO_TIMEOUT_S = 2.0
_JOIN_TIMEOUT_S = 30.0
_FIRST_PAUSE_S = 0.1
_LONGEST_PAUSE_S = 1.0
_PAUSE_PER_ADDRESS_S = 0.05
"""The delay between attempts to find a cluster to join, per address in the ``-join`` list.

The total delay grows with the list, so small clusters form quickly and large clusters are not flooded with requests.
"""


async def hello(peers: PeerClient, address: str, *, cluster_id: str | None = None) -> HelloResponse:
    """Request a node's identity. Raises DSDBError if the node is unreachable or uses another protocol."""
    body = await peers.call(address, "GET", "/cluster/hello", timeout_s=_HELLO_TIMEOUT_S, cluster_id=cluster_id)
    try:
        answer = decode_json(body, HelloResponse)
    except msgspec.MsgspecError as error:
        raise Unavailable(f"{address} responded, but is not a DSDB node") from error
    if answer.protocol != PROTOCOL:
        raise Unavailable(
            f"{address} uses node protocol {answer.protocol}, but this node uses {PROTOCOL}; run the same version "
            "on all nodes"
        )
    return answer


class Bootstrap:
    """Makes a new node a cluster member by bootstrapping or joining a cluster."""

    def __init__(
        self,
        *,
        meta_dir: Path,
        uuid: str,
        addresses: Addresses,
        join: tuple[str, ...],
        peers: PeerClient,
        progress: JoinProgress,
        applicant: Applicant,
        may_found: bool,
        replaces_lost_node: bool = False,
        is_patient: bool = False,
        secret_note: str = "",
        process: HostProcess | None = None,
    ) -> None:
        """Prepare to bootstrap or join a cluster.

        If ``is_patient`` is set, keep retrying peers that reject this node's secret, because they may receive it soon.
        ``secret_note`` is a likely cause that is appended to such errors.
        """
        self._meta_dir = meta_dir
        self._me = LocalCandidate(uuid, addresses.meta_http or addresses.tcp, join, may_found)
        self._addresses = addresses
        self._peers = peers
        self._progress = progress
        self._applicant = applicant
        self._replaces_lost_node = replaces_lost_node
        self._retry_on_bad_secret = is_patient
        self._secret_note = secret_note
        self._process = process or HostProcess()
        self._first_uuid = ""
        self._answers: dict[str, Answer] = {}
        self._offers: dict[str, Offer] = {}
        """The responses of the addresses that admit nodes without a secret, in the latest round of requests."""
        self._refusals: dict[str, str] = {}
        """The reasons of the addresses that do not, in the latest round of requests."""

    async def choose(self) -> Identity:
        """Decide whether to bootstrap a new cluster or join an existing one, and store the decision.

        Returns the node's identity, whose phase records the decision. Waits until a decision is possible. Raises
        IdentityError, RemovedError or SecretError if retrying cannot help.
        """
        if self._process.is_surplus:
            raise ProcessRetired(ProcessRetired.MESSAGE)
        pause_s = _FIRST_PAUSE_S
        ask = self._me.join
        while True:
            await self._ask(ask)
            self._progress.heard = heard_by(self._me, self._answers)
            decision = decide(self._me, self._answers)
            match decision:
                case CreateCluster():
                    return await self._create_cluster()
                case Join(addresses, _):
                    await self._await_first_process()
                    if all(address in self._offers for address in addresses) and await self._apply(addresses):
                        continue
                    for address in [one for one in addresses if one not in self._offers]:
                        identity = await self._prepare(address)
                        if identity is not None:
                            return identity
                case Conflict(reason):
                    raise IdentityError(reason)
                case Wait() if self._refusals:
                    raise self._applicant.refused(self._refusals)
                case Wait(reason):
                    self._progress.say(reason)
                    ask = addresses_to_query(self._me, self._answers)
            await asyncio.sleep(pause_s)
            pause_s = _longer(pause_s, len(ask))

    async def join(self, identity: Identity) -> Identity:
        """Register with the cluster, retrying until IDs are assigned, then store and return the final identity."""
        await self._await_first_process()
        body = encode(self._request())
        pause_s = _FIRST_PAUSE_S
        addresses = tuple(dict.fromkeys((*identity.voters, *self._me.join)))
        while True:
            foreign: list[str] = []
            rejections: list[SecretRejected] = []
            for address in addresses:
                try:
                    raw = await self._peers.call(
                        address, "POST", "/join", body, timeout_s=_JOIN_TIMEOUT_S, cluster_id=identity.cluster_id
                    )
                except ForeignCluster as error:
                    # The error often comes from a node in the join list that has no cluster yet. Other nodes may still
                    # admit this node.
                    if await self._is_elsewhere(address, identity):
                        foreign.append(error.message)
                        self._progress.say(f"waiting to be admitted: {error.message}")
                    else:
                        self._progress.say(f"waiting to be admitted: {address} is not a member yet")
                    continue
                except DSDBError as error:
                    if isinstance(error, SecretRejected):
                        rejections.append(error)  # The rejecting member may itself have the wrong secret.
                    else:
                        self._fail_if_final(error, address)
                    self._progress.say(f"waiting to be admitted: {error.message}")
                    continue
                answer = decode_json(raw, JoinResponse)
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
                    f"this node started to join cluster {identity.cluster_id}, but all known addresses belong to "
                    f"another cluster: {'; '.join(foreign)}. The node has stored no data yet: to join the other "
                    "cluster, move its metadata directory elsewhere and restart it."
                )
            await asyncio.sleep(pause_s)
            pause_s = _longer(pause_s, len(addresses))

    async def _await_first_process(self) -> None:
        """In a further process of a host, wait until the first process has registered the number of processes."""
        pause_s = _FIRST_PAUSE_S
        while not (self._process.is_first or self._first_uuid):
            try:
                first = await hello(self._peers, self._me.join[0], cluster_id="")
            except DSDBError as error:
                self._fail_if_final(error, self._me.join[0])
                reason = error.message
            else:
                if first.ready and first.processes == self._process.count:
                    self._first_uuid = first.uuid
                    return
                reason = first.waiting or ("it is starting" if first.processes else AWAITS_UPGRADE)
            self._progress.say(f"waiting for the first process of this host: {reason}")
            await asyncio.sleep(pause_s)
            pause_s = min(pause_s * 1.2, _LONGEST_PAUSE_S)

    async def _is_elsewhere(self, address: str, identity: Identity) -> bool:
        try:
            answer = await hello(self._peers, address, cluster_id="")
        except DSDBError:
            return False
        return answer.cluster_id not in ("", identity.cluster_id)

    async def _save(self, identity: Identity) -> None:
        """Store the node identity in a worker thread; the write completes even if the caller is cancelled."""
        await asyncio.to_thread(save_identity, self._meta_dir, identity)
        await asyncio.to_thread(forget_recipient_uuid, self._meta_dir)

    async def _ask(self, addresses: tuple[str, ...]) -> None:
        self._offers, self._refusals = {}, {}
        answers = await asyncio.gather(*(self._ask_one(address) for address in addresses))
        self._answers = dict(zip(addresses, answers, strict=True))

    async def _ask_one(self, address: str) -> Answer:
        asked_with = self._peers.security.secret
        try:
            answer = await hello(self._peers, address, cluster_id="")
        except SecretRejected as error:
            if not asked_with and not self._peers.security.secret and error.file:
                self._peers.security.use(self._copy_secret(error))
                self._applicant.is_applying &= not self._peers.security.secret
            if self._peers.security.secret == asked_with:
                return await self._ask_without_secret(address, error)
            return NoResponse("the request was sent before this node had the cluster secret")
        except DSDBError as error:
            return NoResponse(error.message)
        return Hello(
            answer.uuid, answer.meta_addr, answer.cluster_id, answer.join, frozenset(answer.heard), answer.can_found
        )

    async def _ask_without_secret(self, address: str, rejection: SecretRejected) -> Answer:
        """Query a node that has rejected this node's secret. Raises SecretError if retrying cannot help."""
        if self._retry_on_bad_secret:
            return NoResponse(self._secret_error(rejection).message)
        is_applying = self._applicant.is_applying
        try:
            offer = await self._applicant.offer_of(address)
        except DSDBError as error:
            if not is_applying and not isinstance(error, PeerUnreachable):
                raise self._secret_error(rejection) from error
            if isinstance(error, SecretRejected):
                self._refusals[address] = error.message
            return NoResponse(error.message if is_applying else rejection.message)
        if is_applying:
            self._offers[address] = offer
            return offer.hello
        if offer.hello.cluster_id:
            raise self._secret_error(rejection) from rejection
        return NoResponse("it has no cluster secret yet")

    async def _apply(self, addresses: tuple[str, ...]) -> bool:
        """Request the secret from each of these members in turn. Returns False if it has to be requested again."""
        request = msgspec.structs.replace(self._request(), replaces_lost_node=self._replaces_lost_node)
        for address in addresses:
            offer = self._offers[address]
            try:
                await self._applicant.obtain_secret(offer, request)
            except SecretError:
                raise
            except SecretRejected as error:
                self._refusals[address] = error.message
            except DSDBError as error:
                self._fail_if_final(error, address)
                self._progress.say(
                    f"waiting for the cluster secret from the client API at {offer.api}: {error.message}. If this host "
                    'cannot connect to that address directly, run "dsdb node invite" on a member, and start this node '
                    "with the flags that the command prints"
                )
            else:
                return True
        if self._refusals.keys() >= set(addresses):
            raise self._applicant.refused(self._refusals)
        return False

    async def _create_cluster(self) -> Identity:
        await self._applicant.keep_own_secret()
        identity = Identity(
            uuid=self._me.uuid,
            cluster_id=secrets.token_hex(16),
            tcp_addr=self._addresses.tcp,
            phase=Phase.FOUNDING,
            voters=(self._addresses.tcp,),
        )
        # From now on this node responds as a cluster member, and after a crash it resumes bootstrapping the same
        # cluster.
        await self._save(identity)
        log.info("founding a cluster", cluster_id=identity.cluster_id, address=identity.tcp_addr)
        return identity

    async def _prepare(self, address: str, *, replacing: bool = False) -> Identity | None:
        request = msgspec.structs.replace(self._request(), replaces_lost_node=replacing)
        try:
            raw = await self._peers.call(
                address, "POST", "/cluster/prepare", encode(request), timeout_s=_JOIN_TIMEOUT_S, cluster_id=""
            )
        except DSDBError as error:
            # Ask for a replacement only if it is needed, because leaders of earlier releases reject that request.
            if self._replaces_lost_node and not replacing and isinstance(error, AddressTaken):
                return await self._prepare(address, replacing=True)
            self._fail_if_final(error, address)
            self._progress.say(f"waiting for {address}: {error.message}")
            return None
        answer = decode_json(raw, PrepareResponse)
        identity = Identity(
            uuid=self._me.uuid,
            cluster_id=answer.cluster_id,
            tcp_addr=self._addresses.tcp,
            phase=Phase.JOINING,
            voters=answer.voters,
            recovered_ns=answer.recovered_ns,
        )
        # Store the identity before Raft starts, so that after a crash the node cannot bootstrap another cluster.
        await self._save(identity)
        log.info("joining", cluster_id=answer.cluster_id, via=address)
        return identity

    def _request(self) -> JoinRequest:
        return JoinRequest(
            PROTOCOL,
            self._me.uuid,
            VERSION,
            self._addresses.tcp,
            self._addresses.meta_http,
            self._addresses.data_http,
            first_uuid=self._first_uuid,
            process=self._process.number,
        )

    def _copy_secret(self, refusal: SecretRejected) -> bytes:
        """Copy and return the cluster secret of a member on the same host, or b"" if its file is unreadable."""
        try:
            secret = copy_secret(Path(refusal.file), self._meta_dir)
        except SecretError as error:
            log.warning("cluster secret not copied", reason=error.message)
            return b""
        log.info("cluster secret copied", source=refusal.file)
        return secret

    def _secret_error(self, error: SecretRejected) -> SecretError:
        note = self._secret_note
        return SecretError(f"{error.message.removesuffix('.')}; {note}" if note else error.message)

    def _fail_if_final(self, error: DSDBError, address: str) -> None:
        """Raise a fatal error if retrying cannot resolve ``error``; otherwise do nothing."""
        if isinstance(error, NodeRemoved):
            raise removal_error(error.message) from error
        if isinstance(error, SecretRejected):
            raise self._secret_error(error) from error
        # A process that has lost its directories waits, because dropping its predecessor needs a running service.
        if isinstance(error, MembershipRejected) and (self._process.is_first or not isinstance(error, AddressTaken)):
            raise IdentityError(f"{address} rejected this node: {error.message}") from error


def _longer(pause_s: float, addresses: int) -> float:
    """Return the increased delay before the next attempt to contact the nodes in the join list."""
    return min(pause_s * 1.5, max(_FIRST_PAUSE_S, _PAUSE_PER_ADDRESS_S * addresses), _LONGEST_PAUSE_S)


async def check_lone_member(identity: Identity, join: tuple[str, ...], peers: PeerClient) -> None:
    """Raise IdentityError if the join list of a single-node cluster points to a different cluster.

    Unreachable addresses are ignored.
    """
    for address in join:
        try:
            answer = await hello(peers, address, cluster_id="")
        except DSDBError:
            continue
        if answer.cluster_id and answer.cluster_id != identity.cluster_id:
            raise IdentityError(
                f"this node already formed its own cluster {identity.cluster_id}, but {address} belongs to "
                f"cluster {answer.cluster_id}. To keep it separate, start it without -join. To join the other "
                f'cluster, save its points with "dsdb backup", stop it, {MOVE_ASIDE}, and start it again. Then '
                'load the points into the other cluster with "dsdb restore".'
            )
