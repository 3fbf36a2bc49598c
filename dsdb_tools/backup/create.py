"""`dsdb backup`: copies the shards of a running cluster, verifies every copy, and writes the manifest last."""

from __future__ import annotations

import contextlib
import hashlib
import time
from collections import Counter, deque
from datetime import UTC, datetime
from typing import TYPE_CHECKING, NamedTuple

import msgspec
import pyarrow as pa
import pyarrow.parquet as pq
from msgspec.structs import replace

from dsdb_cli.errors import BadResponse, ConnectionFailed, RequestRejected, ShellError
from dsdb_tools.backup.concurrent_changes import rewritten_databases, stored_ids
from dsdb_tools.backup.directory import BackupDirectory, Removal, manifest_name
from dsdb_tools.backup.files.destination import open_destination
from dsdb_tools.backup.retention import BackupAge, expendable, newest_whole
from dsdb_tools.backup.shard import open_shard, paths_of
from dsdb_tools.backup.verified_shards import VerifiedShards
from dsdbd.cluster.load.batched import in_groups
from dsdbd.cluster.load.rate_limiter import RateLimiter
from dsdbd.coordinator.backup.discard_entries import entry_of_drop
from dsdbd.coordinator.backup.manifest import (
    FORMAT,
    Contents,
    DeleteEntry,
    FileRecord,
    History,
    Manifest,
    OpenedShard,
    RetiredRecord,
    ShardEntry,
    ShardRecord,
    copy_fingerprint,
    differing,
    grid_digests,
)
from dsdbd.errors import CorruptData, NoLeader, NotFound
from dsdbd.replication.repair.doubts import Doubt, describe
from dsdbd.storage.path_names import escape_name, folded, with_suffix
from dsdbd.storage.segment.verification import verify_segment, verify_shared
from dsdbd.text.counts import quantity

if TYPE_CHECKING:
    from collections.abc import Callable
    from pathlib import Path

    from dsdb_tools.backup.client import BackupClient
    from dsdb_tools.backup.flags import BackupOptions
    from dsdbd.coordinator.backup.manifest import ListedFile

_MAX_SHARD_ATTEMPTS = 3
"""The maximum number of attempts to back up a shard. Each attempt reopens the shard, possibly on a different owner."""
_MAX_PASSES = 10
"""The maximum number of passes over the shards. Each pass copies what was rewritten during the previous pass."""
_SCHEMA_CHANGE_WAIT_S = 120.0
_POLL_S = 0.5
_SHARDS_PER_REQUEST = 128


class _FileIdentity(NamedTuple):
    """A key that identifies a segment file uniquely within a cluster.

    The file name alone is not unique, because an owner can reuse the names of deleted files after a restart.
    """

    uuid: str
    shard: int
    measurement: str
    name: str
    size_bytes: int
    rows: int
    modified_ns: int


class Backup:
    """One run of `dsdb backup`; ``report`` receives each line of its progress."""

    def __init__(self, options: BackupOptions, client: BackupClient, report: Callable[[str], None]) -> None:
        self._options = options
        self._client = client
        self._report = report
        self._directory = BackupDirectory(open_destination(options.destination))
        self._verified = VerifiedShards(self._directory.files)
        self._number = 0
        self._stored: dict[_FileIdentity, FileRecord] = {}
        self._earlier: dict[int, ShardRecord] = {}
        """The record of each shard in the newest earlier backup that contains it, by shard ID."""
        self._first_ns = 0
        """The start time of the oldest earlier backup, or 0 if there is none."""
        self._copied: dict[int, ShardRecord] = {}
        """The shards that this backup has copied so far, by ID."""
        self._deletes: dict[int, list[DeleteEntry]] = {}
        self._rate = RateLimiter(options.rate_bytes)
        self._copied_files = 0
        self._copied_bytes = 0
        self._has_freed_space = False
        self._keep = options.keep
        """The number of backups to keep. It becomes 0, which keeps all backups, if a shard may lack points."""

    def run(self) -> None:
        """Take the backup. Raises ShellError, CorruptData or OSError on failure.

        A failed backup leaves the destination unchanged, with one exception: if the destination fills up, the backups
        that this backup would have superseded are removed early. A crash leaves files without a manifest, which the
        next backup removes.
        """
        location, database = self._directory.files.place, self._options.scope.database
        with self._client.reporting("/cluster/backup", "/cluster/backup/failed", location, database):
            shards = self._take()
        self._summarize(shards)

    def _take(self) -> list[ShardRecord]:
        contents = self._contents()
        if self._options.stale:
            self._report(
                f"using the local metadata of {self._client.url}: recently created databases, users and shards "
                "may be missing"
            )
        if self._options.after_ns is not None:
            self._require_backup_of(self._options.after_ns)
        # Never lock or clean up the destination of another cluster, such as the origin of a detached copy.
        for number in self._directory.numbers()[-1:]:
            self._require_cluster(self._directory.read(number), contents.cluster_id)
        with self._directory.files.locked():
            self._verified.load()
            shards = self._write_freeing_space(contents)
            self._verified.save((self._earlier | self._copied).values())
            if self._keep:
                self._report_removal(self._directory.remove_outdated(self._options.keep, self._options.every_ns))
        return shards

    def _write_freeing_space(self, contents: Contents) -> list[ShardRecord]:
        """Write the backup. If the destination is full, remove the old backups that it would supersede, and retry."""
        files = self._directory.files
        while True:
            try:
                return self._write(contents)
            except (OSError, ShellError) as error:
                if not (self._keep and files.is_full(error)):
                    raise
                if obstacle := self._free_space(contents):
                    cause = error.message if isinstance(error, ShellError) else f"{files.place} is full"
                    raise ShellError(f"{cause}; {obstacle}") from error

    def _write(self, contents: Contents) -> list[ShardRecord]:
        self._number = self._directory.begin()
        self._stored, self._earlier, self._copied_files, self._copied_bytes = {}, {}, 0, 0
        self._read_earlier_manifests(contents.cluster_id)
        try:
            final, shards = self._copy_consistently(contents)
            undrops = [one for one in final.undrops if 0 < self._first_ns < one.at_ns]
            retired = self._copy_retired(final)
            deletes = [*self._recent_deletes(final), *self._missed_drops(final, retired)]
            history = History(final.finished_changes, retired, deletes, undrops)
            self._finish(replace(final, taken_ns=contents.taken_ns), shards, history)
        except BaseException:
            self._discard()
            raise
        return shards

    def _free_space(self, contents: Contents) -> str:
        """Remove the backups that this backup would make obsolete. If none can be removed, return the reason."""
        options, ages = self._options, self._directory.ages()
        planned = BackupAge(options.scope, contents.taken_ns, options.since_ns is None)
        numbers = expendable(ages, planned, options.keep, options.every_ns)
        last = newest_whole(ages, options.scope)
        if last is None or not numbers:
            if last is not None and any(number < last and age.scope == options.scope for number, age in ages.items()):
                return "retention keeps all remaining backups: add space, or lower -keep ([backup] keep)"
            return "retention never removes the last backup: add space, or use a larger destination"
        if damage := self._first_integrity_error(last):
            return f"older backups are kept, because the newest one is not intact: {damage}; add space"
        removal = self._directory.remove(numbers)
        if not removal.removed:
            return f"{_names(removal.in_use)} cannot be removed during a restore or verification: retry afterwards"
        self._report(
            f"{self._directory.files.place} is full: removed {_names(removal.removed)} early to free space; retrying"
        )
        self._has_freed_space = True
        return ""

    def _first_integrity_error(self, number: int) -> str:
        """Check the files of a backup; return the first problem, or an empty string."""
        files, shards = self._directory.files, self._directory.read(number).shards
        if files.keeps_content:
            sizes = files.sizes()
            lost = (one.path for shard in shards for one in shard.files if sizes.get(one.path) != one.size_bytes)
            return next((f"{files.shown(path)} is missing or truncated" for path in lost), "")
        for shard in shards:
            with files.near(paths_of(shard)) as near:
                if damages := self._directory.damages(shard, near):
                    return damages[0]
        return ""

    def _report_removal(self, removal: Removal) -> None:
        if removal.removed:
            self._report(f"older backups removed by -keep {self._options.keep}: {_names(removal.removed)}")
        if removal.in_use:
            self._report(
                f"older backups that a restore is reading are kept until the next backup: {_names(removal.in_use)}"
            )

    def _require_backup_of(self, after_ns: int) -> None:
        """Raise ShellError unless the destination contains a backup taken at or after ``after_ns``.

        This check detects a backup disk that is not mounted.
        """
        numbers = self._directory.numbers()
        if not numbers or self._directory.read(numbers[-1]).taken_ns < after_ns:
            place, moment = self._directory.files.place, datetime.fromtimestamp(after_ns // 10**9, UTC)
            raise ShellError(
                f"{place} does not contain a backup from {moment:%Y-%m-%dT%H:%M:%SZ} or later: mount the same backup "
                "disk on every host that takes backups; on a new disk, take the first backup manually with "
                f"dsdb backup {place}"
            )

    def _discard(self) -> None:
        """Remove the files of a failed backup, if the destination is still accessible."""
        try:
            if self._directory.files.is_locked():
                self._directory.discard(self._number)
            copied = "the copied files were removed"
        except (OSError, ShellError):
            copied = "the next backup will remove the copied files"
        earlier = "the remaining" if self._has_freed_space else "earlier"
        self._report(f"no backup was made: {copied}, and {earlier} backups are unchanged")

    def _contents(self) -> Contents:
        """Fetch the cluster's metadata and its list of shards. Raises the errors of ``BackupClient``."""
        parameters = {**msgspec.structs.asdict(self._options.scope), "stale": "true" if self._options.stale else ""}
        try:
            return self._client.call("GET", "/cluster/backup", Contents, parameters)
        except RequestRejected as error:
            if error.error_code != NoLeader.code:
                raise
            raise RequestRejected(
                error.status,
                f"{error.message}; pass -stale to back up the local metadata of {self._client.url}",
            ) from error

    def _finish(self, contents: Contents, shards: list[ShardRecord], history: History) -> None:
        """Write the manifest. Raises ShellError if the backup contains no points."""
        scope = self._options.scope
        if not any(file.rows for shard in shards for file in shard.files):
            holder = f"database {scope.database}" if scope.database else "the cluster"
            raise ShellError(f"there is nothing to back up: {holder} holds no points")
        manifest = Manifest(
            FORMAT,
            contents.cluster_id,
            contents.version,
            contents.taken_ns,
            scope,
            self._options.since_ns,
            contents.databases,
            contents.users,
            shards,
            self._options.stale,
            msgspec.UNSET if history == History() else history,
            contents.access,
        )
        self._report(f"backing up metastore to {self._directory.shown(self._number)}")
        self._directory.finish(self._number, manifest)

    def _read_earlier_manifests(self, cluster_id: str) -> None:
        """Index the files of earlier backups, so that this backup need not copy them again unless ``-full`` is set."""
        sizes = self._directory.files.sizes()
        for number in self._directory.numbers():
            manifest = self._directory.read(number)
            self._require_cluster(manifest, cluster_id)
            self._first_ns = min(self._first_ns or manifest.taken_ns, manifest.taken_ns)
            for shard in manifest.stored_shards:
                self._earlier[shard.id] = shard
                for file in shard.files:
                    if file.path and sizes.get(file.path) == file.size_bytes and not self._options.full:
                        self._stored[_identity_of(shard, file)] = file

    def _require_cluster(self, manifest: Manifest, cluster_id: str) -> None:
        if manifest.cluster_id != cluster_id:
            raise ShellError(
                f"{self._directory.files.place} holds backups of cluster {manifest.cluster_id}, but this is "
                f"cluster {cluster_id}: use another directory"
            )

    def _copy_consistently(self, contents: Contents) -> tuple[Contents, list[ShardRecord]]:
        """Copy the shards until no rewrite has overlapped their copies. Return them with the matching metadata."""
        self._copied = {}
        rewritten: set[str] = set()
        for _ in range(_MAX_PASSES):
            settled = self._wait_for_schema_changes(contents)
            rewritten |= rewritten_databases(contents, settled, ())
            listed = {(one.id, one.database, one.policy) for one in settled.shards}
            for record in list(self._copied.values()):
                if (record.id, record.database, record.policy) not in listed:
                    self._forget(record.id)
            pending = [one for one in settled.shards if one.id not in self._copied or one.database in rewritten]
            copied = self._copy_shards(pending)
            self._copied |= {one.id: one for one in copied}
            contents = self._contents()
            rewritten, stored = rewritten_databases(settled, contents, copied), stored_ids(contents)
            changed = ", ".join(sorted(rewritten | {one.database for one in pending if one.id not in stored}))
            if not changed:
                return settled, [self._copied[one.id] for one in settled.shards if one.id in self._copied]
            self._report(
                f"a schema change, a drop or downsampling changed {changed}; copying the affected shards again"
            )
        raise ShellError(f"schema changes, drops or downsampling kept changing {changed}; repeat the backup afterwards")

    def _wait_for_schema_changes(self, contents: Contents) -> Contents:
        """Return metadata in which no schema change is rewriting rows. Raises ShellError if that takes too long."""
        for change in contents.running_changes:
            effect = "warning: the backup has old and new names" if self._options.stale else "waiting"
            self._report(f"{effect}, because {change.statement} is in progress in database {change.database}")
        deadline_s = time.monotonic() + _SCHEMA_CHANGE_WAIT_S
        while contents.running_changes and not self._options.stale:
            if time.monotonic() > deadline_s:
                change = contents.running_changes[0]
                raise ShellError(
                    f"{change.statement} is still in progress in database {change.database}; repeat the backup when "
                    "it has finished, or pass -stale to back up the partly changed data"
                )
            time.sleep(_POLL_S)
            contents = self._contents()
        return contents

    def _copy_retired(self, contents: Contents) -> list[RetiredRecord]:
        """Copy the shards that were dropped or downsampled since an earlier backup, for point-in-time restores."""
        if not self._first_ns or self._options.since_ns is not None:
            return []
        policies = {(one.database, one.policy) for one in self._earlier.values()}
        policies |= {(database.name, one.name) for database in contents.databases for one in database.policies}
        moved = {number for one in contents.undrops if one.source in policies for number in one.shards}
        records = []
        for one in contents.retired:
            is_known = (one.shard.database, one.shard.policy) in policies or one.shard.id in moved
            if is_known and (one.dropped_ns or self._first_ns) >= self._first_ns:
                try:
                    record = self._back_up_shard(one.shard, self._directory.shard_directory(one.shard, self._number))
                except (RequestRejected, CorruptData) as error:
                    # A shard may have been dropped because it is unreadable, which must not prevent backups.
                    self._report(f"warning: some dropped or downsampled shards were not copied: {error.message}")
                    break
                if record is not None:
                    records.append(RetiredRecord(record, one.dropped_ns))
        return records

    def _recent_deletes(self, contents: Contents) -> list[DeleteEntry]:
        """Return the deletes in the copied shards since the oldest backup, apart from those of schema changes."""
        changes = {one.version for one in contents.finished_changes}
        entries = (one for some in self._deletes.values() for one in some)
        return [one for one in entries if 0 < self._first_ns < one.version and one.version not in changes]

    def _missed_drops(self, contents: Contents, retired: list[RetiredRecord]) -> list[DeleteEntry]:
        """Return the drops, since the oldest backup, of the shards that no backup has."""
        known = {*self._earlier, *self._copied, *(one.shard.id for one in retired)}
        dropped = {one.shard.id: one for one in (*contents.dropped, *contents.retired) if one.dropped_ns}
        entries = (entry_of_drop(one) for number, one in dropped.items() if number not in known)
        return [one for one in entries if 0 < self._first_ns < one.version]

    def _forget(self, shard_id: int) -> None:
        """Remove the copy of a shard that an earlier pass of this backup has made, if there is one."""
        if (record := self._copied.pop(shard_id, None)) is not None:
            self._directory.files.remove_tree(self._directory.shard_directory(record, self._number))

    def _copy_shards(self, shards: list[ShardEntry]) -> list[ShardRecord]:
        records: list[ShardRecord] = []
        policy, unchanged = "", self._unchanged(shards)
        for entry in shards:
            if entry.policy != policy:
                policy = entry.policy
                self._report(f"backing up rp={policy}{self._since()}")
            name = self._directory.shard_directory(entry, self._number)
            self._report(
                f"backing up db={entry.database} rp={policy} shard={entry.id} to {self._directory.files.shown(name)}"
                f"{self._since()}"
            )
            reused = self._reuse(entry, unchanged[entry.id]) if entry.id in unchanged else None
            if (record := reused or self._back_up_shard(entry, name)) is not None:
                records.append(record)
        return records

    def _unchanged(self, shards: list[ShardEntry]) -> dict[int, list[DeleteEntry]]:
        """Return the recorded deletes of the shards whose copies in an earlier backup are complete and current."""
        fingerprints = [
            (one.id, copy_fingerprint(one.uuid, one.files, bytes(one.tombstones), one.digests))
            for one in (self._earlier.get(entry.id) for entry in shards if entry.id not in self._copied)
            if one is not None
            and one.digests is not None
            and all(self._stored.get(_identity_of(one, file)) == file for file in one.files)
        ]
        found: dict[int, list[DeleteEntry]] = {}
        with contextlib.suppress(RequestRejected):  # Releases before 0.4.0 have no such endpoint.
            for some in in_groups(fingerprints, _SHARDS_PER_REQUEST):
                body = msgspec.json.encode(dict(some))
                found |= self._client.call("POST", "/cluster/backup/unchanged", dict[int, list[DeleteEntry]], body=body)
        return found

    def _reuse(self, entry: ShardEntry, deletes: list[DeleteEntry]) -> ShardRecord | None:
        """Return the record of an unchanged shard, or None if its copy is damaged."""
        record = replace(self._earlier[entry.id], **msgspec.structs.asdict(entry), clean=True)
        try:
            self._verify(record)
        except CorruptData:
            return None
        self._deletes[entry.id] = deletes
        return record

    def _since(self) -> str:
        if self._options.since_ns is None:
            return ""
        moment = datetime.fromtimestamp(self._options.since_ns // 10**9, UTC)
        return f" since {moment:%Y-%m-%d %H:%M:%S} +0000 UTC"

    # --- one shard

    def _back_up_shard(self, entry: ShardEntry, name: str) -> ShardRecord | None:
        """Copy one shard to the backup and verify the copy, with retries.

        The shard's backup directory is created only if the shard has new files. Returns None if the shard expired or
        was dropped during the backup, unless the backup is limited to that shard.

        Files that an earlier backup contains are reused. If a shard left a node and later returned, a different file
        can be mistaken for such a file. The digests of the copied points then differ from the owner's digests, and the
        next attempt copies all of the shard's files. After a corrupt copy, the owner checks its files, and the next
        attempt prefers another owner.
        """
        resource = f"/cluster/backup/shards/{entry.id}"
        earlier = self._copied.get(entry.id) or self._earlier.get(entry.id)
        parameters: dict[str, object] = {"prefer": 0 if earlier is None else earlier.owner, "checked": "true"}
        tries = 0
        while True:
            tries += 1
            try:
                opened = self._client.call("POST", resource, OpenedShard, parameters)
            except RequestRejected as error:
                if (error.status, error.error_code) != (404, NotFound.code) or self._options.scope.shard:
                    raise
                self._report(f"shard {entry.id} was dropped during the backup; skipped")
                return None
            self._check_doubts(entry, opened, resource)
            self._deletes[entry.id] = opened.deletes
            if entry.id in self._copied and _is_copy_of(self._copied[entry.id], opened):
                self._release(resource, {"owner": opened.owner, "token": opened.token})
                return replace(self._copied[entry.id], tombstones=opened.tombstones, end_ns=entry.end_ns)
            self._forget(entry.id)
            try:
                record = self._copy_shard(entry, opened, name)
                self._verify(record)
            except (CorruptData, ConnectionFailed, BadResponse, RequestRejected) as error:
                self._directory.files.remove_tree(name)
                if tries == _MAX_SHARD_ATTEMPTS or (
                    isinstance(error, RequestRejected) and error.status not in (404, 503, 504)
                ):
                    raise
                parameters["suspect"] = opened.owner if isinstance(error, CorruptData | BadResponse) else 0
                self._report(f"copying shard {entry.id} again: {error.message.splitlines()[0]}")
                self._stored = {identity: file for identity, file in self._stored.items() if identity.shard != entry.id}
            else:
                break
        if not (opened.clean or opened.has_gaps or opened.doubts):
            self._keep = 0
            kept = "; all earlier backups are kept, because they may have points that it lacks"
            self._report(
                f"shard {entry.id}: a majority of its owners is not reachable; the replica on data node "
                f"{opened.owner} was copied as is{kept if self._options.keep else ''}"
            )
        return record

    def _check_doubts(self, entry: ShardEntry, opened: OpenedShard, resource: str) -> None:
        """Keep all earlier backups if a replica lacks points. Raises CorruptData unless that loss has been accepted.

        An operator accepts a lost disk with ``-accept-lost-data``, and any other loss with ``-stale``.
        """
        if not (opened.has_gaps or opened.doubts):
            return
        shard = f"shard {entry.id} of {entry.database}"
        if is_accepted := opened.doubts == [Doubt.LOST]:
            problem = f"{shard} has lost points with a disk (see `dsdb status`)"
        elif Doubt.CORRUPT in opened.doubts or not opened.doubts:
            problem = (
                f"{shard} lacks the points of a corrupt file on data node {opened.owner}, and no intact replica is "
                "reachable"
            )
        else:
            problem = describe(opened.doubts[-1], entry.id, opened.owner)
        if not (is_accepted or self._options.stale):
            self._release(resource, {"owner": opened.owner, "token": opened.token})
            raise CorruptData(f"{problem}; see `dsdb status`, or pass -stale to back up the remaining points")
        self._keep = 0
        self._report(f"warning: {problem}; all earlier backups are kept, because they may have those points")

    def _copy_shard(self, entry: ShardEntry, opened: OpenedShard, name: str) -> ShardRecord:
        lease: dict[str, object] = {"owner": opened.owner, "token": opened.token}
        try:
            paths = file_paths(opened.files)
            files = [self._copy_file(entry, opened, index, f"{name}/{path}") for index, path in enumerate(paths)]
        finally:
            self._release(f"/cluster/backup/shards/{entry.id}", lease)
        return ShardRecord(
            entry.id,
            entry.database,
            entry.policy,
            entry.start_ns,
            entry.end_ns,
            opened.owner,
            opened.uuid,
            opened.clean,
            files,
            opened.tombstones,
            opened.digests,
            entry.downsampled_ns,
        )

    def _release(self, resource: str, lease: dict[str, object]) -> None:
        """Release the lease that keeps a shard's files on its owner while they are downloaded.

        If the request fails, the lease expires automatically.
        """
        try:
            self._client.send("DELETE", resource, lease)
        except (ConnectionFailed, BadResponse, RequestRejected) as error:
            self._report(
                "cannot release the backup's lease on a shard, so the shard's owner keeps the files until the "
                f"lease expires: {error.message.splitlines()[0]}"
            )

    def _copy_file(self, entry: ShardEntry, opened: OpenedShard, index: int, path: str) -> FileRecord:
        file = opened.files[index]
        known = self._stored.get(_FileIdentity(opened.uuid, entry.id, *_listed(file)))
        if known is not None:
            # Files reused from earlier backups are verified only after the lease on the owner's files is released,
            # because an idle lease would expire.
            return known
        sha256 = ""
        if self._options.since_ns is not None and file.modified_ns < self._options.since_ns:
            path = ""
        else:
            parameters: dict[str, object] = {"owner": opened.owner, "token": opened.token}
            sha256 = self._download(f"/cluster/backup/shards/{entry.id}/files/{index}", parameters, file, path)
            self._copied_files += 1
            self._copied_bytes += file.size_bytes
        return FileRecord(file.measurement, file.name, path, file.size_bytes, file.rows, sha256, file.modified_ns)

    def _download(self, resource: str, parameters: dict[str, object], file: ListedFile, path: str) -> str:
        """Download a segment file, store it durably at ``path``, and return its SHA-256."""
        digest = hashlib.sha256()
        with self._directory.files.create(path) as target:

            def write(piece: bytes) -> None:
                digest.update(piece)
                target.write(piece)
                time.sleep(self._rate.wait_s(len(piece), time.monotonic()))

            self._client.download(resource, parameters, file.size_bytes, write)
        return digest.hexdigest()

    # --- checks

    def _verify(self, record: ShardRecord) -> None:
        """Read a shard's new and reused files, and compare the digests of their points with the owner's digests.

        The points of a shard are compared only once. Afterwards, the file checksums suffice, and reused files are not
        read at all if the destination guarantees integrity. A quick backup checks only the new files; the next regular
        backup checks the rest. Raises CorruptData.
        """
        files, is_quick = self._directory.files, self._options.is_quick
        is_verified = record.digests is not None and record in self._verified
        read = record
        if is_quick or (is_verified and files.keeps_content):
            own = f"{self._directory.shard_directory(record, self._number)}/"
            read = replace(record, files=[file for file in record.files if file.path.startswith(own)])
        with files.near(paths_of(read)) as near:
            if damages := self._directory.damages(read, near):
                raise CorruptData("\n".join(damages))
            if is_verified:
                return
            for file in read.files:
                if file.path and (rows := _row_count(near[file.path])) != file.rows:
                    raise CorruptData(
                        f"{files.shown(file.path)} has {quantity(rows, 'row')}, but the shard's owner reports "
                        f"{file.rows}"
                    )
            if is_quick or not record.whole:
                # The checksum of a download does not reveal a file that had already decayed on its owner.
                for file in (one for one in read.files if one.path):
                    deque((verify_segment if file.measurement else verify_shared)(near[file.path]), maxlen=0)
                return
            with open_shard(near, record) as replica:
                digests = grid_digests(replica.digests())
        if record.digests is None:
            self._report(
                f"shard {record.id} is receiving writes; its files were checked, but not compared with the "
                "owner's digests"
            )
        elif differences := differing(record.digests, digests):
            raise CorruptData(
                (
                    f"the copied files of shard {record.id} do not match the digests of data node {record.owner}: "
                    f"measurement {differences[0]} differs"
                )
                + (f", and {len(differences) - 1} more" if len(differences) > 1 else "")
            )
        else:
            self._verified.add(record)

    def _summarize(self, shards: list[ShardRecord]) -> None:
        files = [file for shard in shards for file in shard.files if file.path]
        rows, size_bytes = sum(file.rows for file in files), sum(file.size_bytes for file in files)
        self._report(
            f"verified {quantity(len(shards), 'shard')}: {quantity(len(files), 'file')}, {quantity(rows, 'row')}, "
            f"{size_bytes} bytes; newly copied: {quantity(self._copied_files, 'file')}, {self._copied_bytes} bytes"
        )
        missing = [file for shard in shards for file in shard.files if not file.path]
        if missing:
            self._report(
                f"{quantity(len(missing), 'file')} with {quantity(sum(file.rows for file in missing), 'row')} "
                f"{'was' if len(missing) == 1 else 'were'} written before the -since time and "
                f"{'is' if len(missing) == 1 else 'are'} not in {self._directory.files.place}: "
                "restore an earlier backup first"
            )
        self._report("backup complete")


def file_paths(files: list[ListedFile]) -> list[str]:
    """Return the path of each file in its shard's backup directory. The paths stay distinct if case is ignored.

    Only file names get a suffix, so that outside readers find every measurement in the directory of its name.
    """
    directories = [escape_name(file.measurement) for file in files]
    spellings = Counter(map(folded, set(directories)))
    return [
        f"{directory}/{with_suffix(directory)}.{file.name}"
        if spellings[folded(directory)] > 1
        else f"{directory}/{file.name}"
        for directory, file in zip(directories, files, strict=True)
    ]


def _row_count(path: Path) -> int:
    try:
        return int(pq.read_metadata(path).num_rows)
    except (pa.ArrowException, OSError) as error:
        raise CorruptData(f"the copied file {path} cannot be read: {error}") from error


def _names(numbers: list[int]) -> str:
    return ", ".join(map(manifest_name, numbers))


def _identity_of(shard: ShardRecord, file: FileRecord) -> _FileIdentity:
    return _FileIdentity(shard.uuid, shard.id, *_listed(file))


def _listed(file: FileRecord | ListedFile) -> tuple[str, str, int, int, int]:
    return file.measurement, file.name, file.size_bytes, file.rows, file.modified_ns


def _is_copy_of(record: ShardRecord, opened: OpenedShard) -> bool:
    """Return True if a replica still has the files and the points that were copied."""
    has_files = record.uuid == opened.uuid and [*map(_listed, record.files)] == [*map(_listed, opened.files)]
    return has_files and record.digests == opened.digests
