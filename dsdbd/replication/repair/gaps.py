"""Decides whether repair has restored the rows of corrupt files, and reports the result in the ``storage`` check.

A gap (``storage.quarantine``) is repaired by a full comparison with an owner that has no overlapping gap. It is lost if
all other owners have one. Equal digests alone prove nothing, because all replicas may lack the same rows.
"""

from __future__ import annotations

import asyncio
from typing import TYPE_CHECKING

from dsdbd.cluster.health import NOTICE, WARN, Check
from dsdbd.cluster.shard_map import key_of
from dsdbd.meta.refusals import named_shards
from dsdbd.storage.problems import CORRUPT_DIR, MISSING_SUFFIX
from dsdbd.storage.quarantine import MISSING_SHARD, PLACEHOLDER, GapState
from dsdbd.storage.shard.directory import TOMBSTONES_FILE
from dsdbd.storage.wal.log import shards_of_corrupt_file

if TYPE_CHECKING:
    from collections.abc import Collection, Iterable, Iterator

    from dsdbd.cluster.local_node import LocalNode
    from dsdbd.cluster.local_store import LocalStore
    from dsdbd.meta.state.lookups import ShardPlace
    from dsdbd.storage.quarantine import Gap

_STORE_POLL_S = 0.05


class Gaps:
    """Settles and reports the gaps of the local replicas. Use it on the event loop."""

    def __init__(self, node: LocalNode, storage: LocalStore) -> None:
        self._node = node
        self._storage = storage
        self._corrupt_peers: dict[Gap, set[int]] = {}
        node.health.register(self._checks)

    async def assign_wal_files(self) -> None:
        """Limit the gaps of corrupt WAL files to their shards, once the store is open. Requires current metadata."""
        while (store := self._storage.opened) is None:  # noqa: ASYNC110
            await asyncio.sleep(_STORE_POLL_S)
        shards = self._node.shards
        for gap in store.quarantine.unrepaired.get(None, ()):
            # The store does not know a shard whose only records were lost.
            keys = {key_of(place) for one, place in shards.all().items() if one not in shards.elsewhere()}
            keys.update(shard.key for shard in store.shards())
            found = await asyncio.to_thread(shards_of_corrupt_file, gap.path, keys)
            await asyncio.to_thread(store.quarantine.assign, gap.path, [key.shard_id for key in found])

    def open_in(self, shard_id: int) -> tuple[Gap, ...]:
        """Return the gaps of a shard that another owner may still fill."""
        store = self._storage.opened
        gaps = () if store is None else store.quarantine.unrepaired.get(shard_id, ())
        return tuple(gap for gap in gaps if gap.state is GapState.OPEN)

    async def settle(self, place: ShardPlace, gaps: Iterable[Gap], peer: int, peer_scopes: Collection[str]) -> None:
        """Record that all rows of a peer, whose own gaps have ``peer_scopes``, were pulled after ``gaps`` opened."""
        for gap in gaps:
            state = GapState.REPAIRED
            if gap.overlaps(peer_scopes):
                corrupt = self._corrupt_peers.setdefault(gap, set())
                corrupt.add(peer)
                if set(place.shard.owners) - corrupt - {self._node.data_id}:
                    continue
                state = GapState.LOST
            self._corrupt_peers.pop(gap, None)
            await asyncio.to_thread(self._storage.require().quarantine.settle, gap, state)

    def _checks(self) -> Iterator[Check]:
        if (store := self._storage.opened) is None:
            return
        places = self._node.shards.all()
        for path, gaps in store.quarantine.files.items():
            subject = f"the corrupt file {path} was quarantined"
            if path.name == PLACEHOLDER:
                subject = f"the file {path} marks a copy of a replica that had a corrupt file"
            elif path.name == MISSING_SHARD:
                subject = (
                    f"the file {path} marks a shard directory that has disappeared (if you have a copy, use "
                    "`dsdb import` instead of putting it back)"
                )
            elif path.suffix == MISSING_SUFFIX:
                subject = f"the file {path} marks a data file that has disappeared"
            elif path.parent.name != CORRUPT_DIR:
                subject = f"the corrupt file {path} is not in quarantine yet (check the disk and restart the node)"
            missing = [gap for gap in gaps if gap.state is not GapState.REPAIRED]
            lost = sorted(
                place.shard.id
                for gap in missing
                if (place := places.get(gap.shard_id or 0))
                and (gap.state is GapState.LOST or place.shard.owners == (self._node.data_id,))
            )
            if lost:
                effect, remedy = "points may be lost", "Restore a backup if you have one"
                if path.name.startswith(TOMBSTONES_FILE):
                    effect, remedy = "deleted points may have reappeared", "Check the results of recent deletes"
                message = (
                    f"{subject}, and there is no intact replica of {named_shards(lost)}, so {effect} and reads warn "
                    f"or fail. {remedy}. To accept the remaining data, move the file out of this node's directories "
                    "and keep it"
                )
                yield Check("storage", WARN, message)
            elif any(gap.shard_id is None or gap.shard_id in places for gap in missing):
                yield Check("storage", WARN, f"{subject}, and repair has not restored its rows from another owner yet")
            elif len(missing) < len(gaps):
                yield Check("storage", NOTICE, f"{subject}, and repair has restored its rows from an intact replica")
            else:
                yield Check("storage", NOTICE, f"{subject}, but no existing shard is affected")
