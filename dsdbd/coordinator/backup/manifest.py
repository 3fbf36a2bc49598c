"""The backup manifest, which lists the cluster metadata, the shards and their files.

The daemon responds with ``Contents`` and ``OpenedShard``, and the backup tool writes a ``Manifest``. All three are
encoded as JSON, as specified in docs/format/backup.md. This module performs no I/O.
"""

from __future__ import annotations

import hashlib
import re
from typing import TYPE_CHECKING

import msgspec
import numpy as np

from dsdbd.coordinator.backup.access import Access, access_of
from dsdbd.decoding import decode_json
from dsdbd.errors import CorruptData, NotFound, RequestError
from dsdbd.meta.state import DroppedKind, Privilege, SubscriptionMode, UndropMove, lookups
from dsdbd.model.database_options import DatabaseOptions
from dsdbd.model.field_type import FieldType
from dsdbd.model.measurement_list import MeasurementList

if TYPE_CHECKING:
    from collections.abc import Iterable, Iterator, Mapping

    from dsdbd.meta.state import Database, MetaState, RetentionPolicy, SchemaChange, User
    from dsdbd.model.digest import Grid

    Digests = dict[str, str]
    """Maps each measurement to a digest of all its points, as 16 hexadecimal digits."""

FORMAT = 1
"""The manifest format version. A manifest with any other version is rejected."""
_MASK = (1 << 64) - 1


class Subscription(msgspec.Struct, frozen=True, forbid_unknown_fields=True):
    """A subscription: the destinations to which writes to a retention policy are forwarded."""

    name: str
    mode: SubscriptionMode
    destinations: list[str]


class Policy(msgspec.Struct, frozen=True, forbid_unknown_fields=True, omit_defaults=True):
    """A retention policy in a backup.

    ``fields`` maps each measurement to its field types. Durations are in nanoseconds, and 0 means infinite.
    """

    name: str
    duration_ns: int
    shard_group_duration_ns: int
    replica_n: int
    replica_auto: bool
    default: bool
    fields: dict[str, dict[str, FieldType]] = {}
    subscriptions: list[Subscription] = []
    consistency: str | None = None
    """The retention policy's default write consistency level.

    It is omitted from the JSON if unset, because version 0.1.0 rejects unknown fields.
    """
    downsample: tuple[int, int] | None = None
    """The interval and the threshold of the DOWNSAMPLE clause."""
    read_consistency: str | None = None
    partition_by: str | bool = True
    shard_count: int = 0
    downsample_except: MeasurementList | None = None
    max_bytes: int = 0


class ContinuousQuery(msgspec.Struct, frozen=True, forbid_unknown_fields=True):
    """A continuous query. ``query`` is the full statement, and ``last_run_ns`` is the end of its last run."""

    name: str
    query: str
    last_run_ns: int | None = None


class DatabaseEntry(msgspec.Struct, frozen=True, forbid_unknown_fields=True):
    """A database with its retention policies and continuous queries, in order of creation."""

    name: str
    policies: list[Policy]
    continuous_queries: list[ContinuousQuery] = []
    options: DatabaseOptions | msgspec.UnsetType = msgspec.UNSET
    """Omitted if no option is set, because version 0.3.0 rejects unknown keys."""


class UserEntry(msgspec.Struct, frozen=True, forbid_unknown_fields=True):
    """A user with a password hash and per-database privileges."""

    name: str
    hash: str
    admin: bool
    privileges: dict[str, Privilege] = {}


class ShardEntry(msgspec.Struct, frozen=True, omit_defaults=True, forbid_unknown_fields=True):
    """A shard, which holds a subset of a retention policy's series for ``start_ns`` <= time < ``end_ns``."""

    id: int
    database: str
    policy: str
    start_ns: int
    end_ns: int
    downsampled_ns: int = 0
    """The downsampling interval, or 0 if the shard has raw points."""


class ChangeEntry(msgspec.Struct, frozen=True, forbid_unknown_fields=True):
    """An ALTER MEASUREMENT statement in a database; ``SchemaChange`` describes the versions."""

    database: str
    statement: str
    version: int
    newest_copied: int
    newest_dropped: int
    newest_summary: int = 0
    is_merge: bool = False


class DeleteEntry(msgspec.Struct, frozen=True, forbid_unknown_fields=True):
    """A ``Removal`` in one replica of a shard. ``tombstone`` is the text of a tombstone file with one tombstone."""

    shard: int
    version: int
    tombstone: str
    written: tuple[tuple[int, int], ...]
    values: int | None


class RetiredEntry(msgspec.Struct, frozen=True):
    """A shard that is kept for UNDROP. ``dropped_ns`` is None for raw points that downsampling has replaced."""

    shard: ShardEntry
    dropped_ns: int | None


class Scope(msgspec.Struct, frozen=True, forbid_unknown_fields=True):
    """The data to back up or restore: the whole cluster, a database, a retention policy or a shard."""

    database: str = ""
    retention: str = ""
    shard: int = 0


class Contents(msgspec.Struct, frozen=True):
    """The databases, users and shards that are available for backup, with the ID of their cluster."""

    cluster_id: str
    version: str
    taken_ns: int
    databases: list[DatabaseEntry]
    users: list[UserEntry]
    shards: list[ShardEntry]
    max_shard_id: int | None = None
    """The highest shard ID in the cluster metadata, or None if the responding node runs 0.2.0 or earlier."""
    skipped_shard_ids: list[tuple[int, int]] = []
    """The shard ID ranges that ``dsdbd recover`` skipped when it rebuilt the metadata, each with an exclusive end."""
    stored_names: dict[int, tuple[str, str]] = {}
    """The original on-disk database and retention policy names of shards that were renamed by UNDROP … AS."""
    running_changes: list[ChangeEntry] = []
    finished_changes: list[ChangeEntry] = []
    retired: list[RetiredEntry] = []
    undrops: list[UndropMove] = []
    original_ends: dict[int, int] = {}
    """The end of the time range that a shard's files can cover, if its group has ended early."""
    dropped: list[RetiredEntry] = []
    """The shards that recently left their retention policies before they expired, whether or not they are kept."""
    access: Access | msgspec.UnsetType = msgspec.UNSET

    def never_knew(self, shard_id: int) -> bool:
        """Return True if the cluster metadata never contained this shard ID, so the shard cannot have been dropped."""
        is_newer = self.max_shard_id is not None and shard_id > self.max_shard_id
        return is_newer or any(first <= shard_id < end for first, end in self.skipped_shard_ids)


class ListedFile(msgspec.Struct, frozen=True):
    """A segment file on a shard owner. ``modified_ns`` is the time at which the owner wrote the file."""

    measurement: str
    name: str
    size_bytes: int
    rows: int
    modified_ns: int


class OpenedShard(msgspec.Struct, frozen=True):
    """A shard replica that is open for backup. Its files are retained while ``token`` is in use.

    ``owner`` and ``uuid`` are the data node ID and the UUID of the node that holds the replica. ``clean`` is True if
    the replica has every point that a majority of the owners had just before it was opened. ``digests`` covers exactly
    the points in the files, and is None if points were being written during the listing. ``doubts`` are those that a
    backup does not tolerate. Clients before 0.5.0 know only ``has_gaps``, which is True for any but an accepted loss.
    """

    owner: int
    uuid: str
    token: str
    clean: bool
    files: list[ListedFile]
    tombstones: msgspec.Raw
    digests: dict[str, str] | None
    deletes: list[DeleteEntry] = []
    has_gaps: bool = False
    doubts: list[str] = []


class FileRecord(msgspec.Struct, frozen=True, forbid_unknown_fields=True):
    """The manifest entry for a segment file.

    ``path`` is relative to the backup directory. It is empty if the file was not copied because it was written before
    the ``-since`` time. ``name`` is the file name on the owner. ``modified_ns`` is the Unix time at which the owner
    wrote the file, or 0 if unknown.
    """

    measurement: str
    name: str
    path: str
    size_bytes: int
    rows: int
    sha256: str
    modified_ns: int = 0


class ShardRecord(msgspec.Struct, frozen=True, omit_defaults=True, forbid_unknown_fields=True):
    """The manifest entry for a shard, which combines the fields of ``ShardEntry`` and ``OpenedShard``."""

    id: int
    database: str
    policy: str
    start_ns: int
    end_ns: int
    owner: int
    uuid: str
    clean: bool
    files: list[FileRecord]
    tombstones: msgspec.Raw
    digests: dict[str, str] | None
    """The digests of all the shard's points, including points in files that were not copied; None if unknown."""
    downsampled_ns: int = 0

    @property
    def whole(self) -> bool:
        """True if all of the shard's files were copied to the backup directory."""
        return all(file.path for file in self.files)


class RetiredRecord(msgspec.Struct, frozen=True, forbid_unknown_fields=True):
    """The manifest entry for a ``RetiredEntry``."""

    shard: ShardRecord
    dropped_ns: int | None


class History(msgspec.Struct, frozen=True, forbid_unknown_fields=True):
    """The part of a backup that only a restore to an earlier point in time uses."""

    schema_changes: list[ChangeEntry] = []
    retired: list[RetiredRecord] = []
    deletes: list[DeleteEntry] = []
    undrops: list[UndropMove] = []


class Manifest(msgspec.Struct, frozen=True, forbid_unknown_fields=True):
    """A backup's manifest (the ``meta.NN`` file), which lists the cluster metadata, the shards and their files."""

    format: int
    cluster_id: str
    version: str
    taken_ns: int
    scope: Scope
    since_ns: int | None
    databases: list[DatabaseEntry]
    users: list[UserEntry]
    shards: list[ShardRecord]
    stale: bool = False
    """True if the metadata was read from a single node, without confirming with a majority that it was current."""
    history: History | msgspec.UnsetType = msgspec.UNSET
    """Unset if it is empty, because releases before 0.4.0 reject the key."""
    access: Access | msgspec.UnsetType = msgspec.UNSET
    """Unset if there are no tokens or bucket names, because releases before 0.5.0 reject the key."""
    sha256: str = ""
    """The checksum of the manifest file, computed with this field empty. Set by ``encode_manifest``."""

    @property
    def past(self) -> History:
        """The history, which is empty if the manifest has none."""
        return self.history if isinstance(self.history, History) else History()

    @property
    def stored_shards(self) -> list[ShardRecord]:
        """The live and the retired shards."""
        return [*self.shards, *(one.shard for one in self.past.retired)]


def copy_fingerprint(
    uuid: str, files: Iterable[ListedFile | FileRecord], tombstones: bytes, digests: Mapping[str, str]
) -> str:
    """Return a hash that is equal for a replica and for a current copy of it."""
    listed = sorted((one.measurement, one.name, one.size_bytes, one.rows, one.modified_ns) for one in files)
    # Tombstones that were read from a manifest are indented.
    parts = uuid, listed, msgspec.json.format(tombstones, indent=-1), sorted(digests.items())
    return hashlib.sha256(msgspec.msgpack.encode(parts)).hexdigest()


def encode_manifest(manifest: Manifest) -> bytes:
    """Encode a backup manifest as JSON, including a checksum that is computed with the checksum field empty."""
    empty = msgspec.json.format(msgspec.json.encode(msgspec.structs.replace(manifest, sha256="")), indent=1) + b"\n"
    return _with_digest(empty, "", hashlib.sha256(empty).hexdigest())


def _with_digest(data: bytes, before: str, after: str) -> bytes:
    """Replace the manifest's own checksum, which is the last ``sha256`` key and follows the file checksums."""
    begin, _, end = data.rpartition(f'"sha256": "{before}"'.encode())
    return begin + f'"sha256": "{after}"'.encode() + end


def decode_manifest(data: bytes) -> Manifest:
    """Decode a manifest. Raises CorruptData if it is malformed, was modified or has an unsupported format."""
    manifest = _parse_manifest(data)
    if manifest.sha256:
        found = hashlib.sha256(_with_digest(data, manifest.sha256, "")).hexdigest()
        if found != manifest.sha256:
            raise CorruptData(
                f"checksum mismatch: the manifest was modified after it was written (actual SHA-256: {found})"
            )
    return manifest


def _parse_manifest(data: bytes) -> Manifest:
    try:
        found = decode_json(data, _FormatOnly).format
        if found != FORMAT:
            raise CorruptData(f"unsupported manifest format {found}; this version of dsdbd reads format {FORMAT}")
        return decode_json(data, Manifest)
    except (msgspec.MsgspecError, UnicodeDecodeError, RecursionError) as error:
        raise CorruptData(str(error)) from error


class _FormatOnly(msgspec.Struct):
    format: int


def manifest_number(name: str) -> int | None:
    """Return the sequence number in a manifest file name such as ``meta.00``, or None for other names."""
    found = re.fullmatch(r"meta\.([0-9]{2,6})", name)
    return None if found is None else int(found[1])


def describe(state: MetaState, scope: Scope, version: str, now_ns: int) -> Contents:
    """Return the metadata and shards that a backup of ``scope`` contains.

    Users and tokens are included only in a backup of the whole cluster. Raises NotFound or RequestError.
    """
    if scope.retention and not scope.database:
        raise RequestError("a database must be specified to back up a retention policy")
    databases = [lookups.database(state, scope.database)] if scope.database else list(state.databases.values())
    policy = lookups.policy(state, scope.database, scope.retention).name if scope.retention else ""
    shards = [
        _shard(place)
        for place in lookups.all_shards(state)
        if place.database in databases and policy in ("", place.policy.name) and scope.shard in (0, place.shard.id)
    ]
    if scope.shard:
        if not shards:
            where = f" in database {scope.database}" if scope.database else ""
            raise NotFound(f"shard not found{where}: {scope.shard}")
        databases = [lookups.database(state, shards[0].database)]
        policy = shards[0].policy
    everything = not (scope.database or scope.shard)
    places = {(one.name, name) for one in databases for name in one.policies if policy in ("", name)}
    return Contents(
        state.cluster_id,
        version,
        now_ns,
        [_database(database, policy) for database in databases],
        [_user(user) for user in state.users.values()] if everything else [],
        shards,
        state.max_shard_id,
        [(recovery.first_shard, recovery.end_shard) for recovery in state.recoveries],
        {place.shard.id: place.policy.stored_as for place in lookups.all_shards(state) if place.policy.stored_as},
        [_change(one, change) for one in databases for change in one.schema_changes if change.version],
        [
            _change(one, change)
            for one in (*databases, *_dropped_databases(state, scope))
            for change in one.finished_changes
        ],
        list(_retired(state, Scope(scope.database, policy, scope.shard))),
        [one for one in state.undrops if not one.shards or scope.database in ("", one.source[0])],
        {one.shard.id: one.group.original_end_ns for one in lookups.all_shards(state) if one.group.original_end_ns},
        [
            RetiredEntry(_shard(lookups.ShardPlace(database, one, group, shard)), group.deleted_at_ns)
            for database in databases
            for one in database.policies.values()
            if policy in ("", one.name) and not scope.shard
            for group in one.deleted_groups
            if not 0 < one.duration_ns <= (group.deleted_at_ns or 0) - group.end_ns
            for shard in group.shards
        ],
        access_of(state).within(places, with_tokens=everything),
    )


def _shard(place: lookups.ShardPlace) -> ShardEntry:
    group = place.group
    return ShardEntry(
        place.shard.id, place.database.name, place.policy.name, group.start_ns, group.end_ns, group.downsampled_ns
    )


def _change(database: Database, change: SchemaChange) -> ChangeEntry:
    return ChangeEntry(
        database.name,
        change.statement,
        change.version,
        change.newest_copied,
        change.newest_dropped,
        change.newest_summary,
        change.is_merge,
    )


def _dropped_databases(state: MetaState, scope: Scope) -> list[Database]:
    return [one.content for one in state.dropped if scope.database in ("", one.content.name)]


def _retired(state: MetaState, scope: Scope) -> Iterator[RetiredEntry]:
    def is_selected(database: str, policy: str) -> bool:
        return scope.database in ("", database) and scope.retention in ("", policy)

    moved = {number for one in state.undrops if is_selected(*one.source) for number in one.shards}
    for entry in state.dropped:
        if not entry.kind.is_hidden:
            dropped_ns = None if entry.kind is DroppedKind.RAW_POINTS else entry.dropped_ns
            expiries = _expiry_times(state, entry.content) if entry.kind is DroppedKind.GROUPS else {}
            for place in lookups.shards_of(entry.content):
                was_selected = place.shard.id in moved or is_selected(entry.content.name, place.policy.name)
                if was_selected and scope.shard in (0, place.shard.id):
                    yield RetiredEntry(_shard(place), expiries.get(place.group.id, dropped_ns))


def _expiry_times(state: MetaState, content: Database) -> dict[int, int | None]:
    """Return when each shard group of a policy was deleted, because one dropped object can combine several expiries."""
    policy = lookups.find_policy(state, content.name, next(iter(content.policies)))
    return {} if policy is None else {group.id: group.deleted_at_ns for group in policy.deleted_groups}


def _database(database: Database, only_policy: str) -> DatabaseEntry:
    policies = [
        _policy(policy, default=policy.name == database.default_rp)
        for policy in database.policies.values()
        if only_policy in ("", policy.name)
    ]
    queries = [
        ContinuousQuery(query.name, query.query, query.last_run_ns) for query in database.continuous_queries.values()
    ]
    return DatabaseEntry(database.name, policies, [] if only_policy else queries, database.options or msgspec.UNSET)


def _policy(policy: RetentionPolicy, *, default: bool) -> Policy:
    return Policy(
        policy.name,
        policy.duration_ns,
        policy.shard_group_duration_ns,
        policy.replica_n,
        policy.replica_auto,
        default,
        {measurement: dict(types) for measurement, types in policy.schema.items()},
        [
            Subscription(subscription.name, subscription.mode, list(subscription.destinations))
            for subscription in policy.subscriptions
        ],
        policy.consistency,
        None if policy.downsampling is None else (policy.downsampling.interval_ns, policy.downsampling.after_ns),
        policy.read_consistency,
        policy.partition_by,
        policy.shard_count,
        None if policy.downsampling is None else policy.downsampling.exempt or None,
        0 if policy.size_limit is None else policy.size_limit.max_bytes,
    )


def _user(user: User) -> UserEntry:
    return UserEntry(user.name, user.hash, user.admin, dict(user.privileges))


def digest_text(total: int) -> str:
    """Format a sum of digests as 16 hexadecimal digits."""
    return f"{total & _MASK:016x}"


def grid_digests(grids: Mapping[str, Grid]) -> Digests:
    """Return one digest per measurement by summing the hashes in its anti-entropy digest grid.

    A grid hashes the points separately for each time interval and series bucket. The sum does not depend on that
    layout.
    """
    totals = {name: int(np.add.reduce(grid.cells, dtype=np.uint64)) for name, grid in grids.items()}
    return {name: digest_text(total) for name, total in totals.items() if total}


def add_digests(parts: Iterable[Mapping[str, str]]) -> Digests:
    """Return the combined digests of several shards, omitting measurements that have no points left."""
    total: dict[str, int] = {}
    for part in parts:
        for measurement, text in part.items():
            total[measurement] = (total.get(measurement, 0) + int(text, 16)) & _MASK
    return {measurement: digest_text(value) for measurement, value in total.items() if value}


def differing(expected: Mapping[str, str], found: Mapping[str, str]) -> list[str]:
    """Return the sorted names of the measurements whose digests differ."""
    return sorted(name for name in expected.keys() | found.keys() if expected.get(name) != found.get(name))


def chosen_shards(manifest: Manifest, scope: Scope) -> list[ShardRecord]:
    """Return the shards of a backup that are within ``scope``. Raises NotFound."""
    names = [database.name for database in manifest.databases]
    if scope.database and scope.database not in names:
        raise NotFound(
            f'the backup does not contain database "{scope.database}"; available databases: '
            f"{', '.join(names) or 'none'}"
        )
    policies = [
        policy.name
        for database in manifest.databases
        if database.name == scope.database
        for policy in database.policies
    ]
    if scope.retention and scope.retention not in policies:
        raise NotFound(
            f'the backup does not contain retention policy "{scope.retention}" of database '
            f'"{scope.database}"; available retention policies: {", ".join(policies) or "none"}'
        )
    found = [
        shard
        for shard in manifest.shards
        if scope.database in ("", shard.database)
        and scope.retention in ("", shard.policy)
        and scope.shard in (0, shard.id)
    ]
    if scope.shard and not found:
        ids = ", ".join(str(shard.id) for shard in manifest.shards[:20]) or "none"
        raise NotFound(
            f"the selected part of the backup does not contain shard {scope.shard}; shards in the backup: {ids}"
        )
    return found
