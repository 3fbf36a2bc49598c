"""Tracks the gaps that corrupt files leave in shards, until repair fills them or the operator removes the files.

The quarantined file itself is the durable record of a gap. A state file next to it records what repair has found out.
If the state file is missing or unreadable, the gap is open.
"""

from __future__ import annotations

import contextlib
import enum
import threading
from typing import TYPE_CHECKING, NamedTuple

import msgspec

from dsdbd.decoding import decode_json
from dsdbd.storage.path_names import escape_name, without_suffix
from dsdbd.storage.problems import CORRUPT_DIR, MISSING_SUFFIX, may_exist, state_path
from dsdbd.system.disk import durable_files

if TYPE_CHECKING:
    from collections.abc import Collection, Iterable
    from pathlib import Path

WHOLE_SHARD = escape_name("")
"""The scope of a gap that may affect any measurement. Shared segments are in the directory of this name."""
PLACEHOLDER = "copied-from-a-corrupt-replica"
"""The name of an empty file in ``corrupt/`` that represents a quarantined file of the replica's source."""
MISSING_SHARD = f"shard{MISSING_SUFFIX}"
"""The name of an empty file in ``corrupt/`` that represents a shard directory which has disappeared."""


class GapState(enum.StrEnum):
    """What is known about the rows that a corrupt file held for one shard."""

    OPEN = "open"
    REPAIRED = "repaired"
    LOST = "lost"
    """All other owners have an overlapping gap. This is final, because later replicas are copies of these."""


class Gap(NamedTuple):
    """The rows that the corrupt file ``path`` may have held for one shard.

    ``shard_id`` is None for a WAL file whose shards are not known yet. ``scope`` is the escaped name of a
    measurement, or ``WHOLE_SHARD``.
    """

    path: Path
    shard_id: int | None
    scope: str
    state: GapState = GapState.OPEN

    def overlaps(self, scopes: Collection[str]) -> bool:
        """Return whether the gap may share rows with any of the given scopes of its shard."""
        return any(self.scope == scope or WHOLE_SHARD in (self.scope, scope) for scope in scopes)


class Quarantine:
    """The gaps of a store's WAL and of the shards that have been loaded. Thread-safe.

    ``files`` maps each corrupt file to its gaps, and ``unrepaired`` maps shard IDs to their open and lost gaps. Both
    are replaced on each change, so readers need neither a lock nor the disk.
    """

    def __init__(self) -> None:
        self._lock = threading.Lock()
        self._saving = threading.Lock()
        self.files: dict[Path, tuple[Gap, ...]] = {}
        self.unrepaired: dict[int | None, list[Gap]] = {}

    def gaps(self, shard_id: int) -> list[Gap]:
        """Return the unrepaired gaps that may affect a shard."""
        unrepaired = self.unrepaired
        return [*unrepaired.get(shard_id, ()), *unrepaired.get(None, ())]

    def may_lack(self, shard_id: int, measurements: Iterable[str] | None) -> bool:
        """Return whether a shard has an unrepaired gap in any of the measurements (None for all)."""
        if not (gaps := self.gaps(shard_id)):
            return False
        scopes = [WHOLE_SHARD] if measurements is None else [escape_name(name) for name in measurements]
        return any(gap.overlaps(scopes) for gap in gaps)

    def add(self, path: Path, shard_id: int | None) -> bool:
        """Record a corrupt file, and return whether it adds an open gap. Blocks only for a file in ``corrupt/``."""
        directory, states = path.parent, None
        if directory.name == CORRUPT_DIR:
            directory = directory.parent
            with contextlib.suppress(OSError, msgspec.MsgspecError, UnicodeDecodeError):
                states = decode_json(state_path(path).read_bytes(), dict[int, GapState])
        is_segment = ".parquet" in path.suffixes or path.name == PLACEHOLDER
        scope = without_suffix(directory.name) if is_segment else WHOLE_SHARD
        gaps = [Gap(path, shard_id, scope)] if states is None else [Gap(path, at, scope, states[at]) for at in states]
        self._publish(path, tuple(gaps))
        return any(gap.state is GapState.OPEN for gap in gaps)

    def assign(self, path: Path, shard_ids: Iterable[int]) -> None:
        """Record the shards that a corrupt WAL file may have affected. Blocks."""
        with self._saving:
            self._save(path, tuple(Gap(path, shard_id, WHOLE_SHARD) for shard_id in shard_ids))

    def settle(self, gap: Gap, state: GapState) -> None:
        """Record that an open gap is repaired or lost. Blocks."""
        with self._saving:
            gaps = self.files.get(gap.path, ())
            # An equal gap may belong to a later file of the same name.
            if any(one is gap for one in gaps):
                self._save(gap.path, tuple(one._replace(state=state) if one is gap else one for one in gaps))

    def forget(self, path: Path) -> None:
        """Forget the gaps of a file. Blocks."""
        with self._saving:
            self._publish(path, None)

    def forget_removed(self) -> None:
        """Forget the files that have been removed from ``corrupt/``. Blocks."""
        for path in self.files:
            if path.parent.name == CORRUPT_DIR and not may_exist(path):
                self.forget(path)
                with contextlib.suppress(OSError):
                    state_path(path).unlink()

    def _save(self, path: Path, gaps: tuple[Gap, ...]) -> None:
        if path.parent.name == CORRUPT_DIR:
            # After a failure, the gaps are open again at the next startup.
            with contextlib.suppress(OSError):
                states = {gap.shard_id: gap.state for gap in gaps}
                durable_files.write_atomic(state_path(path), msgspec.json.encode(states))
        if path in self.files:
            self._publish(path, gaps)

    def _publish(self, path: Path, gaps: tuple[Gap, ...] | None) -> None:
        with self._lock:
            files = dict(self.files)
            if gaps is None:
                files.pop(path, None)
            else:
                files[path] = gaps
            unrepaired: dict[int | None, list[Gap]] = {}
            for gap in (gap for found in files.values() for gap in found if gap.state is not GapState.REPAIRED):
                unrepaired.setdefault(gap.shard_id, []).append(gap)
            self.files, self.unrepaired = files, unrepaired
