"""Makes the cluster follow the configured number of processes of this host.

The first process registers the number, which marks the surplus processes as draining, and the ``replication`` job moves
their shards to their siblings. A surplus process then removes itself, because only it can know that it holds nothing
and serves no clients. Every step is derived from the metadata, so it resumes after a crash.
"""

from __future__ import annotations

import asyncio
from typing import TYPE_CHECKING

import structlog

from dsdbd.cluster.health import NOTICE, Check
from dsdbd.cluster.membership.bootstrap import AWAITS_UPGRADE
from dsdbd.errors import DSDBError
from dsdbd.meta.commands import DropDataNode, SetProcesses
from dsdbd.meta.state import hosts, lookups
from dsdbd.text.counts import quantity

if TYPE_CHECKING:
    from collections.abc import Iterator

    from dsdbd.coordinator.services import Services
    from dsdbd.meta.state import DataNode

log = structlog.get_logger("membership")
_INTERVAL_S = 0.5
_BARRIER_TIMEOUT_S = 5.0


class ProcessCount:
    """Registers the number of processes, or retires this process if it is surplus."""

    def __init__(self, services: Services) -> None:
        self._services = services
        self._node = services.node
        self._process = services.node.config.host_process
        services.node.health.register(self._checks)

    async def run(self) -> None:
        """Retry until this process has done its part."""
        step = self._register if self._process.is_first else self._retire
        while self._process.is_first or self._process.is_surplus:
            try:
                if await step():
                    return
            except DSDBError as error:
                log.debug("number of processes not applied yet", reason=error.message)
            await asyncio.sleep(_INTERVAL_S)

    def _registration(self) -> DataNode | None:
        return lookups.data_node(self._node.metadata.state, self._node.data_id or 0)

    async def _register(self) -> bool:
        metadata, count = self._node.metadata, self._process.count
        await metadata.barrier(_BARRIER_TIMEOUT_S)
        if (own := self._registration()) is None or metadata.state.feature_level < hosts.LEVEL:
            return count == 1
        if own.processes != count:
            await metadata.propose(SetProcesses(own.uuid, count))
            log.info("number of processes changed", processes=count, former=own.processes)
        return True

    async def _retire(self) -> bool:
        if self._remainder():
            return False
        await self._node.metadata.barrier(_BARRIER_TIMEOUT_S)
        own = self._registration()
        if own is None or not own.is_surplus or self._remainder():
            return False
        await self._node.metadata.propose(DropDataNode(own.id, reason=hosts.RETIRED))
        return True

    def _remainder(self) -> str:
        """Describe what this process must still hand over, or return "" if deleting its directories loses nothing."""
        node, store, handoff = self._node, self._services.storage.opened, self._services.handoff
        if store is None:
            return "its storage is not open"
        owned = {one for one, place in node.shards.all().items() if node.data_id in place.shard.owners}
        if shards := owned | {shard.shard_id for shard in store.shards()}:
            return f"it still has {quantity(len(shards), 'shard')}"
        if handoff.owed_nodes():
            return "it still has hints for other nodes"
        return ""

    def _checks(self) -> Iterator[Check]:
        process, state = self._process, self._node.metadata.state
        if process.is_surplus and (remainder := self._remainder()):
            message = f"process {process.number} will stop when the other processes have its data: {remainder}"
            yield Check("processes", NOTICE, message)
        if not process.is_first or process.count == 1 or not (members := hosts.processes(state, self._node.data_id)):
            return
        if state.feature_level < hosts.LEVEL:
            yield Check("processes", NOTICE, f"processes = {process.count}, but {AWAITS_UPGRADE}")
        elif absent := sorted(set(range(1, process.count + 1)) - {one.process for one in members}):
            message = (
                f"processes = {process.count}, but these processes are not members of the cluster: "
                f"{', '.join(map(str, absent))}; check the log, and that other hosts can reach their ports"
            )
            yield Check("processes", NOTICE, message)
