"""Records which shards are affected after an operator accepts a lost disk with ``-accept-lost-data``.

The record is a file in the metadata directory, which earlier releases ignore.
"""

from __future__ import annotations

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
        if content != self._content:
            durable_files.write_atomic(self._path, msgspec.json.encode(content))
            self._content = content
