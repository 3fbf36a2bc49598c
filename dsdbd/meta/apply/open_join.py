"""Handlers that close the cluster to nodes without a secret, and track the nodes that have received it."""

from __future__ import annotations

from typing import TYPE_CHECKING

from msgspec.structs import replace

from dsdbd.limits import MAX_INVITATIONS
from dsdbd.meta.refusals import refusal
from dsdbd.meta.state.open_join import SecretRecipient

if TYPE_CHECKING:
    from dsdbd.meta.apply.handler import Applied, Context
    from dsdbd.meta.commands import CloseOpenJoin, RecordSecretRecipient, RecordSecretRenewal
    from dsdbd.meta.state import MetaState
    from dsdbd.meta.state.open_join import JoinPolicy


def closed(state: MetaState, reason: JoinPolicy) -> MetaState:
    """Return the state in which no node may join without a secret."""
    return replace(state, open_join=state.open_join.closed(reason))


def close(state: MetaState, command: CloseOpenJoin, _context: Context) -> Applied:
    """Close the cluster; it is not an error if it is already closed."""
    return closed(state, command.reason), None


def record_recipient(state: MetaState, command: RecordSecretRecipient, context: Context) -> Applied:
    """Record a node that is about to receive the secret, or reject the command if it must not receive it."""
    before, members = state.open_join, {one.uuid for one in state.nodes}
    if not before.is_open:
        raise refusal("join_closed")
    if len(before.outsiders(members)) >= MAX_INVITATIONS:
        raise refusal("too_many_recipients")
    is_known = command.uuid in members or any(one.uuid == command.uuid for one in before.recipients)
    recipient = SecretRecipient("" if is_known else command.uuid, command.remote, context.index)
    return replace(state, open_join=replace(before, recipients=(*before.recipients, recipient))), None


def record_renewal(state: MetaState, command: RecordSecretRenewal, _context: Context) -> Applied:
    """Forget the recipients that cannot have the new secret."""
    holders = {*command.members, *(one.uuid for one in state.nodes)}
    kept = tuple(one for one in state.open_join.recipients if one.uuid in holders or one.index > command.renewal)
    return replace(state, open_join=replace(state.open_join, recipients=kept)), None
