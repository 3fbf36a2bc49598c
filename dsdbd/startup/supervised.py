"""The duties of a node that runs as one of several processes under a supervisor."""

from __future__ import annotations

import asyncio
import contextlib
from typing import TYPE_CHECKING

from dsdbd.cluster.rpc.secret import FILE_NAME, link_security, read_secret, store_secrets
from dsdbd.errors import StorageFailed
from dsdbd.meta.state import hosts
from dsdbd.system.disk.durable_files import make_dirs
from dsdbd.system.process.supervision import Report, Roster, Stage

if TYPE_CHECKING:
    from dsdbd.cluster.local_node import LocalNode
    from dsdbd.config import Config
    from dsdbd.coordinator.services import Services
    from dsdbd.system.process.supervision import SupervisorLink

_POLL_S, _REPORT_S = 0.05, 1.0
_LEAVE_TIMEOUT_S = 4.0


def inherit_secret(service: Config, own: Config) -> None:
    """Copy the first process's cluster secrets, unless this process already accepts its secret. Raises StartError."""

    def stored(config: Config) -> tuple[bytes, ...]:
        path = config.meta.dir / FILE_NAME
        return link_security(config, read_secret(path)).secrets if path.exists() else ()

    try:
        if not service.secret_source and (secrets := stored(service)) and secrets[0] not in stored(own):
            make_dirs(own.meta.dir)
            store_secrets(own.meta.dir, secrets)
    except OSError as error:
        raise StorageFailed(f"cannot store the cluster secret in {own.meta.dir}: {error.strerror}") from error


def follow_supervisor(node: LocalNode, link: SupervisorLink) -> None:
    """Keep the node's list of the service's processes up to date."""
    siblings, count = node.siblings, node.config.host_process.count
    siblings.link, siblings.roster = link, Roster(starting=(siblings.number,))
    if count > 1:
        node.memory.source = f"1/{count} of the service's budget"

    def receive() -> None:
        for message, sockets in link.receive():
            if isinstance(message, Roster):
                siblings.roster = message
            elif len(sockets) == 2:  # At the limit on open files, some are missing.
                siblings.connect(message.tcp_address, *sockets)
        # Surplus processes use a part of the budget until they are drained.
        node.memory.restrict(count / max(count, len(siblings.roster.addresses)))

    asyncio.get_running_loop().add_reader(link.sock.fileno(), receive)


async def report_state(services: Services, link: SupervisorLink) -> None:
    """Tell the supervisor whether this node can serve clients, until the node stops."""
    node, why_not_ready = services.node, services.health.why_not_ready
    while True:
        stage = Stage.STARTING
        if node.is_member and not why_not_ready("query"):
            stage = Stage.QUERIES if why_not_ready("write") else Stage.WRITES
        status = f"member of cluster {node.cluster_id}" if node.is_member else f"waiting: {node.progress.waiting}"
        admits = node.is_member and node.metadata.state.feature_level >= hosts.LEVEL
        if not node.fatal.done():
            link.send(
                Report(stage, node.addresses.tcp, node.addresses.http, status, admits, bool(node.peers.security.secret))
            )
        await asyncio.sleep(_REPORT_S if stage is Stage.WRITES else _POLL_S)


async def leave(node: LocalNode, link: SupervisorLink) -> None:
    """Stop receiving clients. After a signal, wait until the other processes have stored their buffered points."""
    link.send(Report())
    if node.fatal.done() and node.fatal.result() is None:
        with contextlib.suppress(TimeoutError):
            async with asyncio.timeout(_LEAVE_TIMEOUT_S):
                while any(node.siblings.others.values()):  # noqa: ASYNC110 - a brief wait at shutdown
                    await asyncio.sleep(_POLL_S)
