"""Updates a member's registered addresses, roles and zone to match its configuration."""

from __future__ import annotations

import asyncio
from typing import TYPE_CHECKING

import structlog

from dsdbd.cluster.membership.renaming.announcement import addresses_by_uuid, reject_second_process
from dsdbd.cluster.membership.renaming.copies import reject_replaced_original
from dsdbd.errors import DSDBError, IdentityError, MetaRejected, RemovedError
from dsdbd.meta.commands import CreateDataNode, CreateMetaNode, CreateQueryNode, SetZone
from dsdbd.meta.results import NodeRegistered
from dsdbd.meta.state import Role

if TYPE_CHECKING:
    from dsdbd.cluster.disks.marks import DiskMarks
    from dsdbd.cluster.local_node import LocalNode
    from dsdbd.meta.state import MetaState

Registration = CreateMetaNode | CreateDataNode | CreateQueryNode
log = structlog.get_logger("formation")
_FIRST_PAUSE_S = 0.1
_LONGEST_PAUSE_S = 1.0


def outdated(state: MetaState, node: LocalNode) -> list[Registration]:
    """Return the metadata commands that update this node's registered addresses to its current addresses."""
    addresses = node.addresses
    registered: dict[Role, Registration] = {
        Role.META: CreateMetaNode(node.uuid, addresses.meta_http, addresses.tcp),
        Role.DATA: CreateDataNode(node.uuid, addresses.data_http, addresses.tcp),
        Role.QUERY: CreateQueryNode(node.uuid, addresses.http, addresses.tcp),
    }
    return [
        wanted
        for role, wanted in registered.items()
        for one in state.nodes_by_role[role]
        # A disabled meta role has no address, and its registration will be removed soon.
        if wanted.http_addr
        and one.uuid == node.uuid
        and (one.http_addr, one.tcp_addr) != (wanted.http_addr, wanted.tcp_addr)
    ]


def has_other_zone(state: MetaState, node: LocalNode) -> bool:
    """Return True if this node's registered zone differs from its configured zone. Further processes inherit it."""
    if not node.config.host_process.is_first:
        return False
    return any(one.zone != node.config.cluster.zone for one in state.nodes if one.uuid == node.uuid)


async def register_changes(node: LocalNode, marks: DiskMarks) -> None:
    """Register the addresses, roles and zone that changed since the last startup, retrying until done."""
    said, pause_s = "", _FIRST_PAUSE_S
    while True:
        try:
            await node.metadata.barrier(5.0)
            await reject_second_process(node, addresses_by_uuid(node.metadata.state).get(node.uuid, set()))
            if marks.is_moving:
                # Members that were down at startup may know that these directories are outdated.
                await reject_replaced_original(node, marks)
                marks.is_moving = False
            if node.config.data.enabled and node.data_id is None:
                await take_data_role(node)
            for command in outdated(node.metadata.state, node):
                await node.metadata.propose(command)
                log.info("addresses registered", http_address=command.http_addr, address=command.tcp_addr)
            await _follow_registration(node)
            while has_other_zone(node.metadata.state, node):
                if node.metadata.state.feature_level < 2:
                    # A rolling upgrade is in progress, and some nodes still run an earlier version.
                    await asyncio.sleep(1.0)
                    continue
                await node.metadata.propose(SetZone(node.uuid, node.config.cluster.zone))
                log.info("zone registered", zone=node.config.cluster.zone)
        except (IdentityError, RemovedError) as error:
            node.fail(error)
            return
        except MetaRejected as error:
            # For example, the address is taken or the role was dropped. The registration remains unchanged.
            log.error("cluster refused changed addresses or roles", reason=error.message)
            return
        except DSDBError as error:
            if said != error.message:
                said = error.message
                log.info("addresses cannot be registered yet", reason=said)
            await asyncio.sleep(pause_s)
            pause_s = min(pause_s * 1.5, _LONGEST_PAUSE_S)
        else:
            return


async def _follow_registration(node: LocalNode) -> None:
    """Store the new address of a non-voter, which has no Raft state tied to the previous address."""
    assert node.identity is not None
    if node.metadata.raft is None and node.identity.tcp_addr != node.addresses.tcp:
        former = node.identity
        await node.update_identity(tcp_addr=node.addresses.tcp)
        log.warning("node address changed", address=node.addresses.tcp, former=former.tcp_addr)


async def take_data_role(node: LocalNode) -> None:
    """Register this member as a data node. Raises MetaRejected if its data role was dropped."""
    assert node.identity is not None
    result = await node.metadata.propose(CreateDataNode(node.uuid, node.addresses.data_http, node.addresses.tcp))
    assert isinstance(result.value, NodeRegistered)
    await node.update_identity(data_id=result.value.id)
    log.info("data role added", data_id=node.data_id)
