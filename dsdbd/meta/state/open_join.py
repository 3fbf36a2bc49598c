"""Whether the cluster gives its secret to a node that has only ``-join``, and which nodes have received it that way."""

from __future__ import annotations

import enum

import msgspec

LEVEL = 11
"""The feature level of the commands that change this state."""


class JoinPolicy(enum.IntEnum):
    """``OPEN``, or the reason why the cluster is closed. Only a new cluster can become open."""

    UPGRADED = 0
    OPEN = 1
    SETTING = 2
    SUPPLIED_SECRET = 3
    AUTHENTICATION = 4
    USERS = 5
    RECOVERED = 6


class SecretRecipient(msgspec.Struct, frozen=True, array_like=True, gc=False):
    """A node that received the secret at the Raft index ``index``. ``remote`` is the IP address of its request.

    ``uuid`` is empty if the node claimed a known UUID, so that it cannot hide behind a member.
    """

    uuid: str
    remote: str
    index: int


class OpenJoin(msgspec.Struct, frozen=True, array_like=True):
    """The join policy, and the nodes that joined or tried to join without an invitation and may have the secret."""

    policy: JoinPolicy = JoinPolicy.UPGRADED
    recipients: tuple[SecretRecipient, ...] = ()

    @property
    def is_open(self) -> bool:
        """Whether a node may join without a secret."""
        return self.policy is JoinPolicy.OPEN

    def closed(self, reason: JoinPolicy) -> OpenJoin:
        """Return the state of a closed cluster. The first reason is kept."""
        return OpenJoin(reason, self.recipients) if self.is_open else self

    def outsiders(self, members: set[str]) -> list[SecretRecipient]:
        """Return the recipients whose UUIDs are not in ``members``."""
        return [one for one in self.recipients if one.uuid not in members]
