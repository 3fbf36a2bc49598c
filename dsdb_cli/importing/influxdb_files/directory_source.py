"""The source for a directory of InfluxDB 1.x: its metadata become statements, its shards points."""

from __future__ import annotations

import json
import time
from collections import deque
from collections.abc import Iterator
from contextlib import ExitStack, suppress
from dataclasses import replace
from itertools import chain, islice
from pathlib import Path
from typing import NamedTuple

from dsdb_cli.importing.influxdb_files.directories import InfluxdbFiles, ShardFiles, directory_around, find_files
from dsdb_cli.importing.influxdb_files.layers import sort_files
from dsdb_cli.importing.influxdb_files.lines import bodies
from dsdb_cli.importing.influxdb_files.metadata import read_metadata
from dsdb_cli.importing.influxdb_files.number_blocks import DamagedBlock
from dsdb_cli.importing.influxdb_files.shard import ShardReader, Start
from dsdb_cli.importing.influxdb_files.tally import Tally
from dsdb_cli.importing.influxdb_files.tombstones import FIRST_NS
from dsdb_cli.importing.influxdb_files.write_ahead_log import WriteAheadLog
from dsdb_cli.importing.kinds import Input
from dsdb_cli.importing.options import SourceOptions
from dsdb_cli.importing.schema import Database, Policy, User, define_databases, define_queries_and_users, is_copied
from dsdb_cli.importing.source import Item, Mistake, Note, Points, SourceError, Total


def recognise(found: Input) -> bool:
    """Whether the input is a directory with files of InfluxDB. Raises SourceError for a part of one."""
    if found.path is None:
        return False
    if found.path.is_dir() and _find(found.path) is not None:
        return True
    with suppress(OSError):
        if whole := directory_around(found.path):
            raise SourceError(f"{found.location} is a part of what InfluxDB stores: import the whole of it, {whole}.")
    return False


def open_source(found: Input, options: SourceOptions) -> DirectorySource:
    """The source for a directory that was recognised."""
    assert found.path is not None
    files = _find(found.path)
    assert files is not None
    return DirectorySource(found.path, files, options, time.time_ns())


def _find(path: Path) -> InfluxdbFiles | None:
    try:
        files = find_files(path)
    except OSError as error:
        raise SourceError(f"Cannot read {error.filename or path}: {error.strerror or error}") from error
    if files is None and (path / "meta.00").exists():
        raise SourceError(f"{path} is a backup of DSDB: 'dsdb restore {path}' brings it back.")
    return files


class _Place(NamedTuple):
    """How far an import is: in a shard, a group of its log, the beginning of a batch there, and lines of that batch.

    ``now_ns`` is the time at which the import began: it decides which points are too old.
    """

    now_ns: int
    database: str = ""
    policy: str = ""
    shard: int = 0
    group: int = 0
    series: int = 0
    first_ns: int = FIRST_NS
    lines: int = 0

    @property
    def target(self) -> tuple[str, str, int]:
        """The shard."""
        return self.database, self.policy, self.shard


class DirectorySource:
    """Reads one directory."""

    def __init__(self, path: Path, files: InfluxdbFiles, options: SourceOptions, now_ns: int) -> None:
        self._path = path
        self._files = files
        self._options = options
        self._now_ns = now_ns
        self._remarks: list[Mistake | Note] = []
        self._expired: set[str] = set()
        self._tally = Tally()
        self._is_all_read = False
        self._shards = [shard for shard in files.shards if self._is_wanted(shard.database, shard.policy)]

    def read(self, after: str = "") -> Iterator[Item]:
        """Read statements, then points, shard by shard."""
        place = _Place(*json.loads(after)) if after else _Place(self._now_ns)
        databases, users = self._schema()
        self._tally = Tally()
        if after:
            self._remarks.clear()
        else:
            yield from self._files.remarks
            yield from self._new_remarks()
            yield from define_databases(databases)
        kept_ns = {(one.name, policy.name): policy.duration_ns for one in databases for policy in one.policies}
        sizes = [shard.size_bytes or 1 for shard in self._shards]
        for number, shard in enumerate(self._shards):
            target = (shard.database, shard.policy, shard.number)
            if target < place.target:
                continue
            begin = place if target == place.target else _Place(place.now_ns, *target)
            for points in self._shard(shard, begin, kept_ns[target[:2]]):
                yield from self._new_remarks()
                yield replace(points, read=(sum(sizes[:number]) + points.read * sizes[number]) / sum(sizes))
            yield from self._new_remarks()
        yield from define_queries_and_users(databases, users)
        self._is_all_read = not after

    def totals(self) -> Iterator[Total]:
        """The totals of each measurement. What an earlier run has read is read once more."""
        if not self._is_all_read:
            deque(self.read(), maxlen=0)
        return self._tally.totals()

    def totals_before(self, position: str) -> Iterator[Total]:
        """Return the totals of the values that an import has copied when it reaches ``position``."""
        end = _Place(*json.loads(position))
        self._now_ns = end.now_ns
        for item in self.read():
            if isinstance(item, Points) and _Place(*json.loads(item.position)) >= end:
                break
        return self._tally.totals()

    def _new_remarks(self) -> Iterator[Mistake | Note]:
        remarks, self._remarks = self._remarks, []
        yield from remarks

    def _report(self, file: str, offset: int, cause: str) -> None:
        self._remarks.append(Mistake(f"{file}, byte {offset}" if offset else file, cause))

    # --- metadata

    def _is_wanted(self, database: str, policy: str = "") -> bool:
        wanted = self._options
        return (
            is_copied(database)
            and wanted.database in ("", database)
            and (not policy or wanted.retention_policy in ("", policy))
        )

    def _schema(self) -> tuple[list[Database], list[User]]:
        """What the metadata say, and policies that only have points."""
        databases, users = self._metadata()
        found = {database.name: database for database in databases if self._is_wanted(database.name)}
        for shard in self._shards:
            database = found.setdefault(shard.database, Database(shard.database, shard.policy))
            if all(policy.name != shard.policy for policy in database.policies):
                found[shard.database] = replace(database, policies=(*database.policies, Policy(shard.policy)))
        if self._options.retention_policy:
            for name, database in found.items():
                policies = tuple(policy for policy in database.policies if self._is_wanted(name, policy.name))
                found[name] = replace(database, policies=policies, continuous_queries=())
        return list(found.values()), [] if self._options.database or self._options.retention_policy else users

    def _metadata(self) -> tuple[list[Database], list[User]]:
        unknown = "continuous queries, users and the durations of policies are not known"
        if self._files.metadata is None:
            self._report(str(self._path), 0, f"the metadata are missing, so {unknown}")
            return [], []
        try:
            return read_metadata(self._files.metadata.read_bytes())
        except (DamagedBlock, OSError) as error:
            self._report(str(self._files.metadata), 0, f"the metadata cannot be read, so {unknown}: {error}")
            return [], []

    # --- points

    def _shard(self, shard: ShardFiles, begin: _Place, kept_ns: int) -> Iterator[Points]:
        """The points of a shard from ``begin`` on; ``read`` is the share of the shard."""
        oldest_ns = begin.now_ns - kept_ns if kept_ns else FIRST_NS
        first_ns = max(self._options.since_ns, oldest_ns)
        with ExitStack() as opened:
            tsm_files, log = sort_files(shard.open(opened, self._report), self._report)
            # Most logs are one group. Each further one may have newer values for the points before it.
            groups = WriteAheadLog(log, self._report).groups()
            first_groups = list(islice(groups, 2))
            if len(first_groups) > 1:
                self._tally.leave_out((shard.database, shard.policy))
            for number, group in enumerate(chain(first_groups or [None], groups)):
                if number < begin.group:
                    continue
                layers = [*(tsm_files if number == 0 else ()), *([group] if group else ())]
                reader = ShardReader(layers, first_ns, self._options.to_ns, self._report)
                start = begin if number == begin.group else begin._replace(group=number, series=0, first_ns=FIRST_NS)
                for points in self._points(reader, start):
                    yield replace(points, ordered=len(first_groups) > 1)
                if reader.has_older and first_ns == oldest_ns:
                    self._note_expired(shard, kept_ns)

    def _points(self, reader: ShardReader, begin: _Place) -> Iterator[Points]:
        done = begin.lines
        for batch in reader.batches(Start(begin.series, begin.first_ns)):
            place = begin._replace(series=batch.start.series, first_ns=batch.start.first_ns)
            self._tally.add((begin.database, begin.policy), begin.shard, batch.written)
            if batch.written.skipped:
                cause = f"{batch.written.skipped} values are infinite or no numbers, or integers above {(1 << 63) - 1}"
                self._remarks.append(Mistake(f"{begin.database}.{begin.policy}, shard {begin.shard}", cause))
            for body in bodies(batch.written.lines, done):
                done += body.length
                position = json.dumps(place._replace(lines=done))
                yield Points(begin.database, begin.policy, body.text, body.length, position, read=reader.share_read)
            done = 0

    def _note_expired(self, shard: ShardFiles, kept_ns: int) -> None:
        name = f"{shard.database}.{shard.policy}"
        if name not in self._expired:
            self._expired.add(name)
            days = kept_ns / 86_400_000_000_000
            self._remarks.append(Note(f"{name} keeps points for {days:g} days: older ones are left out."))
