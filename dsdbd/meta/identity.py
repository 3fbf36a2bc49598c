"""The node's identity, stored in ``node.json`` in the metadata directory and replaced atomically.

The file is written before other nodes learn of this node, so a crash at any point can be recovered: ``founding`` and
``joining`` are resumed, and ``member`` is final. A directory with Raft data but no identity is rejected, because a node
that lost its identity may also have lost its votes.
"""

from __future__ import annotations

import enum
import threading
from typing import TYPE_CHECKING

import msgspec

from dsdbd.decoding import decode_json
from dsdbd.errors import IdentityError, StorageCorrupt, StorageFailed
from dsdbd.system.disk import second_copy
from dsdbd.system.disk.durable_files import write_atomic

if TYPE_CHECKING:
    from pathlib import Path

FILE_NAME = "node.json"
FORMAT = 5
"""The newest format of the identity file. All formats have the same fields; see ``format_for``."""
NEW_SEGMENTS_FORMAT = 2
"""The identity file format from which a node may write format 3 segments."""
MOVE_ASIDE = (
    "move its meta, data, wal and hh directories elsewhere (do not delete them: they may hold the only copy of "
    "some data)"
)
"""The advice on what to do with the directories of a host that will rejoin as a new node."""
_WRITING = threading.Lock()
"""A lock that serializes writes to the identity file.

All writes use the same temporary file, and a write continues even if its task is cancelled.
"""


class Phase(enum.Enum):
    """The node's progress towards cluster membership."""

    FOUNDING = "founding"
    JOINING = "joining"
    MEMBER = "member"


class Identity(msgspec.Struct, frozen=True, forbid_unknown_fields=True, omit_defaults=True):
    """The contents of ``node.json``.

    ``uuid`` is random and unique to the node. ``tcp_addr`` is the address by which the cluster knows the node.
    ``voters`` holds the voters' Raft addresses when the node bootstrapped or joined, for use at the first startup;
    while a sole voter changes its address, it holds every address that the voter may have. ``meta_id`` and ``data_id``
    are the IDs in SHOW SERVERS, or None if the role is not registered.

    ``follows`` marks a meta node that is not a voter and so has no Raft log. ``recovered_ns`` identifies the recovery
    to which its Raft log belongs (``MetaState.recovered_ns``). Older versions reject a file with these two fields.
    """

    uuid: str
    cluster_id: str
    tcp_addr: str
    phase: Phase
    voters: tuple[str, ...] = ()
    meta_id: int | None = None
    data_id: int | None = None
    format: int = 1
    follows: bool = False
    recovered_ns: int = 0

    @property
    def raft_cluster(self) -> str:
        """The cluster name used in Raft handshakes.

        ``dsdbd recover`` changes the name, so that nodes with a Raft log from before the recovery are rejected.
        """
        return f"{self.cluster_id}, recovered at {self.recovered_ns}" if self.recovered_ns else self.cluster_id


def format_for(feature_level: int) -> int:
    """Return the identity file format that prevents releases from starting if they would misread the directories.

    From feature level 1, version 0.1.0 would quarantine segments as corrupt. From feature levels 3, 4 and 11, versions
    0.2.0, 0.3.0 and 0.4.0 respectively would skip commands in the Raft log.
    """
    if feature_level >= 11:
        return FORMAT
    return min(feature_level, 4) if feature_level >= 3 else NEW_SEGMENTS_FORMAT if feature_level >= 1 else 1


def load_identity(meta_dir: Path) -> Identity | None:
    """Return the stored identity, or None if the directory has never been used.

    Raises StorageFailed after an I/O error, StorageCorrupt for a corrupt file, and IdentityError for Raft data without
    an identity.
    """
    path = meta_dir / FILE_NAME
    try:
        identity = decode_json(path.read_bytes(), Identity)
    except FileNotFoundError:
        if (meta_dir / "raft").exists():
            raise IdentityError(
                f"{meta_dir} holds Raft data but no {FILE_NAME}, so this node's identity is unknown. Restore the "
                f"file from a copy of the directory. If there is none, {replace_member()}."
            ) from None
        return None
    except OSError as error:
        raise StorageFailed(
            f"cannot read the node's identity {path}: {error.strerror}; check the disk and the file's permissions"
        ) from error
    except (msgspec.MsgspecError, UnicodeDecodeError) as error:
        raise StorageCorrupt(
            f"cannot read the node's identity {path}: {error}. Restore the file from a copy; if there is none, "
            f"{replace_member()}."
        ) from error
    if not 1 <= identity.format <= FORMAT:
        raise StorageCorrupt(f"{path} uses format {identity.format}; this version reads formats up to {FORMAT}")
    return identity


def parse_identity(data: bytes) -> Identity | None:
    """Return the identity in the contents of a file, or None if they are damaged."""
    try:
        return decode_json(data, Identity)
    except (msgspec.MsgspecError, UnicodeDecodeError):
        return None


def save_identity(meta_dir: Path, identity: Identity) -> None:
    """Write the identity and its second copy atomically and durably."""
    path, data = meta_dir / FILE_NAME, msgspec.json.format(msgspec.json.encode(identity), indent=2) + b"\n"
    with _WRITING:
        if is_first := not path.exists():
            second_copy.store(path, data)  # The file never exists without a copy, and the copy is never newer.
        write_atomic(path, data, mode=0o640)
        if not is_first:
            second_copy.store(path, data)


def is_being_renamed(identity: Identity) -> bool:
    """Return True if a cluster's sole voter was stopped in the middle of an address change."""
    return identity.phase is not Phase.JOINING and len(identity.voters) > 1 and identity.tcp_addr in identity.voters


def replace_member(meta_id: int | None = None, data_id: int | None = None) -> str:
    """Return advice on replacing a member that cannot start, for use in error messages."""
    meta = "DROP META SERVER" + (f" {meta_id}" if meta_id is not None else "")
    data = "DROP DATA SERVER" + (f" {data_id}" if data_id is not None else "")
    return (
        f"and the cluster has other nodes: run {data} and {meta} on another node, then on this node {MOVE_ASIDE}, "
        "and start it with -join. If it has the only replica of a shard, the first statement needs FORCE: "
        "afterwards, load the moved directories with dsdb import"
    )
