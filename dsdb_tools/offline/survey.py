"""Reads every shard once before anything is written, to find its name, field types, timestamps and corrupt files."""

from __future__ import annotations

import contextlib
from dataclasses import dataclass, field, replace
from typing import TYPE_CHECKING
from urllib.parse import unquote

import msgspec

from dsdb_cli.importing.node_directories import is_directory
from dsdb_tools.offline.losses import is_empty_directory, listed_shards
from dsdb_tools.offline.shard_reader import CorruptSegments, ShardReader
from dsdb_tools.offline.wal_index import WalIndex
from dsdbd.cluster.shard_map import key_of
from dsdbd.decoding import decode_json
from dsdbd.errors import CorruptData, DSDBError
from dsdbd.meta.recovery import is_given_up
from dsdbd.meta.state import INTERNAL_DATABASE, lookups
from dsdbd.model.timestamps import MAX_TIME_NS, MIN_TIME_NS
from dsdbd.storage import ShardKey
from dsdbd.storage.path_names import escape_name
from dsdbd.storage.shard.directory import SHARD_INFO_FILE, TOMBSTONES_FILE, ShardInfo
from dsdbd.storage.shard.host_links import is_host_link
from dsdbd.storage.shard.roster import ROSTER_DIR
from dsdbd.system.disk.durable_files import TEMPORARY_SUFFIX

if TYPE_CHECKING:
    from collections.abc import Iterator, Sequence
    from pathlib import Path

    from dsdb_cli.commands.import_options import ImportOptions
    from dsdb_tools.offline.directories import NodeFiles
    from dsdb_tools.offline.findings import Findings
    from dsdbd.meta.state import MetaState
    from dsdbd.model.field_type import FieldType


@dataclass(eq=False)
class SourceShard:
    """A shard to import.

    Attributes:
        database: The name in the metadata, which differs from the name on disk after UNDROP … AS.
        metadata: The metadata of the shard's cluster, if it lists the shard.
        last_visible_ns: The time after which the rows belong to the successor of the shard's group.
        is_lost: Whether the daemon created the shard's directory, which is not there.
        fields: The type of each field key that has values, by measurement.

    """

    node: NodeFiles
    reader: ShardReader
    database: str
    policy: str
    metadata: MetaState | None = None
    last_visible_ns: int = MAX_TIME_NS
    is_lost: bool = False
    rows: int = 0
    min_ns: int = MAX_TIME_NS
    max_ns: int = MIN_TIME_NS
    fields: dict[str, dict[str, FieldType]] = field(default_factory=dict)

    @property
    def label(self) -> str:
        """The description of the shard that is used in messages."""
        return f"shard {self.reader.key.shard_id} of {self.database}.{self.policy} ({self.reader.directory})"


def find_shards(nodes: Sequence[NodeFiles], options: ImportOptions, findings: Findings) -> list[SourceShard]:
    """Return the shards in the directories being imported, except those that the metadata shows as dropped."""
    wals = {wal: WalIndex(wal, findings) for wal in dict.fromkeys(node.wal for node in nodes)}
    shards = [
        SourceShard(
            node, ShardReader(key, directory, wals[node.wal], findings), key.database, key.policy, is_lost=is_lost
        )
        for node in nodes
        for key, directory, is_lost in _shards_of(node, wals[node.wal], findings)
    ]
    by_key: dict[ShardKey, list[SourceShard]] = {}
    for shard in shards:
        by_key.setdefault(shard.reader.key, []).append(shard)
    for shard in shards:
        same_cluster = (one for one in by_key[shard.reader.key] if one.node.cluster_id == shard.node.cluster_id)
        shard.reader.replicas = [one.reader for one in same_cluster if one is not shard]
    live: list[SourceShard] = []
    for cluster_id in dict.fromkeys(node.cluster_id for node in nodes):
        own = [shard for shard in shards if shard.node.cluster_id == cluster_id]
        states = [node.metadata for node in nodes if node.cluster_id == cluster_id and node.metadata is not None]
        live += _apply_metadata(own, max(states, key=lambda state: state.index), options, findings) if states else own
    return live


def _shards_of(node: NodeFiles, wal: WalIndex, findings: Findings) -> list[tuple[ShardKey, Path, bool]]:
    """Return the key and the directory of each shard of a node, and whether that directory is lost."""
    found = [
        (key, directory, False)
        for directory in _directories(node.selected, node.depth, findings)
        if (key := _read_key(directory, findings)) is not None
    ]
    on_disk = {key for key, *_ in found}
    expected = {*listed_shards(node.data), *_behind_mount_points(node)}
    for key in expected.union(wal.keys()):
        directory = node.data / escape_name(key.database) / escape_name(key.policy) / str(key.shard_id)
        if key not in on_disk and directory.is_relative_to(node.selected):
            found.append((key, directory, key in expected))
    return sorted(found, key=lambda one: one[0].shard_id)


def _behind_mount_points(node: NodeFiles) -> Iterator[ShardKey]:
    """Yield the shards whose database has an empty directory, if the release did not list its shards."""
    if node.metadata is not None and not is_directory(node.data / ROSTER_DIR):
        keys = [key_of(place) for place in lookups.all_shards(node.metadata)]
        empty = {name for name in {key.database for key in keys} if is_empty_directory(node.data / escape_name(name))}
        yield from (key for key in keys if key.database in empty)


def _directories(path: Path, depth: int, findings: Findings) -> Iterator[Path]:
    """Yield the directories ``depth`` levels down, except hidden ones and those that the daemon was removing."""
    if not depth:
        yield path
        return
    try:
        children = sorted(path.iterdir())
    except FileNotFoundError:
        return
    except OSError as error:
        # This directory exists at the top of a mounted file system, and only root can read it.
        if path.name != "lost+found":
            findings.unreadable(path, error)
        return
    for child in children:
        if is_host_link(child) or findings.dangling(child):
            continue
        if is_directory(child) and not child.name.startswith(".") and not child.name.endswith(TEMPORARY_SUFFIX):
            yield from _directories(child, depth - 1, findings)


def _read_key(directory: Path, findings: Findings) -> ShardKey | None:
    try:
        info = decode_json((directory / SHARD_INFO_FILE).read_bytes(), ShardInfo)
        return ShardKey(info.database, info.policy, info.shard_id)
    except PermissionError as error:
        findings.unreadable(directory, error)
        return None
    except (OSError, msgspec.MsgspecError, UnicodeDecodeError):
        if next(directory.glob("*/*.parquet"), None) is None:
            return None
    escaped = [directory.parent.parent.name, directory.parent.name]
    database, policy = map(unquote, escaped)
    if not directory.name.isdecimal() or [escape_name(database), escape_name(policy)] != escaped:
        findings.problem(f"{directory} was not read: its {SHARD_INFO_FILE} is missing or corrupt")
        return None
    findings.note(f"{directory / SHARD_INFO_FILE} is missing or corrupt; the names are taken from its path.")
    return ShardKey(database, policy, int(directory.name))


def _apply_metadata(
    shards: list[SourceShard], state: MetaState, options: ImportOptions, findings: Findings
) -> Iterator[SourceShard]:
    """Yield the shards that were not dropped, with the database and retention policy names from the metadata."""
    live = {place.shard.id: place for place in lookups.all_shards(state)}
    for shard in shards:
        key = shard.reader.key
        place = live.get(key.shard_id)
        if place is not None and key_of(place) == key:
            shard.database, shard.policy, shard.metadata = place.database.name, place.policy.name, state
            shard.last_visible_ns = place.group.last_visible_ns or MAX_TIME_NS
            yield shard
        elif place is not None or key.shard_id > state.max_shard_id or is_given_up(state, key.shard_id):
            # The shard is still live, or it is missing only because this copy of the metadata predates it.
            yield shard
        elif key.database != INTERNAL_DATABASE and _is_selected(shard, options):
            findings.note(
                f"Skipping {shard.label}: it was dropped or has expired. To import it anyway, use -meta-dir none."
            )


def _is_selected(shard: SourceShard, options: ImportOptions) -> bool:
    return options.source.database in ("", shard.database) and options.source.retention_policy in ("", shard.policy)


def survey(shards: Sequence[SourceShard], options: ImportOptions, findings: Findings) -> list[SourceShard]:
    """Scan the shards that the command-line flags select, and return those that have rows to import."""
    source, found = options.source, []
    for shard in shards:
        if not _is_selected(shard, options):
            continue
        if shard.database == INTERNAL_DATABASE and not source.database:
            findings.note(f"Skipping the monitoring database. To import it, use -database {INTERNAL_DATABASE}.")
            continue
        if shard.is_lost:
            findings.problem(f"{shard.label} was not read: its directory is missing. Check that its disk is mounted")
        try:
            if _has_intact_tombstones(shard, options, findings):
                _count_rows(shard, source.since_ns, min(source.to_ns, shard.last_visible_ns))
                found += [shard] if shard.rows else []
        except (DSDBError, OSError) as error:
            findings.problem(f"{shard.label} was not read: {error}")
    return found


def part_of(shard: SourceShard, min_ns: int, max_ns: int) -> SourceShard:
    """Return the part of a surveyed shard that is within an inclusive time range."""
    part = replace(shard)
    _count_rows(part, max(min_ns, shard.min_ns), min(max_ns, shard.max_ns))
    return part


def shards_of_other_nodes(
    nodes: Sequence[NodeFiles], shards: Sequence[SourceShard], options: ImportOptions
) -> dict[str, list[int]]:
    """Return the selected shards of each imported database whose replicas are all on nodes that are not being read."""
    source, read = options.source, {node.uuid for node in nodes}
    if "" in read or any(node.selected != node.data for node in nodes):
        return {}
    found: dict[str, list[int]] = {}
    for state in {shard.node.cluster_id: shard.metadata for shard in shards if shard.metadata}.values():
        owners = {node.id for node in state.data_nodes if node.uuid in read}
        own = [shard for shard in shards if shard.metadata is state]
        databases, ids = {shard.database for shard in own}, {shard.reader.key.shard_id for shard in own}
        # A group that starts after the last write and the newest point was created in advance.
        last_ns = min(source.to_ns, max(max(shard.max_ns, shard.reader.newest_version) for shard in own))
        for place in lookups.all_shards(state):
            if (
                place.database.name in databases
                and source.retention_policy in ("", place.policy.name)
                and place.group.end_ns > source.since_ns
                and place.group.start_ns <= last_ns
                and owners.isdisjoint(place.shard.owners)
                and place.shard.id not in ids
            ):
                found.setdefault(place.database.name, []).append(place.shard.id)
    return found


def _has_intact_tombstones(shard: SourceShard, options: ImportOptions, findings: Findings) -> bool:
    try:
        shard.reader.stored_tombstones()
    except (CorruptData, OSError) as error:
        problem = f"{shard.reader.directory / TOMBSTONES_FILE} was not read: {error}"
        if not options.node.force:
            findings.problem(
                f"{problem}. The shard is skipped because deleted points could reappear; use -force to import it anyway"
            )
            return False
        findings.problem(f"{problem}. Deleted points of this shard may reappear")
    return True


def _count_rows(shard: SourceShard, min_ns: int, max_ns: int) -> None:
    while True:
        shard.rows, shard.min_ns, shard.max_ns, shard.fields = 0, MAX_TIME_NS, MIN_TIME_NS, {}
        with contextlib.suppress(CorruptSegments):
            for points in shard.reader.rows(min_ns, max_ns):
                shard.rows += len(points)
                shard.min_ns = min(shard.min_ns, int(points.time_ns.min()))
                shard.max_ns = max(shard.max_ns, int(points.time_ns.max()))
                types = shard.fields.setdefault(points.measurement, {})
                types.update((key, column.type) for key, column in points.fields.items())
            return
