"""The record that `dsdbd detach` leaves, which keeps a copy away from the cluster that it came from."""

from __future__ import annotations

from typing import TYPE_CHECKING

import msgspec

from dsdbd.decoding import decode_json
from dsdbd.errors import StorageCorrupt
from dsdbd.system.disk.durable_files import write_atomic

if TYPE_CHECKING:
    from pathlib import Path

_FILE_NAME = "detached.json"


class Origin(msgspec.Struct, frozen=True):
    """The ID and the addresses of the original cluster, the copy's new IDs, and the shards that the copy lacks."""

    cluster_id: str
    addresses: frozenset[str]
    new_cluster_id: str
    new_uuid: str
    missing: dict[int, str]


def load_origin(meta_dir: Path) -> Origin | None:
    """Return the record, or None if the node was never detached. Raises StorageCorrupt."""
    try:
        return decode_json((meta_dir / _FILE_NAME).read_bytes(), Origin)
    except FileNotFoundError:
        return None
    except (OSError, msgspec.MsgspecError, UnicodeDecodeError) as error:
        raise StorageCorrupt(f"cannot read {meta_dir / _FILE_NAME}: {error}; restore the file from a copy") from error


def save_origin(meta_dir: Path, origin: Origin) -> None:
    """Write the record atomically and durably."""
    write_atomic(meta_dir / _FILE_NAME, msgspec.json.encode(origin))
