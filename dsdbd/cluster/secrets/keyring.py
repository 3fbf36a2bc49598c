"""Applies the steps of a cluster secret rotation on this node. The ``renewal`` module describes the protocol."""

from __future__ import annotations

import asyncio
import contextlib
import enum
import uuid
from typing import TYPE_CHECKING

import msgspec

from dsdbd.cluster.rpc.message_codec import decode_request, decode_response, encode
from dsdbd.cluster.rpc.secret import FILE_NAME, is_on_loopback, mark_generated, store_secrets
from dsdbd.cluster.secrets.cluster_file import current_file_secret
from dsdbd.errors import DSDBError, MembershipRejected, RequestError, Unavailable

if TYPE_CHECKING:
    from collections.abc import AsyncIterator, Iterator

    from dsdbd.cluster.local_node import LocalNode

PATH = "/cluster/secret"
TIMEOUT_S = 10.0
_REPEAT = 'run "dsdb node renew-secret" again'


class Step(enum.Enum):
    """A step of the protocol that rotates the cluster secret.

    Version 0.2.0 cannot decode these values and responds with a RequestError.
    """

    SURVEY = "survey"
    """Report whether the node can take part in a rotation of the cluster secret."""
    BEGIN = "begin"
    """Start a rotation of the cluster secret, and reject any further steps of earlier rotations."""
    USE = "prefer"
    """Authenticate with the given cluster secret, and continue to accept the node's other secrets from peers."""
    SET = "set"
    """Authenticate with the first of the given cluster secrets, and accept only these secrets from peers."""
    COPY = "copy"
    """Set the cluster secrets of a node that the leader is admitting. Unlike SET, this is not part of a rotation."""


class StepRequest(msgspec.Struct, frozen=True):
    """The body of ``POST /cluster/secret``, which asks a node to run one step of a cluster secret rotation.

    ``process`` identifies the node's process, as reported in the first step (SURVEY).
    """

    step: Step
    renewal: int = 0
    process: str = ""
    secrets: tuple[bytes, ...] = ()


class StepResponse(msgspec.Struct, frozen=True):
    """A node's response to SURVEY, the first step of a cluster secret rotation.

    ``cluster_file`` is the path of the node's cluster file if that file contains a secret.
    """

    process: str = ""
    cluster_file: str = ""
    secret_file: str = ""


class Keyring:
    """Applies the steps of a cluster secret rotation on this node, one at a time. Use it on the event loop."""

    def __init__(self, node: LocalNode) -> None:
        self._node = node
        self._process = uuid.uuid4().hex
        self._stepping = asyncio.Lock()
        self._renewal = 0
        """The ID of the newest cluster secret rotation that this process has started (with the step BEGIN)."""
        self._cancelled_by = ""
        """The address of the node whose admission to the cluster cancelled the current secret renewal."""
        self._admitting: list[str] = []
        self._coordinating = 0

    @property
    def may_send_secrets(self) -> bool:
        """Whether the connections that this node opens are encrypted or stay on this host."""
        return self._node.peers.security.is_wanted or is_on_loopback(self._node.config)

    @contextlib.contextmanager
    def coordinating(self) -> Iterator[None]:
        """Prevent another cluster secret rotation from starting while this node coordinates one in the block.

        Its first step (SURVEY) is rejected, so that client retries cannot keep superseding the running rotation.
        """
        self._coordinating += 1
        try:
            yield
        finally:
            self._coordinating -= 1

    @contextlib.asynccontextmanager
    async def admitting(self, address: str, node_uuid: str) -> AsyncIterator[None]:
        """Prevent a cluster secret rotation from skipping a node that the leader admits within the block.

        The new node receives the leader's secrets, and the leader rejects the remaining steps of the current rotation.
        Both nodes are then in the state of a member that has missed a step. Raises Unavailable.
        """
        node, security = self._node, self._node.peers.security
        if node_uuid in node.members or not security.secret or node.metadata.state.feature_level < 2:
            yield
            return
        self._admitting.append(address)
        try:
            async with self._stepping:
                self._cancelled_by = address
            try:
                if self.may_send_secrets:
                    await self.send(address, StepRequest(Step.COPY, secrets=security.secrets))
            except RequestError as error:
                # Version 0.2.0 keeps its single secret, which is sufficient unless a renewal is unfinished.
                if len(security.secrets) > 1:
                    raise Unavailable(
                        f"a secret renewal is unfinished, and {address} runs an earlier version: upgrade that node, or "
                        f"{_REPEAT}"
                    ) from error
            except DSDBError as error:
                raise Unavailable(f"cannot send the cluster secret to {address}: {error.message}") from error
            yield
        finally:
            self._admitting.remove(address)

    async def send(self, address: str, request: StepRequest) -> StepResponse:
        """Run a step of a secret rotation on the node at ``address``, which can be this node. Raises DSDBError."""
        if address == self._node.addresses.tcp:
            return await self._apply(request)
        body = await self._node.peers.call(address, "POST", PATH, encode(request), timeout_s=TIMEOUT_S)
        return decode_response(body, StepResponse, address)

    async def receive(self, body: bytes) -> bytes:
        """Run a step of a cluster secret rotation at another node's request, and return the encoded response.

        Raises MembershipRejected or Unavailable.
        """
        try:
            request = decode_request(body, StepRequest)
        except RequestError as error:
            # Version 0.2.0 does not order its renewals, so two of them could leave the nodes with different secrets.
            raise MembershipRejected(
                "the nodes run different versions, and the secret can be renewed only after all nodes are upgraded"
            ) from error
        return encode(await self._apply(request))

    async def _apply(self, request: StepRequest) -> StepResponse:
        if request.step is Step.SURVEY:
            return await self._survey()
        # If the request is cancelled, the lock must remain held until the thread that writes the files has finished.
        await asyncio.shield(self._change(request))
        return StepResponse()

    async def _survey(self) -> StepResponse:
        config, here = self._node.config, self._node.addresses.tcp
        secret_file = config.meta.dir / FILE_NAME
        if config.cluster_secret:
            raise MembershipRejected(
                f"{here} reads the secret from the variable {config.secret_source}, which DSDB cannot change. To "
                "replace the secret, stop all nodes, change the variable, and start them again"
            )
        if config.meta.cluster_secret_file is not None:
            raise MembershipRejected(
                f"{here} reads the secret from {config.meta.cluster_secret_file}, which DSDB does not change. Move "
                f"that file to {secret_file}, remove [meta] cluster-secret-file, restart the node, and {_REPEAT}"
            )
        if self._coordinating:
            raise MembershipRejected(
                f"{here} is already renewing the cluster secret; there is no need to start another renewal"
            )
        file = config.cluster_file
        if file is None or not await asyncio.to_thread(current_file_secret, file):
            return StepResponse(self._process)
        return StepResponse(self._process, str(file.path), str(secret_file))

    async def _change(self, request: StepRequest) -> None:
        node = self._node
        async with self._stepping:
            if request.step is Step.COPY:
                # A delayed request must not undo a renewal.
                if not (node.is_member or self._renewal or node.config.secret_source):
                    await self._store(request.secrets)
                return
            self._check_order(request)
            if request.step is Step.BEGIN:
                self._renewal, self._cancelled_by = request.renewal, ""
            elif request.step is Step.USE:
                await self._store(tuple(dict.fromkeys((*request.secrets, *node.peers.security.secrets))))
            else:
                await self._store(request.secrets)

    def _check_order(self, request: StepRequest) -> None:
        """Raise MembershipRejected if a step belongs to a secret rotation that was superseded or cancelled."""
        here = self._node.addresses.tcp
        if request.process != self._process:
            raise MembershipRejected(f"{here} has restarted during the renewal; {_REPEAT}")
        if request.renewal < self._renewal:
            raise MembershipRejected("this secret renewal was superseded by a later one; there is no need to repeat it")
        joining = next(iter(self._admitting), "" if request.step is Step.BEGIN else self._cancelled_by)
        if joining:
            raise MembershipRejected(f'{joining} is joining the cluster; when "dsdb node list" shows it, {_REPEAT}')

    async def _store(self, secrets: tuple[bytes, ...]) -> None:
        """Write the cluster secrets to disk, then start to authenticate with them."""
        meta_dir, security = self._node.config.meta.dir, self._node.peers.security

        def store() -> None:
            if self._node.is_member and self._node.has_generated_secret:
                # After a crash between the files, the mark covers both the previous and the new secrets.
                mark_generated(meta_dir, (*security.secrets, *secrets))
            store_secrets(meta_dir, secrets)

        try:
            await asyncio.to_thread(store)
        except OSError as error:
            raise Unavailable(f"cannot store the cluster secret in {meta_dir}: {error.strerror}") from error
        if secrets != security.secrets:
            await asyncio.to_thread(security.use, *secrets)
