"""Reports quarantined files: as a warning while their rows may be missing, and as a notice after repair."""

from __future__ import annotations

from typing import TYPE_CHECKING

from dsdbd.cluster.health import NOTICE, WARN, Check
from dsdbd.storage.problems import Quarantined

if TYPE_CHECKING:
    from collections.abc import Callable, Iterator
    from pathlib import Path

    from dsdbd.cluster.local_node import LocalNode
    from dsdbd.cluster.local_store import LocalStore


class QuarantineCheck:
    """Reports quarantined files, and whether repair has restored their rows, in the ``storage`` health check.

    Use it on the event loop.
    """

    def __init__(self, node: LocalNode, storage: LocalStore, is_clean: Callable[[int], bool]) -> None:
        """Initialize the check.

        ``is_clean`` returns whether the local replica of a shard has all rows of the other replicas.
        """
        self._node = node
        self._storage = storage
        self._is_clean = is_clean
        self._repaired: set[Path] = set()

    def __call__(self) -> Iterator[Check]:
        """Yield a health check result for each quarantined file."""
        store = self._storage.opened
        files = [one for one in ([] if store is None else store.problems()) if isinstance(one, Quarantined)]
        # Remember repaired files, so that a later outage of another owner does not make them appear unrepaired.
        self._repaired = {one.path for one in files if one.path in self._repaired or self._is_repaired(one.shard_id)}
        for one in files:
            if one.path in self._repaired:
                message = (
                    f"the corrupt file {one.path} was quarantined, and repair has restored its rows from the "
                    "other owners, unless their replicas were also corrupt"
                )
                yield Check("storage", NOTICE, message)
            else:
                yield Check("storage", WARN, str(one))

    def _is_repaired(self, shard_id: int | None) -> bool:
        """Return True if the shard is replicated and up to date locally. If ``shard_id`` is None, check all shards."""
        node = self._node
        shards = [
            place.shard
            for place in node.shards.all().values()
            if node.data_id in place.shard.owners and shard_id in (None, place.shard.id)
        ]
        is_possible = node.config.anti_entropy.enabled and bool(shards)
        return is_possible and all(len(shard.owners) > 1 and self._is_clean(shard.id) for shard in shards)
