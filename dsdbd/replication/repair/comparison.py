"""Determines which tombstones and rows a replica is missing compared with another replica.

Two replicas of a shard are compared using digests of their values (``model.digest``) and of their tombstones. Values
are digested in a grid of cells, by time and series. Each node pulls what it is missing, after which the replicas are
equal. This module performs no I/O.
"""

from __future__ import annotations

import hashlib
from typing import TYPE_CHECKING

import numpy as np
from msgspec.structs import replace

from dsdbd.storage.blocks.tombstone import NO_TOMBSTONES, Tombstone, by_measurement, encode_tombstones

if TYPE_CHECKING:
    from collections.abc import Iterable, Mapping, Sequence

    import numpy.typing as npt

    from dsdbd.model.digest import Grid

_MASK = (1 << 64) - 1
_MAX_PULLED_CELLS = 100_000

Pair = tuple[int, int]
"""A shard ID and the data node ID of another owner of that shard."""


# --- tombstones


def tombstone_id(tombstone: Tombstone) -> int:
    """Return a hash that identifies a tombstone on every node, regardless of the files it applies to."""
    raw = encode_tombstones([replace(tombstone, files=frozenset())])
    return int.from_bytes(hashlib.blake2b(raw, digest_size=8).digest(), "little")


def tombstone_sum(tombstones: Iterable[Tombstone]) -> int:
    """Return an order-independent digest of a set of tombstones, which is 0 for an empty set."""
    return sum(map(tombstone_id, tombstones)) & _MASK


def missing_tombstones(
    own: Sequence[Tombstone], theirs: Iterable[Tombstone], horizon: int, *, rows_differ: bool
) -> list[Tombstone]:
    """Return the remote replica's tombstones that the local replica needs to store.

    A tombstone older than ``horizon`` can no longer mask a late write. The local replica may already have purged it, so
    it is returned only if the replicas' rows differ.
    """
    mine = by_measurement(own)
    return [
        one
        for one in theirs
        if (rows_differ or one.version >= horizon) and not mine.get(one.measurement, NO_TOMBSTONES).covers(one)
    ]


# --- values


def total_of(totals: Mapping[str, int]) -> int:
    """Combine the digests of a shard's measurements into one, which is 0 for an empty shard."""
    return sum(totals.values()) & _MASK


def differing_cells(own: Grid | None, theirs: Grid) -> npt.NDArray[np.uint16]:
    """Return the cells (buckets of time and series) in which a remote replica has different data.

    The replicas are compared by the digest of each cell. Cells that are empty in the remote replica are omitted.
    """
    if own is None:
        return theirs.places
    differ: npt.NDArray[np.bool_] = theirs.sums != own.cells[theirs.places]
    return theirs.places[differ]


class PulledCells:
    """Prevents anti-entropy repair from fetching the same rows repeatedly.

    Replicas are compared in cells, which are buckets of time and series. A cell still differs after its rows were
    fetched if the local replica has additional values. Such a cell is not fetched again until it changes in either
    replica. The cache is bounded, so an evicted cell may be fetched again.
    """

    def __init__(self) -> None:
        self._known: dict[tuple[int, int, str], dict[int, Pair]] = {}
        self._count = 0

    def cells_to_pull(self, pair: Pair, measurement: str, own: Grid | None, theirs: Grid) -> npt.NDArray[np.uint16]:
        """Return the cells (buckets of time and series) whose rows must be fetched from the remote replica.

        These are the cells whose digests differ, except those that were already fetched and have not changed since.
        """
        places = differing_cells(own, theirs)
        known = self._known.get((*pair, measurement))
        if not known or own is None:
            return places
        mine, other = own.cells, theirs.cells
        keep = [known.get(place) != (int(mine[place]), int(other[place])) for place in places.tolist()]
        return places[np.array(keep, dtype=np.bool_)]

    def note_pulled(self, pair: Pair, measurement: str, own: Grid | None, theirs: Grid) -> None:
        """Record that a repair has fetched all rows that the remote digests ``theirs`` cover.

        ``own`` holds the local replica's digests after the repair.
        """
        self.forget(pair, measurement)
        if own is None:
            return
        mine, other = own.cells, theirs.cells
        known = {place: (int(mine[place]), int(other[place])) for place in differing_cells(own, theirs).tolist()}
        if self._count + len(known) > _MAX_PULLED_CELLS:
            self._known.clear()
            self._count = 0
        if known:
            self._known[(*pair, measurement)] = known
            self._count += len(known)

    def forget(self, pair: Pair, measurement: str) -> None:
        """Forget which parts of a measurement earlier repairs have fetched from a remote replica."""
        self._count -= len(self._known.pop((*pair, measurement), ()))


def peers_for_majority(owners: Sequence[int]) -> int:
    """Return the number of other owners needed to form a majority together with this node."""
    return len(owners) // 2
