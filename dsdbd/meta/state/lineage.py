"""Detects that two nodes have applied different metadata commands. This module performs no I/O.

Raft assumes that a voter never forgets. A voter that is restored from a snapshot can form a majority with a voter that
was down, and commit other commands at the indexes that it has forgotten. Raft does not notice this.
"""

from __future__ import annotations

import zlib
from typing import TYPE_CHECKING, NamedTuple

if TYPE_CHECKING:
    from dsdbd.meta.state.meta_state import MetaState


class Lineage(NamedTuple):
    """Identifies the commands from which a node's metadata results."""

    applied_index: int
    checksum: int
    newest_request: str
    recovered_ns: int


def next_checksum(before: MetaState, after: MetaState, request_id: str) -> int:
    """Return the checksum after a command. It is 0 before feature level 4, because older nodes do not compute it."""
    previous = before.recent_results.checksum
    if previous or before.feature_level < 4 <= after.feature_level:
        return zlib.crc32(request_id.encode(), previous) or 1
    return 0


def lineage_of(state: MetaState) -> Lineage | None:
    """Return the lineage of the metadata, or None if it has no checksum."""
    recent = state.recent_results
    if not recent.checksum:
        return None
    return Lineage(state.index, recent.checksum, next(reversed(recent.chunks[-1])), state.recovered_ns)


def has_diverged(state: MetaState, other: Lineage | None) -> bool | None:
    """Return whether another node has applied different commands, or None if that cannot be determined."""
    recent = state.recent_results
    if other is None or not recent.checksum or other.recovered_ns != state.recovered_ns:
        return None
    if other.applied_index == state.index:
        return other.checksum != recent.checksum
    would_remember = 0 < state.index - other.applied_index < sum(map(len, recent.chunks))
    return True if would_remember and recent.get(other.newest_request) is None else None
