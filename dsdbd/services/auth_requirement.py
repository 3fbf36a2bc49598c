"""Publishes this node's access settings to the cluster, and warns about users with empty passwords."""

from __future__ import annotations

import asyncio
from typing import TYPE_CHECKING

import structlog

from dsdbd.cluster.membership.open_join import close_if_required
from dsdbd.coordinator.statements.passwords import may_be_empty, verify_password
from dsdbd.coordinator.statements.users import login_required
from dsdbd.errors import DSDBError
from dsdbd.meta.commands import DeclareAuthentication
from dsdbd.meta.state.authentication import is_declared

if TYPE_CHECKING:
    from dsdbd.cluster.local_node import LocalNode

log = structlog.get_logger("users")
_PERIOD_S = 2.0


async def watch_authentication(node: LocalNode) -> None:
    """Keep the published access settings current and warn about empty passwords, until cancelled."""
    has_warned = False
    checked: set[str] = set()
    while True:
        enabled = node.config.http.auth_enabled
        await _declare(node, enabled=enabled)
        await close_if_required(node)
        if login_required(node) and not enabled and not has_warned:
            has_warned = True
            log.warning("clients must log in here, too: the cluster has auth-enabled on, this node's configuration off")
        await _warn_of_empty_password(node, checked)
        await node.solitude.pause(_PERIOD_S)


async def _declare(node: LocalNode, *, enabled: bool) -> None:
    """Publish this node's ``auth-enabled`` setting, unless the metadata already reflects it."""
    state = node.metadata.state
    if state.feature_level < 1 or is_declared(state, node.uuid, enabled=enabled):
        return
    try:
        await node.metadata.propose(DeclareAuthentication(node.uuid, enabled))
    except DSDBError as error:
        log.warning("auth-enabled of this node not declared yet", reason=error.message)


async def _warn_of_empty_password(node: LocalNode, checked: set[str]) -> None:
    """Log a warning if the next unchecked user whose password was set by version 0.1.0 has an empty password.

    Each check takes about 50 ms.
    """
    users = node.metadata.state.users.values()
    user = next((user for user in users if user.hash not in checked and may_be_empty(user.hash)), None)
    if user is None or not login_required(node):
        return
    checked.add(user.hash)
    if await asyncio.to_thread(verify_password, "", user.hash):
        log.warning("a user has an empty password: set one with SET PASSWORD FOR", user=user.name, admin=user.admin)
