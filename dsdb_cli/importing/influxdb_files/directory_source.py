"""The import source for InfluxDB directories. It converts metadata to statements and shards to points."""

from __future__ import annotations

import json
import time
from collections import Counter, defaultdict
from collections.abc import Iterator, Sequence
from contextlib import ExitStack, suppress
from dataclasses import replace
from itertools import groupby
from pathlib import Path
from typing import NamedTuple

from dsdb_cli.importing.influxdb_files.directories import enclosing_directory, find_files
from dsdb_cli.importing.influxdb_files.history import History
from dsdb_cli.importing.influxdb_files.lines import Totals, bodies
from dsdb_cli.importing.influxdb_files.missing_shards import shard_list
from dsdb_cli.importing.influxdb_files.opened_shard import has_changed_types, listed_fields, open_shard
from dsdb_cli.importing.influxdb_files.shard import ShardReader, Start
from dsdb_cli.importing.influxdb_files.shard_files import InfluxdbFiles, ShardFiles
from dsdb_cli.importing.influxdb_files.tombstones import FIRST_NS, LAST_NS
from dsdb_cli.importing.influxdb_files.tsm_file import BlockType
from dsdb_cli.importing.influxdb_files.v2.backups import has_backups, read_backups
from dsdb_cli.importing.influxdb_files.v2.data_directory import BOLT, data_root, read_data_directory
from dsdb_cli.importing.kinds import Input
from dsdb_cli.importing.lines import TOO_LARGE
from dsdb_cli.importing.names import recoding_note
from dsdb_cli.importing.options import SourceOptions
from dsdb_cli.importing.running_server.counts import Counted
from dsdb_cli.importing.schema import (
    Database,
    Policy,
    ShardDurations,
    define_databases,
    define_queries_and_users,
    describe_omissions,
    earlier_durations,
    is_copied,
)
from dsdb_cli.importing.source import InputProblem, Item, Note, Points, SourceError, Total
from dsdb_cli.output.table import counted
from dsdbd.model.field_type import FieldType

_TYPES = {
    BlockType.FLOAT: FieldType.FLOAT,
    BlockType.INTEGER: FieldType.INTEGER,
    BlockType.UNSIGNED: FieldType.INTEGER,
    BlockType.BOOLEAN: FieldType.BOOLEAN,
    BlockType.STRING: FieldType.STRING,
}


class Tally:
    """Accumulates the value counts and sums of each imported measurement, for verifying the import."""

    def __init__(self) -> None:
        self._measured: dict[tuple[str, str, str], Counted] = defaultdict(Counted)
        self._spans: dict[tuple[str, str], tuple[int, int]] = {}

    def add(self, database: str, policy: str, totals: Totals) -> None:
        """Add the value counts and sums of a batch of points to the totals of their measurements."""
        if not totals.keys:
            return
        first_ns, end_ns = self._spans.get((database, policy), (LAST_NS, FIRST_NS))
        self._spans[database, policy] = min(first_ns, totals.first_ns), max(end_ns, totals.last_ns + 1)
        for measurement, name, kind, count, total in totals.keys:
            found = self._measured[database, policy, measurement]
            found.fields[name] += count
            found.sum += total
            found.types.add((name, _TYPES[kind]))

    def totals(self) -> Iterator[Total]:
        """Yield the value counts and sums of each measurement, sorted by database, retention policy and name."""
        for (database, policy, name), found in sorted(self._measured.items()):
            yield found.total(database, policy, name, [self._spans[database, policy]])


def recognise(found: Input) -> bool:
    """Return True if the input is an InfluxDB data or backup directory. Raise SourceError if it is inside one."""
    with suppress(OSError):  # The next check reports an unreadable directory.
        if found.path.is_dir() and (data_root(found.path) or has_backups(found.path)):
            return True
    if found.path.is_dir() and _find(found.path, SourceOptions()) is not None:
        return True
    with suppress(OSError):
        if whole := found.path.parent if found.path.name == BOLT else enclosing_directory(found.path):
            raise SourceError(
                f"{found.location} is only part of an InfluxDB directory: import the whole directory, {whole}."
            )
    return False


def open_source(found: Input, options: SourceOptions) -> DirectorySource:
    """Return the source for an InfluxDB data directory or backup directory."""
    return DirectorySource(found.path, options)


def _find(path: Path, options: SourceOptions) -> InfluxdbFiles | None:
    try:
        if root := data_root(path):
            return read_data_directory(root, options)
        if has_backups(path):
            return read_backups(path, options)
        options.buckets.reject_for(str(path))
        files = find_files(path)
    except OSError as error:
        raise SourceError(f"Cannot read {error.filename or path}: {error.strerror or error}") from error
    if files is None and (path / "meta.00").exists():
        raise SourceError(f"{path} is a DSDB backup: restore it with 'dsdb restore {path}'.")
    return files


class _Position(NamedTuple):
    """The position at which an interrupted import of an InfluxDB directory resumes.

    It identifies a shard, the start of a batch of points in that shard, and the number of the batch's lines that were
    already copied. ``now_ns`` is the time at which the import started, which determines which points have expired.
    """

    now_ns: int
    database: str = ""
    policy: str = ""
    shard: int = 0
    series: int = 0
    first_ns: int = FIRST_NS
    lines: int = 0

    @property
    def target(self) -> tuple[str, str, int]:
        return self.database, self.policy, self.shard

    @property
    def start(self) -> Start:
        return Start(self.series, self.first_ns)


class _Selection:
    """The shards and metadata of an InfluxDB directory that the import options select.

    Each instance lists the files.
    """

    def __init__(self, path: Path, options: SourceOptions) -> None:
        files = _find(path, options)
        if files is None:
            raise SourceError(f"{path} no longer contains any InfluxDB files.")
        self._options = options
        self.shards = [shard for shard in files.shards if self._is_wanted(shard.database, shard.policy)]
        self.remarks = [remark.message for remark in files.remarks if self._is_wanted(remark.database, remark.policy)]
        listed = files.metadata.databases if files.metadata else []
        self.all_names = sorted({*(one.name for one in listed), *(shard.database for shard in files.shards)})
        self.databases = self._databases(listed)
        self.policies = {(one.name, policy.name): policy for one in self.databases for policy in one.policies}
        self.access = files.access
        self.is_partial = bool(options.database or options.retention_policy)
        self.users = files.metadata.users if files.metadata and not self.is_partial else []
        if self.is_partial and not self.policies:
            wanted = ".".join(filter(None, (options.database, options.retention_policy)))
            known = [f"{one.name}.{policy.name}" for one in listed if is_copied(one.name) for policy in one.policies]
            names = ", ".join(known or filter(is_copied, self.all_names)) or "nothing"
            raise SourceError(f'{path} has no database or retention policy "{wanted}"; it has {names}.')

    def _is_wanted(self, database: str, policy: str = "") -> bool:
        return not database or (
            is_copied(database)
            and self._options.database in ("", database)
            and (not policy or self._options.retention_policy in ("", policy))
        )

    def _databases(self, listed: Sequence[Database]) -> list[Database]:
        """Return the selected databases from the metadata, adding retention policies that are known only from files."""
        found = {database.name: database for database in listed if self._is_wanted(database.name)}
        for shard in self.shards:
            database = found.setdefault(shard.database, Database(shard.database, shard.policy))
            if all(policy.name != shard.policy for policy in database.policies):
                found[shard.database] = replace(database, policies=(*database.policies, Policy(shard.policy)))
        if self._options.retention_policy:
            for name, database in found.items():
                policies = tuple(policy for policy in database.policies if self._is_wanted(name, policy.name))
                found[name] = replace(database, policies=policies, continuous_queries=())
        return list(found.values())


class DirectorySource:
    """An import source that reads an InfluxDB data directory or backup directory."""

    def __init__(self, path: Path, options: SourceOptions) -> None:
        self._path = path
        self._options = options
        self._now_ns = time.time_ns()
        self._remarks: list[InputProblem | Note] = []
        self._reported: set[InputProblem | Note] = set()
        self._histories: dict[int, History] = {}
        self._recoded = ""
        self._tally = Tally()
        self._tallied: dict[ShardFiles, int] = {}
        """The size in bytes of each fully imported shard. ``_tally`` has counted all fields in these shards."""

    def read(self, after: str = "") -> Iterator[Item]:
        """Yield the DDL statements and then the points, shard by shard, resuming after the position ``after``."""
        position = _Position(*json.loads(after)) if after else _Position(self._now_ns)
        self._now_ns = position.now_ns
        self._tally, self._tallied = Tally(), {}
        selection = _Selection(self._path, self._options)
        # The saved progress of an interrupted import already includes these errors.
        yield from (remark for remark in selection.remarks if not after or isinstance(remark, Note))
        yield from define_databases(selection.databases)
        sizes = {shard.target: shard.size_bytes or 1 for shard in selection.shards}
        before, total = 0, sum(sizes.values())
        for target, found in groupby(selection.shards, lambda shard: shard.target[:2]):
            shards, policy = list(found), selection.policies[target]
            is_due = target >= position.target[:2] and bool(earlier_durations(policy))
            durations = ShardDurations(target[0], policy, is_due and has_changed_types(shards))
            of_shards = {
                number: durations.of_groups.get(one.id, 0) for one in policy.groups for number in one.shard_ids
            }
            for shard in shards:
                if shard.target >= position.target:
                    yield from durations.switch_to(of_shards.get(shard.number, 0))
                    start_position = (
                        position if shard.target == position.target else _Position(self._now_ns, *shard.target)
                    )
                    for points in self._points(shard, policy, start_position):
                        yield from self._new_remarks()
                        yield replace(points, read=(before + points.read * sizes[shard.target]) / total)
                    yield from self._new_remarks()
                before += sizes[shard.target]
            yield from durations.restore()
        yield from define_queries_and_users(selection.databases, selection.users)
        omits_users = selection.is_partial and selection.access is None
        yield from describe_omissions(selection.databases, selection.all_names, omits_users)
        if selection.access is not None:
            yield from selection.access.define(self._options)
        yield from self._final_notes()

    def totals(self) -> Iterator[Total]:
        """Rescan the InfluxDB directory, and return each measurement's value counts and sums for verifying the import.

        Decoding everything twice would make an import a third slower, so the totals collected during the import are
        reused where possible. They are reused for a retention policy if the import read exactly the shards that the
        rescan finds, including every measurement, field and type in their indexes. Any other retention policy is read
        again.
        """
        selection = _Selection(self._path, self._options)
        listed = {shard: shard.size_bytes for shard in selection.shards}
        doubtful = {shard.target[:2] for shard, _ in listed.items() ^ self._tallied.items()}
        selection.shards = [shard for shard in listed if shard.target[:2] in doubtful]
        copied = [one for one in self._tally.totals() if (one.database, one.retention_policy) not in doubtful]
        found = [*copied, *self._count(selection, None)]
        return iter(sorted(found, key=lambda total: (total.database, total.retention_policy)))

    def totals_before(self, position: str) -> Iterator[Total]:
        """Return the counts and sums of the values that an interrupted import had copied when it saved ``position``."""
        return self._count(_Selection(self._path, self._options), _Position(*json.loads(position)))

    def _count(self, selection: _Selection, end: _Position | None) -> Iterator[Total]:
        tally = Tally()
        for shard in selection.shards:
            if end is not None and shard.target > end.target:
                break
            first_ns = self._first_ns(selection.policies[shard.target[:2]], end.now_ns if end else self._now_ns)
            with ExitStack() as opened:
                layers, _ = open_shard(shard, opened, lambda *_: None)  # The import has reported any corrupt files.
                for batch in ShardReader(layers, first_ns, self._options.to_ns, lambda *_: None).batches(Start()):
                    is_last = end is not None and (shard.target, batch.start) >= (end.target, end.start)
                    tally.add(shard.database, shard.policy, batch.cells.totals(end.lines if end and is_last else None))
                    if end is None:  # Values that can never be stored must not prevent resuming.
                        tally.add(shard.database, shard.policy, batch.cells.skipped)
                    if is_last:
                        break
        return tally.totals()

    def _first_ns(self, policy: Policy, now_ns: int) -> int:
        return max(self._options.since_ns, now_ns - policy.duration_ns if policy.duration_ns else FIRST_NS)

    def _points(self, shard: ShardFiles, policy: Policy, start_position: _Position) -> Iterator[Points]:
        """Yield the points of a shard from ``start_position``. ``Points.read`` is the fraction read so far."""
        first_ns, done = self._first_ns(policy, self._now_ns), start_position.lines
        place = f"{shard.database}.{shard.policy}"
        size_bytes, copied = shard.size_bytes, set()
        with ExitStack() as opened:
            layers, history = open_shard(shard, opened, self._report)
            self._histories[shard.number] = replace(history, files=[])
            reader = ShardReader(layers, first_ns, self._options.to_ns, self._report)
            for batch in reader.batches(start_position.start):
                position = start_position._replace(series=batch.start.series, first_ns=batch.start.first_ns)
                lines, totals = batch.cells.lines(), batch.cells.totals()
                self._tally.add(shard.database, shard.policy, totals)
                copied |= {key[:3] for key in totals.keys}
                self._recoded = self._recoded or batch.cells.recoded
                for problem in batch.cells.problems:
                    self._remark_once(InputProblem(place, problem))
                self._tally.add(shard.database, shard.policy, batch.cells.skipped)
                self._remarks += _skipped_values(shard, batch.cells.skipped)
                del batch  # Free the decoded values, which use more memory than the line protocol.
                for body, count in bodies(lines, done):
                    done += count
                    text = json.dumps(position._replace(lines=done))
                    yield Points(*shard.target[:2], body, count, text, read=reader.share_read, ordered=False)
                done = 0
            if start_position.start == Start() and copied >= listed_fields(layers, first_ns, self._options.to_ns):
                self._tallied[shard] = size_bytes
            if reader.has_older and first_ns > self._options.since_ns:
                self._remark_once(policy.expiry_note(shard.database))

    def _final_notes(self) -> Iterator[Note]:
        histories = self._histories.items()
        if shards := [number for number, history in histories if history.uses_older]:
            yield Note(
                f"The newest backup does not have all files of {shard_list(shards)}, so older backups were read as "
                "well. Backups do not list removed files, so points that were deleted between two backups can "
                "reappear. If the newest backup is a full backup, importing it alone avoids this."
            )
        if shards := [number for number, history in histories if history.may_restore]:
            yield Note(
                f"An older backup contains points of {shard_list(shards)} that are missing from a newer, "
                "compacted file. These points were copied, because the newer backup may have been made with "
                "-start or -end. If you had deleted some of them in InfluxDB, they are back. To see what "
                "the same condition matches now, including points written since, use EXPLAIN DELETE."
            )
        if shards := [number for number, history in histories if history.omits_older]:
            yield Note(
                f"Not copied: points of {shard_list(shards)} that were deleted between an older and a newer "
                "backup. To copy them as well, import a directory that has only the older backups."
            )
        if self._recoded:
            yield recoding_note(self._recoded)

    def _new_remarks(self) -> Iterator[InputProblem | Note]:
        remarks, self._remarks = self._remarks, []
        yield from remarks

    def _remark_once(self, remark: InputProblem | Note) -> None:
        if remark not in self._reported:
            self._reported.add(remark)
            self._remarks.append(remark)

    def _report(self, file: str, offset: int, cause: str) -> None:
        self._remarks.append(InputProblem(f"{file}, byte {offset}" if offset else file, cause))


def _skipped_values(shard: ShardFiles, skipped: Totals) -> Iterator[InputProblem]:
    counts: Counter[tuple[str, str, BlockType]] = Counter()
    for key in skipped.keys:
        counts[key[:3]] += key.values
    for (measurement, name, kind), count in counts.items():
        reason = TOO_LARGE if kind is BlockType.UNSIGNED else "infinite or NaN"
        yield InputProblem(
            f"{shard.database}.{shard.policy}.{measurement}, shard {shard.number}",
            f'{counted(count, "value")} of the field "{name}" {"is" if count == 1 else "are"} {reason}',
        )
