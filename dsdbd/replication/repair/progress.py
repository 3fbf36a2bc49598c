"""Tracks running and recently finished replica repairs, for SHOW REPAIRS."""

from __future__ import annotations

from collections import deque
from typing import TYPE_CHECKING

import msgspec

if TYPE_CHECKING:
    from collections.abc import Callable

    from dsdbd.meta.state.lookups import ShardPlace

_MAX_FINISHED_PULLS = 100

RUNNING, DONE, FAILED = "running", "done", "failed"
Row = tuple[int, str, str, str, int | None, int | None, str, int, int, int, str]
"""A row of SHOW REPAIRS.

The columns are shard, database, retention policy, kind, source node, target node, state, rows, bytes, start time (Unix
ns) and error.
"""


class RepairProgress(msgspec.Struct):
    """The progress of one repair, which fetches missing data from another replica.

    ``rows``, ``bytes`` and ``tombstones`` count the data received.
    """

    shard_id: int
    database: str
    policy: str
    from_node: int
    to_node: int
    started_ns: int
    state: str = RUNNING
    rows: int = 0
    bytes: int = 0
    tombstones: int = 0
    error: str = ""

    @classmethod
    def begin(cls, place: ShardPlace, from_node: int, to_node: int, now_ns: int) -> RepairProgress:
        """Create the progress record for a replica repair that starts at ``now_ns``."""
        return cls(place.shard.id, place.database.name, place.policy.name, from_node, to_node, now_ns)

    @property
    def received_data(self) -> bool:
        """True if any data or tombstones were received from the other node."""
        return bool(self.rows or self.bytes or self.tombstones)

    def row(self) -> Row:
        """Return the SHOW REPAIRS row for this repair."""
        return (
            self.shard_id,
            self.database,
            self.policy,
            "repair",
            self.from_node,
            self.to_node,
            self.state,
            self.rows,
            self.bytes,
            self.started_ns,
            self.error,
        )


class RecentRepairs:
    """The replica repairs that SHOW REPAIRS lists.

    These are the running repairs, and the most recent finished repairs that received data or failed.
    """

    def __init__(self) -> None:
        self._running: list[RepairProgress] = []
        self._ended: deque[RepairProgress] = deque(maxlen=_MAX_FINISHED_PULLS)

    def begin(self, one: RepairProgress) -> None:
        """Register a replica repair that is starting."""
        self._running.append(one)

    def end(self, one: RepairProgress, error: str = "") -> None:
        """Mark a replica repair as finished. A successful repair that received no data is not kept."""
        self._running.remove(one)
        one.state, one.error = (FAILED, error) if error else (DONE, "")
        if one.received_data or error:
            self._ended.append(one)

    def overcome(self, is_settled: Callable[[int, int], bool]) -> None:
        """Mark failed repairs as done if ``is_settled`` is true for their shard ID and source node."""
        for one in self._ended:
            if one.state == FAILED and is_settled(one.shard_id, one.from_node):
                one.state, one.error = DONE, ""

    def rows(self) -> list[Row]:
        """Return the SHOW REPAIRS rows for the repairs that received data or failed, oldest first."""
        running = [one for one in self._running if one.received_data]
        return [one.row() for one in sorted([*self._ended, *running], key=lambda one: one.started_ns)]
