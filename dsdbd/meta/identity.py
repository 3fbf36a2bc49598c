"""The identity of this node: one small file, ``node.json`` in the metadata directory, replaced atomically.

The file is written before other nodes learn of this one, so after a crash at any point the node knows how far it came:
``founding`` and ``joining`` are continued, ``member`` is final. A directory with Raft data and no identity is refused,
because a node that lost its identity may also have lost its votes.
"""

from __future__ import annotations

import enum
import threading
from typing import TYPE_CHECKING

import msgspec

from dsdbd.decoding import decode_json
from dsdbd.errors import IdentityError, StorageCorrupt, StorageFailed
from dsdbd.system.durable_files import write_atomic

if TYPE_CHECKING:
    from pathlib import Path

FILE_NAME = "node.json"
FORMAT = 2
"""Format of a node whose segments may have the third format: the first release, which would quarantine them all as
damaged, refuses to start with it. 1 is the same without such segments."""
MOVE_ASIDE = "move its meta, data, wal and hh directories to another place (never delete what may be the only copy)"
"""Advice for the directories of a machine that is to become a new node."""
_WRITING = threading.Lock()
"""Writers share one temporary file, and a write continues after its task is cancelled."""


class Phase(enum.Enum):
    """Progress of the node on its way to a member of a cluster."""

    FOUNDING = "founding"
    JOINING = "joining"
    MEMBER = "member"


class Identity(msgspec.Struct, frozen=True, forbid_unknown_fields=True, omit_defaults=True):
    """The content of ``node.json``.

    ``uuid``: random, never shared by two nodes. ``tcp_addr``: the address by which the cluster knows the node.
    ``voters``: Raft addresses of the voters when the node founded or joined its cluster; only the first start uses
    them. While the only voter of a cluster changes its address: the addresses that its vote may have.
    ``meta_id`` and ``data_id``: the ids in SHOW SERVERS; None before the registration, or without the role.
    ``follows``: a meta node that has no vote now, and so no Raft log. ``recovered_ns``: the recovery since which its
    Raft log counts (``MetaState.recovered_ns``). Versions that do not know these two refuse a file that has them.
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
        """The name of the cluster in Raft: nodes from before and after a recovery refuse each other."""
        return f"{self.cluster_id}, recovered at {self.recovered_ns}" if self.recovered_ns else self.cluster_id


def load_identity(meta_dir: Path) -> Identity | None:
    """The stored identity, or None in a directory that was never used.

    Raises StorageFailed after an I/O error, StorageCorrupt for a corrupt file, and IdentityError for Raft data without
    an identity.
    """
    path = meta_dir / FILE_NAME
    try:
        identity = decode_json(path.read_bytes(), Identity)
    except FileNotFoundError:
        if (meta_dir / "raft").exists():
            raise IdentityError(
                f"{meta_dir} holds Raft data but no {FILE_NAME}: this node does not know who it is. Put the file back "
                f"from a copy of the directory. If there is none, {replace_member()}."
            ) from None
        return None
    except OSError as error:
        raise StorageFailed(
            f"cannot read the node's identity {path}: {error.strerror}; check the disk, and that this user may read "
            "the file"
        ) from error
    except (msgspec.MsgspecError, UnicodeDecodeError) as error:
        raise StorageCorrupt(
            f"cannot read the node's identity {path}: {error}. Restore the file from a copy; if there is none, "
            f"{replace_member()}."
        ) from error
    if not 1 <= identity.format <= FORMAT:
        raise StorageCorrupt(f"{path} has format {identity.format}; this version reads formats up to {FORMAT}")
    return identity


def save_identity(meta_dir: Path, identity: Identity) -> None:
    """Store the identity; durable on return."""
    data = msgspec.json.format(msgspec.json.encode(identity), indent=2)
    with _WRITING:
        write_atomic(meta_dir / FILE_NAME, data + b"\n", mode=0o640)


def is_being_renamed(identity: Identity) -> bool:
    """Whether the only voter of a cluster was stopped while it changed its address to another one of ``voters``."""
    return identity.phase is not Phase.JOINING and len(identity.voters) > 1 and identity.tcp_addr in identity.voters


def replace_member(meta_id: int | None = None, data_id: int | None = None) -> str:
    """Advice to replace a member that cannot start again. The statements refuse where no other node has its points."""
    meta = "DROP META SERVER" + (f" {meta_id}" if meta_id is not None else "")
    data = "DROP DATA SERVER" + (f" {data_id}" if data_id is not None else "")
    return (
        f"and if this node is one of several: run {data} and {meta} on another one, {MOVE_ASIDE}, and start it with "
        "-join. If it has the only replica of a shard, the first statement needs FORCE: afterwards, load the moved "
        "directories with dsdb import"
    )
