"""`dsdb restore`: checks a backup's files, writes their rows into a running cluster, and verifies the result."""

from __future__ import annotations

import time
from collections import defaultdict
from typing import TYPE_CHECKING, NamedTuple

import msgspec
import numpy as np
from msgspec.structs import replace

from dsdb_cli.errors import RequestRejected, ShellError
from dsdb_cli.server.causes import Cause, has_cause, merged_reason
from dsdb_tools.backup.gaps import GAP_ADVICE, Gaps, gap_warning, replica_warnings, salvaged
from dsdb_tools.backup.point_in_time import changed_options, covers, databases_at, parts_at
from dsdb_tools.backup.shard import open_stored, paths_of
from dsdb_tools.backup.verify import checked_digests, open_backup, open_directory
from dsdbd.cluster.load.batched import in_groups
from dsdbd.coordinator.backup.access import NEEDS_UPGRADE
from dsdbd.coordinator.backup.manifest import (
    Contents,
    DatabaseEntry,
    DeleteEntry,
    Scope,
    add_digests,
    copy_fingerprint,
    differing,
    grid_digests,
)
from dsdbd.coordinator.backup.restore_plan import Compared, Preparation, Prepared
from dsdbd.errors import CorruptData
from dsdbd.influxql import ast
from dsdbd.influxql.format.expressions import to_text
from dsdbd.meta.state.tokens import parts_of
from dsdbd.model.columns import Batch
from dsdbd.model.encoding.batch_codec import encode_batch
from dsdbd.text.counts import quantity

if TYPE_CHECKING:
    from collections.abc import Callable, Iterator

    from dsdb_tools.backup.client import BackupClient
    from dsdb_tools.backup.flags import RestoreOptions
    from dsdb_tools.backup.point_in_time import RestorePoint, ShardPart
    from dsdbd.coordinator.backup.manifest import Digests, Manifest, ShardRecord
    from dsdbd.model.columns import Points
    from dsdbd.storage.shard.replica import Replica

_SETTLE_S = 30.0
"""How long a restore waits for anti-entropy repair to reach all shard owners before it reports rows as missing."""
_POLL_S = 1.0
_SHARDS_PER_REQUEST = 128


class _Drop(msgspec.Struct):
    reason: str
    count: int


class _WriteResult(msgspec.Struct):
    dropped: list[_Drop]


class _PolicyDigests(msgspec.Struct):
    digests: dict[str, str]


class _EncodedRows(NamedTuple):
    """A batch of backed-up rows from one measurement, encoded for one restore request."""

    row_count: int
    body: bytes


class Restore:
    """One run of `dsdb restore`; ``report`` receives each line of its progress."""

    def __init__(self, options: RestoreOptions, client: BackupClient, report: Callable[[str], None]) -> None:
        self._options = options
        self._client = client
        self._report = report
        self._directory = open_directory(options)
        self._dropped: dict[str, int] = defaultdict(int)
        self._rows = 0
        self._is_size_limited = False
        self._created: set[str] = set()
        self._verdicts: list[str] = []
        """The results of the verification, which are reported only if nothing at all is missing."""

    def run(self) -> None:
        """Run the restore. Raises ShellError, CorruptData, NotFound or OSError.

        Rows that were stored before an error are kept. Rerunning an interrupted restore completes it.
        """
        path, database = "/cluster/restore/ended", self._options.new_database or self._options.scope.database
        with self._client.reporting(path, path, self._directory.files.place, database):
            self._run()

    def _run(self) -> None:
        with open_backup(self._directory, self._options, self._report) as moment:
            parts, gaps, doubts = self._plan(moment)
            for gap in (*gaps, *doubts):
                self._report(gap_warning(gap))
            self._restore(moment, salvaged(parts, gaps))
        warnings = list(replica_warnings(parts))
        for warning in warnings:
            self._report(warning)
        if gaps:
            raise ShellError(
                "\n  ".join(["the restored rows are kept, but the backups cannot supply:", *gaps]) + f"\n{GAP_ADVICE}"
            )
        if warnings:
            self._report("restore complete: the cluster has every row of the backup, but see the warning above")
            return
        for verdict in self._verdicts:
            self._report(verdict)
        self._report("restore complete")

    def _restore(self, moment: RestorePoint, parts: list[ShardPart]) -> None:
        shards = [part.record for part in parts]
        if not any(file.rows for shard in shards for file in shard.files if file.path):
            raise ShellError(
                f"{self._directory.shown(moment.number)} holds no points in the selected scope; nothing was restored"
            )
        self._prepare(moment, shards)
        self._report(f"Restoring from backup {self._pattern()}")
        sent: dict[tuple[str, str], list[Digests]] = defaultdict(list)
        try:
            for part in parts:
                target = self._target(part.record)
                sent[target].append(self._send_shard(part, target))
        except BaseException:
            self._report(
                f"the restore stopped after {quantity(self._rows, 'row')}; the restored rows are kept, so rerun "
                "the same restore to add the rest"
            )
            raise
        for reason, count in self._dropped.items():
            self._report(f"{quantity(count, 'row')} {'was' if count == 1 else 'were'} not stored: {reason}")
        compared = [self._verify(target, add_digests(digests), parts) for target, digests in sent.items()]
        files = sum(1 for shard in shards for file in shard.files if file.path)
        if (stored := sum(file.rows for shard in shards for file in shard.files if file.path)) != self._rows:
            self._report(
                f"the backup's files have {quantity(stored, 'row')}, which yielded {quantity(self._rows, 'row')} to "
                "restore: shared files have one row per field value, and files can hold overwritten or deleted rows"
                + ("" if self._options.at_ns is None else ", or rows written after the -at time")
            )
        self._report(
            f"restored {quantity(len(shards), 'shard')}: {quantity(files, 'file')}, {quantity(self._rows, 'row')}"
        )
        self._require_all_rows(compared)
        if self._options.at_ns is not None and (newer := self._count_overwritten(parts, self._options.at_ns)):
            raise ShellError(
                f"{quantity(newer, 'value')} in this cluster {'was' if newer == 1 else 'were'} written again after the "
                "-at time, and a restore never replaces newer values. To recover the older values, restore under a "
                "new name with -newdb."
            )

    def _require_all_rows(self, compared: list[Compared]) -> None:
        """Raise ShellError if the cluster lacks any of the rows that were sent, apart from expired ones."""
        dropped = sum(self._dropped.values())
        if dropped == self._rows:
            raise ShellError("no rows were stored")
        if any(has_cause(reason, Cause.OTHER_RESOLUTION) for reason in self._dropped):
            raise ShellError("the restore is incomplete, because some rows collide with downsampled data")
        if refused := sum(count for reason, count in self._dropped.items() if not has_cause(reason, Cause.EXPIRED)):
            raise ShellError(
                f"the cluster rejected {refused} of {quantity(self._rows, 'row')} for the reasons above; remove the "
                "cause and run the same restore again"
            )
        missing = sum(policy.missing for policy in compared) - dropped
        deleted = sum(policy.deleted for policy in compared)
        if missing > 0:
            first = "remove the MAX SIZE that is reported above, and " if self._is_size_limited else ""
            raise ShellError(
                f"the cluster is missing {missing} of {quantity(self._rows, 'row')}; {first}run the same restore again"
            )
        if deleted:
            raise ShellError(
                f"{deleted} of {quantity(self._rows, 'row')} {'remains' if deleted == 1 else 'remain'} deleted, "
                "because the data was deleted in this cluster after it was written. To recover deleted rows, "
                "restore under a new name with -newdb."
            )

    # --- preparation

    def _plan(self, moment: RestorePoint) -> tuple[list[ShardPart], list[str], list[str]]:
        """Select the rows to restore and check their files. Return them with the gaps and the lesser doubts."""
        scope, at_ns = self._options.scope, self._options.at_ns
        gaps = Gaps(self._directory.files, moment, scope, at_ns or 0)
        parts = parts_at(moment, scope, at_ns, gaps.has_later_rows)
        self._check_files([part.record for part in parts])
        is_current = moment.last.taken_ns < (at_ns or 0) and self._is_current(moment.last)
        return parts, gaps.find(parts, is_current=is_current), gaps.doubts

    def _is_current(self, manifest: Manifest) -> bool:
        """Return True if this is the backed-up cluster, and the selected shards have not changed since the backup."""
        scope = self._options.scope
        copies = [one for one in manifest.shards if covers(scope, Scope(one.database, one.policy, one.id))]
        try:
            now = self._client.call("GET", "/cluster/backup", Contents, msgspec.structs.asdict(scope))
            places = [{(one.id, one.database, one.policy) for one in some} for some in (now.shards, copies)]
            if now.cluster_id != manifest.cluster_id or places[0] != places[1]:
                return False
            for some in in_groups(copies, _SHARDS_PER_REQUEST):
                body = msgspec.json.encode(
                    {
                        one.id: copy_fingerprint(one.uuid, one.files, bytes(one.tombstones), one.digests or {})
                        for one in some
                    }
                )
                found = self._client.call("POST", "/cluster/backup/unchanged", dict[int, list[DeleteEntry]], body=body)
                if len(found) < len(some):
                    return False
        except RequestRejected:
            return False
        return True

    def _check_files(self, shards: list[ShardRecord]) -> None:
        """Checksum every file. Raises CorruptData, which lists all missing and corrupt files."""
        problems = []
        for shard in shards:
            with self._directory.files.near(paths_of(shard)) as near:
                problems += self._directory.damages(shard, near)
        if problems:
            raise CorruptData("\n".join([*problems, "nothing was restored"]))
        missing = sum(1 for shard in shards for file in shard.files if not file.path)
        if missing:
            self._report(
                f"this backup omits {quantity(missing, 'older file')}, because it was taken with -since: also "
                "restore an earlier backup"
            )

    def _prepare(self, moment: RestorePoint, shards: list[ShardRecord]) -> None:
        """Create the databases, retention policies, continuous queries and users that the cluster does not have."""
        scope = self._options.scope
        policies = {shard.policy for shard in shards} if scope.shard else {scope.retention} - {""}
        databases = [
            DatabaseEntry(
                database.name,
                [policy for policy in database.policies if not policies or policy.name in policies],
                [] if policies else database.continuous_queries,
                database.options,
            )
            for database in databases_at(moment)
            if scope.database in ("", database.name)
        ]
        preparation = Preparation(databases, [] if scope.database else moment.earlier.users, self._options.new_database)
        if (access := moment.earlier.access) and not self._options.new_database:
            places = {(database.name, policy.name) for database in databases for policy in database.policies}
            preparation = replace(preparation, access=access.within(places, with_tokens=not scope.database))
        prepared = self._send_metadata(preparation)
        for item in prepared.made:
            self._report(f"created {item}")
        for sentence in prepared.kept:
            self._report(sentence)
            self._is_size_limited |= has_cause(sentence, Cause.SIZE_LIMITED)
        for database in databases:
            if f"database {self._options.new_database or database.name}" in prepared.made:
                self._created.add(database.name)
            if f"database {database.name}" in prepared.made:
                self._report_privileges(moment.earlier, database.name, prepared)
        for name in sorted(self._created & changed_options(moment)):
            self._report(
                f"the options of {name} were changed between the two backups, so each has its earlier value if it had "
                "one, and otherwise its later value; check them with SHOW OPTIONS"
            )
        if self._options.new_database and any(database.continuous_queries for database in databases):
            self._report("continuous queries refer to databases by name, so they are not restored under a new name")

    def _send_metadata(self, preparation: Preparation) -> Prepared:
        try:
            return self._client.call("POST", "/cluster/restore", Prepared, body=msgspec.json.encode(preparation))
        except RequestRejected as error:
            if not (preparation.access and has_cause(error.message, Cause.NO_TOKENS)):
                raise
        self._report(NEEDS_UPGRADE)
        return self._send_metadata(replace(preparation, access=msgspec.UNSET))

    def _report_privileges(self, manifest: Manifest, database: str, prepared: Prepared) -> None:
        """Report the privileges that a recreated database lacks. They may have been revoked, so none is granted."""
        grants = [
            to_text(ast.Grant(ast.Privilege[held.name], database, user.name))
            for user in manifest.users
            if (held := user.privileges.get(database)) and f"user {user.name}" not in prepared.made
        ]
        grants += [
            to_text(ast.GrantToken(ast.Access(ast.Privilege[held.name], *parts_of(scope)), token.name))
            for token in (manifest.access.tokens if manifest.access else ())
            for scope, held in token.privileges.items()
            if parts_of(scope)[0] == database and f"token {token.name}" not in prepared.made
        ]
        if grants:
            self._report(f"privileges on {database} are not restored; to grant them again, run: {'; '.join(grants)}")
        elif manifest.scope.database or manifest.scope.shard:
            self._report(f"this backup has no users or privileges; if users need access to {database}, use GRANT")

    def _pattern(self) -> str:
        scope = self._options.scope
        return f"{self._directory.files.place}/" + ".".join(
            part for part in (scope.database, scope.retention, "*") if part
        )

    def _target(self, shard: ShardRecord) -> tuple[str, str]:
        return self._options.new_database or shard.database, shard.policy

    # --- rows

    def _send_shard(self, part: ShardPart, target: tuple[str, str]) -> Digests:
        """Send a backed-up shard's rows to the cluster, and return the digests of all its points for verification."""
        shard = part.record
        self._report(f"restoring db={target[0]} rp={target[1]} shard={shard.id}")
        with open_stored(self._directory.files, shard) as replica:
            digests = checked_digests(replica, shard)
            for name in sorted(digests):
                for rows in _encoded_rows(replica, part, name):
                    self._send(rows, target, shard)
            # A shard group that ended early also stores rows that its successor supplies.
            if any(len(rows) for name in digests for rows in replica.export(name, min_ns=shard.end_ns)):
                return grid_digests(replica.digests(max_ns=shard.end_ns - 1))
        return digests

    def _send(self, rows: _EncodedRows, target: tuple[str, str], shard: ShardRecord) -> None:
        parameters = {"database": target[0], "retention": target[1], "consistency": self._options.consistency}
        if shard.downsampled_ns:
            parameters["downsampled"] = f"{shard.start_ns},{shard.end_ns},{shard.downsampled_ns}"
        answer = self._client.call("POST", "/cluster/restore/points", _WriteResult, parameters, rows.body)
        self._rows += rows.row_count
        for drop in answer.dropped:
            self._dropped[merged_reason(drop.reason, self._dropped)] += drop.count

    # --- verification

    def _verify(self, target: tuple[str, str], expected: Digests, parts: list[ShardPart]) -> Compared:
        """Compare a restored retention policy with the rows that were sent, and count the missing and deleted rows.

        Equal digests prove that all rows are present. The digests differ if the retention policy also has other points.
        Each row is then looked up, with retries for up to _SETTLE_S, because repair may still be delivering rows to an
        owner.
        """
        parameters = {"database": target[0], "retention": target[1]}
        deadline_s = time.monotonic() + _SETTLE_S
        while True:
            digests = self._client.call("GET", "/cluster/restore/digests", _PolicyDigests, parameters).digests
            differences = differing(expected, digests)
            if not differences:
                self._verdicts.append(f"verified {target[0]}.{target[1]}: its digests match the backup")
                return Compared()
            compared = self._compare(target, set(differences) & expected.keys(), parts)
            if not compared.missing and not compared.deleted:
                self._verdicts.append(f"verified {target[0]}.{target[1]}: all restored rows are present")
            if compared.missing <= sum(self._dropped.values()) or time.monotonic() > deadline_s:
                return compared
            time.sleep(_POLL_S)

    def _compare(self, target: tuple[str, str], measurements: set[str], parts: list[ShardPart]) -> Compared:
        parameters = {"database": target[0], "retention": target[1]}
        answers = []
        for part in parts:
            if self._target(part.record) == target:
                with open_stored(self._directory.files, part.record) as replica:
                    answers += [
                        self._client.call("POST", "/cluster/restore/compare", Compared, parameters, rows.body)
                        for name in sorted(measurements)
                        for rows in _encoded_rows(replica, part, name)
                    ]
        return Compared(sum(answer.missing for answer in answers), sum(answer.deleted for answer in answers))

    def _count_overwritten(self, parts: list[ShardPart], at_ns: int) -> int:
        """Return the number of restored values that newer values hide, in the databases that already existed."""
        count = 0
        for part in (one for one in parts if one.record.database not in self._created):
            parameters = dict(zip(("database", "retention"), self._target(part.record), strict=True))
            with open_stored(self._directory.files, part.record) as replica:
                for points in (points for name in replica.measurements() for points in _rows(replica, part, name)):
                    for key, column in points.fields.items():
                        # With this version, a value is missing unless the cluster has one that was written later.
                        values = replace(points, fields={key: column}, versions=np.full(len(points), at_ns + 1))
                        rows = _encoded(values if column.valid is None else values.select(np.flatnonzero(column.valid)))
                        if rows.row_count:
                            found = self._client.call(
                                "POST", "/cluster/restore/compare", Compared, parameters, rows.body
                            )
                            count += rows.row_count - found.missing - found.deleted
        return count


def _rows(replica: Replica, part: ShardPart, measurement: str) -> Iterator[Points]:
    """Yield a measurement's rows to restore, with their versions and without deleted rows, in request batches."""
    # The newest version of a value may be too new, so the cluster merges the versions after they have been selected.
    for exported in replica.export(
        measurement, min_ns=part.record.start_ns, max_ns=part.max_ns, with_overwritten=part.newest is not None
    ):
        yield from part.restored(exported)


def _encoded_rows(replica: Replica, part: ShardPart, measurement: str) -> Iterator[_EncodedRows]:
    return map(_encoded, _rows(replica, part, measurement))


def _encoded(points: Points) -> _EncodedRows:
    return _EncodedRows(len(points), encode_batch(Batch(points.newest_version(0), (points,))))
