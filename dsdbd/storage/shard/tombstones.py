"""Manages the tombstones of one shard, both in memory and in the shard's tombstone file."""

from __future__ import annotations

import contextlib
from collections.abc import Callable, Iterable, KeysView, Mapping, Sequence
from itertools import chain
from typing import NamedTuple

import numpy as np
from msgspec.structs import replace

from dsdbd.errors import Overloaded
from dsdbd.limits import MAX_SHARD_TOMBSTONES
from dsdbd.model.columns import Points
from dsdbd.storage.blocks.tombstone import (
    NO_TOMBSTONES,
    MeasurementTombstones,
    Tombstone,
    add_tombstones,
    after_merge,
    after_restart,
    by_measurement,
    without_expired,
)
from dsdbd.storage.measurement.shared_rows import SHARED_NUMBERS, SharedRows
from dsdbd.storage.scan.run_selection import MAX_NS, MIN_NS
from dsdbd.storage.segment.reader import Segment
from dsdbd.storage.shard.directory import ShardDirectory

_MIN_TOMBSTONES_TO_APPEND = 1_000
"""The number of a shard's tombstones above which new ones are appended to the tombstone file.

Below this number, the whole file is rewritten, because older DSDB versions cannot read a file with appended tombstones.
"""
_MAX_CHECKED_SEPARATELY = 64
"""The number of new tombstones of a measurement up to which comparing each with the others is faster than sorting."""


class FileRows(NamedTuple):
    """The time range of a measurement's rows in one file, and the numbers by which tombstones refer to that file."""

    measurement: str
    min_ns: int
    max_ns: int
    numbers: tuple[int, int]


class ShardTombstones:
    """The tombstones of one shard. Every change requires the shard's ``files_lock``.

    Attributes:
        all: All tombstones. The tuple is replaced only after the new state is durable.
        by_measurement: The same tombstones by measurement name.
        erased: For each measurement, the highest version of a tombstone that covers all series and timestamps.
        newest_erased: The highest version in ``erased``.
        merge_output: The measurement and file numbers of the running compaction's output.
    """

    def __init__(self, directory: ShardDirectory, shard_id: int) -> None:
        self.all: tuple[Tombstone, ...] = ()
        self.by_measurement: dict[str, MeasurementTombstones] = {}
        self._without_files: tuple[Tombstone, ...] | None = None
        self.erased: dict[str, int] = {}
        self.newest_erased = MIN_NS
        self.merge_output: tuple[str, tuple[int, int]] | None = None
        self._appended = 0
        """The number of tombstones appended to the file since it was last rewritten."""
        self._directory = directory
        self._shard_id = shard_id

    @property
    def measurements(self) -> KeysView[str]:
        """The names of the measurements that have tombstones."""
        return self.by_measurement.keys()

    def load(self, segments: Iterable[Segment], is_shared: Callable[[str], bool]) -> None:
        """Load the tombstone file and reconcile it with the shard's segments. Raises OSError.

        ``segments`` must list all segments of the shard. ``is_shared`` returns True if a shared segment has rows of a
        measurement.
        """
        tombstones = self._directory.load_tombstones()
        names = {one.measurement for one in tombstones}
        files: dict[str, list[tuple[int, int]]] = {name: [SHARED_NUMBERS] for name in names if is_shared(name)}
        for segment in segments:
            files.setdefault(segment.measurement, []).append((segment.low, segment.high))
        self._set(after_restart(tombstones, files))

    def inherit(self, tombstones: tuple[Tombstone, ...]) -> None:
        """Take over the tombstones of the ``ShardState`` that is being replaced, instead of reading them from disk."""
        self._set(tombstones)
        # The file can end with a partial line, so the next change must rewrite it.
        self._appended = len(tombstones)

    def add(
        self,
        tombstones: Iterable[Tombstone],
        served: Mapping[str, Sequence[FileRows]],
        unserved: Mapping[str, Iterable[tuple[int, int]]],
    ) -> None:
        """Durably add tombstones, recording the files that each one affects. Raises OSError or Overloaded.

        ``unserved`` holds the numbers of each measurement's other files on disk, which a restart may load.
        """
        new = []
        for tombstone in tombstones:
            files = frozenset(rows.numbers for rows in served[tombstone.measurement] if _overlap(tombstone, rows))
            files = files.union(unserved[tombstone.measurement])
            if self.merge_output is not None and self.merge_output[0] == tombstone.measurement:
                files |= {self.merge_output[1]}
            new.append(replace(tombstone, files=files))
        added = by_measurement(add_tombstones((), new))
        is_extension = all(
            len(some) <= _MAX_CHECKED_SEPARATELY and all(map(self.of(name).is_independent, some))
            for name, some in added.items()
        )
        after = (*self.all, *chain(*added.values())) if is_extension else add_tombstones(self.all, new)
        if len(after) > len(self.all) and len(after) > MAX_SHARD_TOMBSTONES:
            raise Overloaded(
                f"shard {self._shard_id} has reached the limit of {MAX_SHARD_TOMBSTONES} tombstones; retry after older "
                "tombstones have expired"
            )
        if (
            len(after) == len(self.all) + len(new)
            and len(self.all) >= _MIN_TOMBSTONES_TO_APPEND
            and self._appended < len(self.all)
        ):
            # Append, because rewriting the whole file for each new tombstone would take quadratic time.
            self._appended += len(new)
            try:
                self._directory.append_tombstones(new)
            except OSError:
                self._appended = len(after)  # force a full rewrite next time, which removes any partial line
                raise
        else:
            self._directory.store_tombstones(after)
            self._appended = 0
        if is_extension:
            self._extend(after, added)
        else:
            self._set(after)

    def add_file(self, numbers: tuple[int, int], parts: Sequence[Segment | SharedRows]) -> None:
        """Before importing a file, add it to the affected files of each tombstone that overlaps one of its parts.

        A tombstone is kept until none of its files can contain deleted rows. Raises OSError.
        """
        after = tuple(
            replace(one, files=one.files | {numbers}) if any(_overlap(one, rows) for rows in parts) else one
            for one in self.all
        )
        if after != self.all:
            self._store(after)

    def forget_shared(self) -> None:
        """Record that the shared segments no longer contain any deleted rows. Raises OSError."""
        after = tuple(replace(one, files=one.files - {SHARED_NUMBERS}) for one in self.all)
        if after != self.all:
            self._store(after)

    def replace_files(self, applied: Sequence[Tombstone], merged: Sequence[Segment], result: Segment) -> None:
        """Update the list of segment files that each tombstone affects after a compaction. Raises OSError.

        The compaction removed only the rows deleted by the tombstones in ``applied``.
        """
        if self.all is not applied:
            files = frozenset((segment.low, segment.high) for segment in merged)
            self._store(after_merge(self.all, applied, files, (result.low, result.high)))

    def note_removal(self, measurements: Iterable[str]) -> None:
        """Record that files of these measurements are about to be removed, possibly because all rows are deleted.

        Startup does not report the missing files of a manifest that is not newer than shard.json.
        """
        if any(map(self.of, measurements)):
            with contextlib.suppress(OSError):
                self._directory.outdate_manifest()

    def expire(self, limits: Mapping[str, tuple[int, set[tuple[int, int]]]], *, is_loaded: bool) -> bool:
        """Remove the tombstones that can no longer match any row, and return True if any changed. Raises OSError.

        ``limits`` maps measurements to a horizon and the numbers of their segments. The caller guarantees that no write
        with a version below the horizon is in memory or can still arrive.
        """
        kept: list[Tombstone] = []
        for name, known in self.by_measurement.items():
            if name in limits:
                horizon, files = limits[name]
                kept += without_expired(
                    known if is_loaded else after_restart(known, {name: files}), name, files, horizon
                )
            else:
                kept += known
        if kept == list(chain(*self.by_measurement.values())):
            return False
        self._store(tuple(kept))
        return True

    def _store(self, tombstones: tuple[Tombstone, ...]) -> None:
        self._directory.store_tombstones(tombstones)
        self._appended = 0
        self._set(tombstones)

    def _set(self, tombstones: tuple[Tombstone, ...]) -> None:
        self.all = tombstones
        self._without_files = None
        before, self.by_measurement = self.by_measurement, by_measurement(tombstones)
        for name, some in self.by_measurement.items():
            if (known := before.get(name)) == some:
                self.by_measurement[name] = known  # reuse the object to keep its cached deleted ranges
        self._note_erased({}, tombstones)

    def _extend(self, tombstones: tuple[Tombstone, ...], added: Mapping[str, MeasurementTombstones]) -> None:
        """Like ``_set``, for tombstones that consist of the current ones and ``added``."""
        extended = {name: self.of(name).extended(some) for name, some in added.items()}
        self.all = tombstones
        self._without_files = None
        self.by_measurement = self.by_measurement | extended
        self._note_erased(dict(self.erased), chain(*added.values()))

    def _note_erased(self, erased: dict[str, int], tombstones: Iterable[Tombstone]) -> None:
        for tombstone in tombstones:
            if tombstone.predicate is None and (tombstone.min_ns, tombstone.max_ns) == (MIN_NS, MAX_NS):
                name, version = tombstone.measurement, tombstone.version
                erased[name] = max(version, erased.get(name, version))
        self.erased = erased
        self.newest_erased = max(erased.values(), default=MIN_NS)

    def without_erased(self, points: Points, version: int) -> Points | None:
        """Return the points that are not hidden by a delete of their entire measurement, or None if none remain.

        ``version`` applies if the points do not carry per-row versions. Fields that occur only in deleted rows are
        omitted, so that their types are not registered.
        """
        erased = self.erased.get(points.measurement)
        if erased is None or not len(points):
            return points if len(points) else None
        if points.versions is None:
            return points if version >= erased else None
        rows = np.flatnonzero(points.versions >= erased)
        if len(rows) == len(points):
            return points
        if not len(rows):
            return None
        return points.select(rows)

    def of(self, measurement: str) -> MeasurementTombstones:
        """Return the tombstones of one measurement, which may be empty."""
        return self.by_measurement.get(measurement, NO_TOMBSTONES)

    def without_files(self) -> tuple[Tombstone, ...]:
        """Return all tombstones without local file numbers, which is the form that replicas compare."""
        found = self._without_files
        if found is None:
            found = self._without_files = tuple(replace(tombstone, files=frozenset()) for tombstone in self.all)
        return found


def _overlap(tombstone: Tombstone, segment: Segment | SharedRows | FileRows) -> bool:
    return (
        segment.measurement == tombstone.measurement
        and segment.min_ns <= tombstone.max_ns
        and segment.max_ns >= tombstone.min_ns
    )
