"""Records which shards are affected after an operator accepts a lost disk with ``-accept-lost-data``.

The record is a file in the metadata directory, which earlier releases ignore.
"""

from __future__ import annotations

import asyncio
import threading
from typing import TYPE_CHECKING

import msgspec

from dsdbd.decoding import decode_json
from dsdbd.errors import StartError
from dsdbd.system.disk import durable_files

if TYPE_CHECKING:
    from collections.abc import Collection, Mapping
    from pathlib import Path

LOSSES_FILE = "losses.json"


class _Content(msgspec.Struct, frozen=True):
    """The JSON content of the file that lists the shards affected by a lost disk; see ``Losses``."""

    incomplete: frozenset[int] = frozenset()
    set_aside: tuple[str, ...] = ()
    older: dict[int, tuple[int, ...]] = {}
    reported: dict[int, frozenset[int]] = {}
    format: int = 1


class Losses:
    """The shards on this node that are still affected by a lost or outdated disk, stored in a file.

    The class is thread-safe. Methods that change the record block and can raise OSError.
    """

    def __init__(self, meta_dir: Path) -> None:
        """Load the recorded data losses from disk, if there are any. Raises StartError."""
        self._path = meta_dir / LOSSES_FILE
        self._lock = threading.Lock()
        try:
            self._content = decode_json(self._path.read_bytes(), _Content)
        except FileNotFoundError:
            self._content = _Content()
        except (OSError, msgspec.MsgspecError, UnicodeDecodeError) as error:
            raise StartError(
                f"cannot read {self._path}: {error}. The file lists the shards affected by an accepted disk loss; "
                f"to start without that list, run: sudo mv {self._path} {self._path}.corrupt"
            ) from error
        self.reported = self._content.reported
        """The lost shards that each peer reported last. Any replica of them is a copy of what was left."""
        self.is_due = asyncio.Event()
        """Set when ``inherit_losses`` has to run, which also stores ``reported``."""

    def note_report(self, data_id: int | None, shard_ids: frozenset[int]) -> None:
        """Replace a peer's report, in memory. Call this on the event loop; it does not block."""
        if data_id is not None and shard_ids != self.reported.get(data_id, frozenset()):
            self.reported = {one: lost for one, lost in {**self.reported, data_id: shard_ids}.items() if lost}
            self.is_due.set()

    def affect(self, shard_id: int) -> bool:
        """Return True if this node or a peer has an unacknowledged loss in a shard."""
        # An inherited loss is added to ``incomplete`` before its report is removed, so read them in the other order.
        return any(shard_id in lost for lost in self.reported.values()) or shard_id in self.incomplete

    @property
    def is_unsaved(self) -> bool:
        """Whether ``reported`` differs from the file. Every method that changes the record stores it too."""
        return self.reported != self._content.reported

    @property
    def incomplete(self) -> frozenset[int]:
        """The IDs of shards that may have lost points because no intact replica was left."""
        return self._content.incomplete

    @property
    def set_aside(self) -> tuple[str, ...]:
        """The directories of shards that were set aside because the metadata never listed them."""
        return self._content.set_aside

    @property
    def older(self) -> Mapping[int, tuple[int, ...]]:
        """The shards from outdated data directories that must still be transferred to a current owner.

        Each shard is mapped to its other owners at the time of the data loss.
        """
        return self._content.older

    def add(
        self,
        *,
        incomplete: Collection[int] = (),
        set_aside: Collection[str] = (),
        older: Mapping[int, tuple[int, ...]] | None = None,
    ) -> None:
        """Durably record additional shards that are affected by a lost or outdated disk."""
        with self._lock:
            known = self._content
            self._save(
                _Content(
                    known.incomplete.union(incomplete),
                    (*known.set_aside, *set_aside),
                    {**(older or {}), **known.older},
                )
            )

    def release(self, shard_ids: Collection[int]) -> None:
        """Record that the given shards from outdated data directories no longer need to be transferred."""
        with self._lock:
            older = {one: owners for one, owners in self._content.older.items() if one not in shard_ids}
            self._save(msgspec.structs.replace(self._content, older=older))

    def acknowledge(self) -> None:
        """Clear the data loss warnings, because an administrator has acknowledged them.

        Outdated shards whose rows must still be transferred to a current owner remain recorded.
        """
        with self._lock:
            self._save(_Content(older=self._content.older))

    def _save(self, content: _Content) -> None:
        content = msgspec.structs.replace(content, reported=self.reported)
        if content != self._content:
            durable_files.write_atomic(self._path, msgspec.json.encode(content))
            self._content = content
