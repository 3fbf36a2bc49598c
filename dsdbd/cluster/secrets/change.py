"""Changes the cluster secret while the cluster serves.

Every node first accepts the new secret beside the old one, then proves itself with it, and at last forgets the old one.
A step starts when every member has confirmed the previous one, so every node accepts any secret that is in use.

An interrupted change can leave the nodes using two different secrets. Each change therefore first returns all nodes to
the secret of the node that leads it. Unless that secret is binary, a node never has to accept more than two secrets.
"""

from __future__ import annotations

import asyncio
import contextlib
import enum
import secrets
from typing import TYPE_CHECKING

import msgspec
import structlog

from dsdbd.cluster.rpc.message_codec import decode_request, encode
from dsdbd.cluster.rpc.secret import is_on_loopback, store_secrets
from dsdbd.errors import DSDBError, MembershipRefused, RequestError, Unavailable

if TYPE_CHECKING:
    from collections.abc import Sequence

    from dsdbd.cluster.local_node import LocalNode

PATH = "/cluster/secret"
_TIMEOUT_S = 10.0
log = structlog.get_logger("membership")


class Step(enum.Enum):
    """What a node does with the new secret."""

    ACCEPT = "accept"
    USE = "use"
    ALONE = "alone"


class SecretRequest(msgspec.Struct, frozen=True):
    """Body of ``POST /cluster/secret`` between nodes."""

    step: Step
    secret: str


class SecretChange:
    """Takes this node's part in a change, and leads one."""

    def __init__(self, node: LocalNode) -> None:
        self._node = node
        self._changing = asyncio.Lock()
        self._storing = asyncio.Lock()

    async def change(self) -> int:
        """Give the cluster a new secret; returns how many nodes have it.

        Raises RequestError, MembershipRefused or Unavailable with the node that is in the way; the cluster goes on.
        """
        if self._changing.locked():
            raise MembershipRefused("the cluster secret is being changed already")
        async with self._changing:
            await self._node.metadata.barrier(_TIMEOUT_S)
            others = self._others()
            self._refuse()
            # A request cannot carry a binary secret. Failed changes then add accepted secrets until one succeeds.
            with contextlib.suppress(UnicodeDecodeError):
                current = self._node.peers.security.secret.decode()
                await self._lead(others, current, (Step.USE, Step.ALONE), "the secret was not changed")
            new = secrets.token_hex(32)
            await self._lead(others, new, (Step.ACCEPT,), "the secret was not changed")
            await self._lead(others, new, (Step.USE, Step.ALONE), "the old secret is still accepted")
            log.info("cluster secret changed", nodes=len(others) + 1)
            return len(others) + 1

    def _others(self) -> list[str]:
        return sorted({one.tcp_addr for one in self._node.metadata.state.nodes if one.uuid != self._node.uuid})

    def _refuse(self) -> None:
        """Raise RequestError or MembershipRefused where the secret must not be changed from here."""
        node, security = self._node, self._node.peers.security
        if not security.secret:
            raise RequestError("this cluster has no secret: only programs of this machine reach its nodes")
        if node.metadata.state.feature_level < 2:
            raise MembershipRefused("some nodes run version 0.1.0, which cannot change the secret: upgrade them first")
        if not security.is_wanted and not is_on_loopback(node.config):
            raise MembershipRefused(
                "this node sends unencrypted, and the new secret could be read on the network: set [cluster] "
                "encryption to auto, or ask another node"
            )

    async def _lead(self, others: Sequence[str], secret: str, steps: Sequence[Step], outcome: str) -> None:
        """Run steps on all nodes. ``outcome`` describes the state of the cluster if a node fails."""
        for step in steps:
            request = SecretRequest(step, secret)
            calls = [self._node.peers.call(one, "POST", PATH, encode(request), timeout_s=_TIMEOUT_S) for one in others]
            # Wait for every node, so that no request of a failed change overtakes a request of the next change.
            for address, result in zip(others, await asyncio.gather(*calls, return_exceptions=True), strict=True):
                if isinstance(result, DSDBError):
                    raise Unavailable(
                        f"{address} does not take the new secret: {result.message}; {outcome}. Bring that node back, "
                        "or remove it from the cluster, and repeat the command"
                    ) from result
                if isinstance(result, BaseException):
                    raise result
            await self._take(request)

    async def receive(self, body: bytes) -> None:
        """Take a step that another node leads. Raises MembershipRefused."""
        await self._take(decode_request(body, SecretRequest))

    async def _take(self, request: SecretRequest) -> None:
        """Store the secrets of this step, then use them."""
        node, security = self._node, self._node.peers.security
        configured = node.config.meta.cluster_secret_file
        if configured is not None:
            raise MembershipRefused(
                f"it reads the secret from {configured}, which DSDB does not change: move that file to cluster.secret "
                "in the metadata directory, remove [meta] cluster-secret-file, and restart the node"
            )
        new = request.secret.encode()
        async with self._storing:
            known = tuple(one for one in security.secrets if one != new)
            wanted = {Step.ACCEPT: (*known, new), Step.USE: (new, *known), Step.ALONE: (new,)}[request.step]
            try:
                await asyncio.to_thread(store_secrets, node.config.meta.dir, wanted)
            except OSError as error:
                raise Unavailable(
                    f"cannot store the cluster secret in {node.config.meta.dir}: {error.strerror}"
                ) from error
            await asyncio.to_thread(security.use, *wanted)
