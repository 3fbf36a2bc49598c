"""Recovery from a permanently lost Raft quorum: its preconditions, consequences and resulting metadata.

Without a quorum, the metadata cannot change. ``dsdbd recover`` makes one surviving node the sole voter, using the
newest metadata that it has. The lost nodes could return and, forming a majority by their own logs, elect a separate
leader. To prevent this, the recovery time becomes part of the cluster's Raft name, the metadata and every probe:

- Recovered and unrecovered nodes reject each other's Raft connections, even on versions that predate this feature.
- A node that learns of a newer recovery moves its Raft log aside, follows the recovered metadata, and is promoted again
  by the new leader (``dsdbd.cluster.own_vote``). It checks before starting Raft and on every probe.
- The metadata index jumps to the current time in microseconds, which no previous voter can have reached, so every node
  treats the recovered metadata as newer.
- Shard and node IDs that the lost nodes may have assigned are skipped. A node that returns with such a shard rewrites
  its points (``services.placement.unknown_shards``).

If two recoveries conflict, the later one wins. Changes made by a majority that was only partitioned survive only in the
Raft logs that its nodes move aside.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

import msgspec

from dsdbd.meta.refusals import shard_list
from dsdbd.meta.state import MetaState, Recovery, lookups
from dsdbd.meta.state.open_join import JoinPolicy
from dsdbd.text.times import time_text

if TYPE_CHECKING:
    from collections.abc import Mapping

_SKIPPED_SHARDS = 1_000_000
_SHARD_ID_EPOCH_NS = 1_767_225_600 * 10**9
_NS_PER_SHARD_ID = 10**7
"""The interval used to derive a lower bound for new shard IDs from the time of a ``dsdbd recover`` run.

After a recovery, shard IDs start at no less than the number of these intervals since 2026. This prevents the reuse of
IDs that were assigned after an earlier recovery that the surviving node never learned of.
"""
_SKIPPED_NODES = 16
"""The number of node IDs that ``dsdbd recover`` skips, because the lost voters may have assigned them.

The number is small because write versions hold only ten bits of the node ID.
"""

_NOTICE_DURATION_NS = 7 * 86_400 * 10**9


class Witness(msgspec.Struct, frozen=True):
    """The metadata status that another member reports when ``dsdbd recover`` checks if a recovery is safe."""

    applied_index: int
    recovered_ns: int = 0
    leader: str = ""
    voters: tuple[str, ...] = ()
    """The voters that the member knows; empty if it is not a voter."""


class Survey(msgspec.Struct, frozen=True):
    """The facts from which ``dsdbd recover`` decides whether to proceed.

    These are the stopped node's own metadata and its peers' responses, keyed by address. ``own_voters`` is empty if the
    node is not a voter.
    """

    tcp_addr: str
    state: MetaState
    own_voters: frozenset[str]
    last_index: int
    answers: Mapping[str, Witness]

    @property
    def voters(self) -> frozenset[str]:
        """The Raft voters as known to this node or a peer; if none are known, the unreachable meta nodes."""
        told = next((answer.voters for answer in self.answers.values() if answer.voters), ())
        silent = {node.tcp_addr for node in self.state.meta_nodes} - self.answers.keys() - {self.tcp_addr}
        return self.own_voters or frozenset(told) or frozenset(silent)

    @property
    def given_up(self) -> tuple[str, ...]:
        """The unreachable Raft voters, which ``dsdbd recover`` removes from the Raft configuration."""
        return tuple(sorted(self.voters - {self.tcp_addr} - self.answers.keys()))


def refusal(survey: Survey) -> str:
    """Return the reason why a metadata recovery must not run on this node, or "" if recovery is appropriate."""
    newest = max(survey.answers, key=lambda address: survey.answers[address].recovered_ns, default="")
    if newest and survey.answers[newest].recovered_ns > survey.state.recovered_ns:
        return f"{newest} has already been recovered: start this node, and it will join automatically"
    follower, leader = next(((one, answer.leader) for one, answer in survey.answers.items() if answer.leader), ("", ""))
    if leader:
        return f"{follower} is following the leader {leader}, so the cluster still has a quorum. Start this node"
    if survey.own_voters == {survey.tcp_addr}:
        return "this node is the only voter, so the quorum cannot be lost: start the node"
    present = len(survey.voters) - len(survey.given_up)
    if 2 * present > len(survey.voters):
        answering = ", ".join(sorted(survey.voters & survey.answers.keys()))
        this_one = ", plus this node" if survey.tcp_addr in survey.voters else ""
        return (
            f"a majority of the {len(survey.voters)} voters is available: {answering}{this_one}. Start this node; "
            "no recovery is needed"
        )
    ahead = max(survey.answers, key=lambda address: survey.answers[address].applied_index, default="")
    if ahead and survey.answers[ahead].applied_index > max(survey.last_index, survey.state.index):
        return (
            f"{ahead} has newer metadata than this node: stop that node and run the recovery there, then start "
            "this node"
        )
    return ""


def consequences(survey: Survey, written_ns: int) -> str:
    """Describe the effects of ``dsdbd recover`` for the operator.

    ``written_ns`` is the time at which this node's metadata was last written.
    """
    state, lost = survey.state, ", ".join(survey.given_up)
    answering = {survey.tcp_addr, *survey.answers}
    own = {node.host for node in state.data_nodes if node.tcp_addr == survey.tcp_addr}
    owners = {node.id for node in state.data_nodes if node.tcp_addr in answering or node.host in own}
    shards = list(lookups.all_shards(state))
    orphans = [place.shard.id for place in shards if not owners & set(place.shard.owners)]
    which = f": {shard_list(orphans)}" if orphans else ""
    return f"""\
{survey.tcp_addr} would become the only voter and continue with its local metadata.
voters now:     {", ".join(sorted(survey.voters))}
given up:       {lost} (unreachable)
metadata here:  index {max(survey.last_index, state.index)}, written {time_text(written_ns)}
may be missing: databases, retention policies, users and shards that were created after that time
may reappear:   users and databases that were dropped after that time, revoked privileges, and old passwords
shards:         {len(orphans)} of {len(shards)} have no reachable owner{which}
After the recovery, check SHOW USERS, SHOW GRANTS and SHOW DATABASES, and repeat the changes that are missing.
If {lost} are only partitioned and still running, their metadata changes are discarded when they reach this node again.
Their points are kept: "dsdb status" lists the shards that this node does not know, and the command that restores them.
"""


def recovered(survey: Survey, now_ns: int) -> MetaState:
    """Return the metadata as it will be after ``dsdbd recover`` has made this node the only voter."""
    state = survey.state
    now_ns = max(now_ns, state.recovered_ns + 1)
    first_shard = state.max_shard_id + 1
    end_shard = max(first_shard + _SKIPPED_SHARDS, (now_ns - _SHARD_ID_EPOCH_NS) // _NS_PER_SHARD_ID)
    recovery = Recovery(now_ns, survey.tcp_addr, survey.given_up, first_shard, end_shard)
    return msgspec.structs.replace(
        state,
        index=max(now_ns // 1000, survey.last_index + 2, state.index + 2),
        max_shard_id=end_shard - 1,
        max_shard_group_id=state.max_shard_group_id + _SKIPPED_SHARDS,
        max_node_id=state.max_node_id + _SKIPPED_NODES,
        recoveries=(*state.recoveries, recovery),
        # The lost changes may have closed the cluster.
        open_join=state.open_join.closed(JoinPolicy.RECOVERED),
    )


def is_given_up(state: MetaState, shard_id: int) -> bool:
    """Return True if a shard ID was assigned by voters that were lost before a ``dsdbd recover`` run.

    These are the IDs in the range that the recovery skipped.
    """
    return any(one.first_shard <= shard_id < one.end_shard for one in state.recoveries)


def notices(state: MetaState, now_ns: int) -> list[str]:
    """Return a notice for each ``dsdbd recover`` run in the last week, since it may have lost metadata changes."""
    return [
        (
            f"the cluster was recovered from a lost quorum at {one.tcp_addr} on {time_text(one.at_ns)}: the voters "
            f"{', '.join(one.given_up)} were removed. Metadata changes that only these nodes had are missing, so "
            "dropped users and databases, revoked privileges and old passwords may have reappeared"
        )
        for one in state.recoveries
        # ``dsdbd detach`` records a recovery in which no voter was lost.
        if one.given_up and now_ns - one.at_ns < _NOTICE_DURATION_NS
    ]
