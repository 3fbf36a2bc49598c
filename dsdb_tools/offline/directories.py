"""Finds the data directory, WAL and metadata that correspond to a path given on the command line."""

from __future__ import annotations

import os
import re
from pathlib import Path
from typing import TYPE_CHECKING

import msgspec

from dsdb_cli.errors import ShellError, UsageError
from dsdb_cli.importing.node_directories import (
    SET_ASIDE,
    SHARD_DEPTH,
    absolute_path,
    data_directories_below,
    is_directory,
    is_wal_directory,
    shard_depth,
    subdirectories,
)
from dsdb_tools.offline.losses import is_empty_directory
from dsdbd.cluster.disks.identity import MARK_FILE, Kind, Mark
from dsdbd.cluster.disks.losses import LOSSES_FILE, Losses
from dsdbd.config.processes import process_directory
from dsdbd.decoding import decode_json
from dsdbd.errors import DSDBError, StartError
from dsdbd.meta.identity import load_identity
from dsdbd.meta.refusals import named_shards
from dsdbd.meta.state import lookups
from dsdbd.meta.stored_metadata import read_metadata
from dsdbd.storage.wal.checkpoint import LOG_ID_FILE
from dsdbd.storage.wal.format import HEADER_BYTES
from dsdbd.storage.wal.log import log_files
from dsdbd.system.disk.directories import PROCESSES_DIR, is_locked
from dsdbd.text.import_command import import_command

if TYPE_CHECKING:
    from collections.abc import Iterator

    from dsdb_tools.offline.findings import Findings
    from dsdbd.meta.state import MetaState

NONE = "none"
"""The value of ``-wal-dir`` or ``-meta-dir`` that turns off the search for that directory."""
_SET_ASIDE_NAME = re.compile(r"\d{8}T\d{6}Z.*")


class NodeFiles(msgspec.Struct, frozen=True):
    """The files of one node that an import reads.

    Attributes:
        data: The data directory. It need not exist if only a shard or only the WAL is left.
        selected: The part of the data directory to read.
        depth: The number of directory levels between ``selected`` and the shards.
        wal: The WAL directory, if there is one.
        metadata: The node's copy of the metadata, if there is one.
        cluster_id: The ID of the cluster that wrote the files, or an empty string if it is unknown.
        uuid: The UUID of the node, or an empty string if it is unknown.
    """

    data: Path
    selected: Path
    depth: int
    wal: Path | None
    metadata: MetaState | None
    cluster_id: str
    uuid: str = ""


def find_nodes(locations: tuple[str, ...], wal_flag: str, meta_flag: str, findings: Findings) -> list[NodeFiles]:
    """Locate the shards, WAL and metadata that belong to each data directory given on the command line.

    Raises ShellError or UsageError if a directory cannot be used.
    """
    places: dict[Path, tuple[int, str]] = {}
    for location in locations:
        path = absolute_path(location)
        if (depth := shard_depth(path)) is not None:
            places[path] = depth, wal_flag
        elif below := data_directories_below(path):
            places |= dict.fromkeys(below, (SHARD_DEPTH, wal_flag))
        elif wal := next((one for one in (path, path / "wal") if is_wal_directory(one)), None):
            places[_data_of(wal, findings)] = SHARD_DEPTH, str(wal)
        else:
            raise ShellError(f"{location} is not a DSDB data directory; import it with a separate command")
    roots = {_data_directory(path, depth) for path, (depth, _) in places.items()}
    if len(roots) > 1 and wal_flag not in ("", NONE):
        raise UsageError("-wal-dir applies to one data directory; put each WAL next to its data directory instead")
    nodes = [_node_files(path, depth, wal, meta_flag, findings) for path, (depth, wal) in places.items()]
    return nodes + [one for node in nodes for one in _further_processes(node, findings) if one.selected not in places]


def _further_processes(first: NodeFiles, findings: Findings) -> Iterator[NodeFiles]:
    """Yield the files of the service's other processes, which are inside the directories of the first process."""
    roots = [root / PROCESSES_DIR for root in (first.data, first.wal) if root is not None and first.depth]
    names = {one.name for root in roots if is_directory(root) for one in root.iterdir()}
    for root in roots:
        for path in (root, *(root / name for name in sorted(names))):
            findings.dangling(path)
    for number in sorted(int(name) for name in names if name.isdecimal()):
        data = process_directory(first.data, Kind.DATA, number)
        wal = first.wal and process_directory(first.wal, Kind.WAL, number)
        has_wal = wal is not None and _is_wal(wal)
        if not has_wal and shard_depth(data) is None:
            continue
        if wal is not None and is_directory(first.data) and not (has_wal and is_directory(data)):
            findings.problem(f"{data if has_wal else wal} was not found, so points of process {number} may be missing")
        selected = data / first.selected.relative_to(first.data)
        found = _node_files(selected, first.depth, str(wal) if has_wal else NONE, NONE, findings)
        yield msgspec.structs.replace(found, metadata=first.metadata if found.cluster_id == first.cluster_id else None)


def _data_directory(path: Path, depth: int) -> Path:
    for _ in range(SHARD_DEPTH - depth):
        path = path.parent
    return path


def _data_of(wal: Path, findings: Findings) -> Path:
    """Return the data directory that belongs to a WAL directory, or a nonexistent path if it cannot be found."""
    found = _sibling(wal, _read_mark(wal), Kind.WAL, Kind.DATA)
    if found is None:
        findings.problem(
            (
                f"the data directory that belongs to {wal} was not found, so only the points in the WAL are read. If "
                "you have the data directory, run: "
            )
            + import_command("DATA_DIRECTORY", wal)
        )
    return found or wal / "data"


def _node_files(path: Path, depth: int, wal_flag: str, meta_flag: str, findings: Findings) -> NodeFiles:
    data = _data_directory(path, depth)
    # Shards that were set aside need no lock check and no WAL: the daemon flushes the WAL before it sets shards aside,
    # and never uses those shards again.
    owner = next((one.parent for one in data.parents if one.name == SET_ASIDE), None)
    is_set_aside = owner is not None or bool(_SET_ASIDE_NAME.fullmatch(data.parent.name) and not _read_mark(data))
    mark = _read_mark(owner or data)
    if not is_set_aside:
        _reject_if_in_use(data, mark)
    wal = None
    if wal_flag not in ("", NONE):
        wal = _given_wal(Path(wal_flag).expanduser().resolve(), data, mark)
    elif not wal_flag:
        wal = _sibling(data, None if is_set_aside else mark, Kind.DATA, Kind.WAL)
        if wal is None and not is_set_aside:
            findings.problem(
                f"the WAL of {path} was not found, so the most recent points may be missing. Specify its directory "
                "with -wal-dir, or pass -wal-dir none if it is lost"
            )
    wal_mark = None if wal is None else _read_mark(wal)
    if mark is not None and wal_mark is not None and wal_mark.number < mark.number - 1:
        findings.problem(
            f"{wal} is older than {data}, so the most recent points may be missing; specify the current WAL "
            "directory with -wal-dir"
        )
    if wal_mark is not None and is_empty_directory(data):
        findings.problem(f"{data} is empty, so only the points in the WAL are read. Check that its disk is mounted")
    mark = mark or wal_mark
    metadata = _metadata(data if is_directory(data) else wal or data, mark, meta_flag, findings)
    if path == data:
        _note_other_points(data, findings)
    cluster_id = mark.cluster_id if mark else metadata.cluster_id if metadata else ""
    return NodeFiles(data, path, depth, wal, metadata, cluster_id, mark.uuid if mark else "")


def _reject_if_in_use(data: Path, mark: Mark | None) -> None:
    # Versions up to 0.2.0 lock only their Raft log, so also check the lock in the meta directory.
    meta = data.parent / "meta"
    if is_locked(data) or (data.name == "data" and _is_metadata_of(meta, mark) and _is_metadata_locked(meta)):
        raise ShellError(
            f"{data} is in use by a running daemon; nothing was imported. Stop the daemon (sudo service dsdb stop) "
            "and run the command again, or copy the points of the running cluster with dsdb backup and dsdb restore"
        )


def _given_wal(wal: Path, data: Path, mark: Mark | None) -> Path:
    found = _read_mark(wal)
    if not _is_wal(wal):
        raise ShellError(f"-wal-dir: {wal} is not a readable DSDB WAL directory; nothing was imported")
    if mark is not None and found is not None and found.uuid != mark.uuid:
        raise ShellError(f"-wal-dir: {wal} belongs to node {found.uuid}, but {data} belongs to node {mark.uuid}")
    if is_locked(wal):
        raise ShellError(f"-wal-dir: {wal} is in use by a running daemon; nothing was imported")
    return wal


def _is_wal(path: Path) -> bool:
    return os.access(path / LOG_ID_FILE, os.R_OK) or is_wal_directory(path)


def _sibling(path: Path, mark: Mark | None, kind: Kind, wanted: Kind) -> Path | None:
    """Return another directory of the same node next to ``path``, such as ``wal.old`` for ``data.old``."""

    def matches(other: Path) -> bool:
        found = _read_mark(other)
        if mark is not None and found is not None:
            return (found.uuid, found.directory) == (mark.uuid, wanted) and not is_locked(other)
        is_kind = _is_wal(other) if wanted is Kind.WAL else shard_depth(other) == SHARD_DEPTH
        may_belong = mark is not None or found is None or is_empty_directory(path)
        return other == by_name and is_kind and may_belong and not is_locked(other)

    by_name = path.parent / path.name.replace(kind, wanted) if kind in path.name else None
    if path.parent.parent.name == PROCESSES_DIR and (
        first := _sibling(path.parents[2], _read_mark(path.parents[2]), kind, wanted)
    ):
        by_name = first / PROCESSES_DIR / path.parent.name / wanted
    if by_name is not None and matches(by_name):
        return by_name
    others = [other for other in subdirectories(path.parent) if matches(other)]
    return others[0] if len(others) == 1 else None


def _metadata(data: Path, mark: Mark | None, flag: str, findings: Findings) -> MetaState | None:
    if flag == NONE:
        return None
    name = data.name.replace("data", "meta") if "data" in data.name else "meta"
    directory = Path(flag).expanduser() if flag else data.parent / name
    if not flag and (findings.dangling(directory) or not is_directory(directory) or _is_metadata_locked(directory)):
        return None
    try:
        state = read_metadata(directory).state
    except (DSDBError, OSError) as error:
        if flag:
            raise ShellError(f"-meta-dir: {directory} cannot be read: {error}") from error
        findings.problem(f"cannot read the metadata in {directory}: {error}. Pass -meta-dir none to ignore it")
        return None
    if state.cluster_id and (mark is None or mark.cluster_id == state.cluster_id):
        _warn_about_losses(directory, state, findings)
        return state
    if flag:
        raise ShellError(f"-meta-dir: {directory} does not hold the metadata of the cluster that wrote {data}")
    return None


def _warn_about_losses(directory: Path, state: MetaState, findings: Findings) -> None:
    """Name the shards that have lost points with a disk, unless an administrator has acknowledged the loss."""
    try:
        losses = Losses(directory)
    except StartError:
        findings.note(f"warning: {directory / LOSSES_FILE} cannot be read, so shards that lost points are not named.")
        return
    affected = [place for place in lookups.all_shards(state) if losses.affect(place.shard.id)]
    for name in sorted({place.database.name for place in affected}):
        ids = [place.shard.id for place in affected if place.database.name == name]
        findings.note(
            f"warning: {named_shards(ids)} of {name} lost points with a disk or a node, and the import cannot recover "
            "them. Restore a backup if you have one."
        )


def _is_metadata_of(directory: Path, mark: Mark | None) -> bool:
    try:
        identity = load_identity(directory)
    except (DSDBError, OSError):
        return False
    return identity is not None and (mark is None or identity.uuid == mark.uuid)


def _is_metadata_locked(directory: Path) -> bool:
    return is_locked(directory / "raft" / "raft.lock")


def _note_other_points(data: Path, findings: Findings) -> None:
    """Tell the user that the import includes neither the shards that the node has set aside nor its hints."""
    if subdirectories(data / SET_ASIDE):
        findings.note(
            f"Shards that were set aside are not included. To import them, run: {import_command(data / SET_ASIDE)}"
        )
    queues = subdirectories(data.parent / "hh") if data.name == "data" else []
    if any(file.stat().st_size > HEADER_BYTES for queue in queues for _, file in log_files(queue)):
        findings.note(f"The hints in {data.parent / 'hh'} are writes for other nodes and are not imported.")


def _read_mark(directory: Path) -> Mark | None:
    try:
        return decode_json((directory / MARK_FILE).read_bytes(), Mark)
    except (OSError, msgspec.MsgspecError, UnicodeDecodeError):
        return None
