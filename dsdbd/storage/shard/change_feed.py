"""Tells background jobs which shards have changed, so that they need not visit the other shards."""

from __future__ import annotations


class Changes(set[int]):
    """The IDs of the shards that have changed since one consumer last took them."""

    def take(self) -> set[int]:
        """Remove and return the IDs. A concurrent change is returned by this call or by the next one."""
        return {self.pop() for _ in range(len(self))}


class ChangeFeed:
    """Announces changed shards to any number of consumers. Thread-safe."""

    def __init__(self) -> None:
        self._consumers: list[Changes] = []

    def subscribe(self) -> Changes:
        """Return the collection that receives all later announcements for a new consumer."""
        self._consumers.append(changes := Changes())
        return changes

    def announce(self, shard_id: int) -> None:
        """Record that a shard was loaded or unloaded, or that its rows or files have changed."""
        for changes in self._consumers:
            changes.add(shard_id)
