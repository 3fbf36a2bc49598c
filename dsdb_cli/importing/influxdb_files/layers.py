"""Classifies and orders the files of an InfluxDB shard: TSM files, their tombstones, and WAL segments."""

from __future__ import annotations

import re
from collections.abc import Iterable
from pathlib import PurePath
from typing import TypeAlias

from dsdb_cli.importing.influxdb_files.shard_files import OpenFile
from dsdb_cli.importing.influxdb_files.tombstones import Deleted, read_tombstones
from dsdb_cli.importing.influxdb_files.tsm_file import CorruptTsmFile, TsmFile
from dsdb_cli.importing.influxdb_files.write_ahead_log import Report, WalGroup

Layer = TsmFile | WalGroup
"""A source of blocks in key order."""

Order: TypeAlias = "tuple[int, int]"
"""The generation and the sequence number of a TSM file. A later file has newer values."""

_TSM = re.compile(r"(\d+)-(\d+)\.tsm(?:\.bad)?")  # influxd renames a file that it cannot open
_TOMBSTONE = re.compile(r"(\d+)-(\d+)\.tombstone")
_LOG = re.compile(r"_(\d+)\.wal")
_UNKNOWN_DATA = re.compile(r".*\.(tsm|tombstone|wal)\b(?!.*\.tmp$).*")
"""Matches files that may contain points or deletes. Temporary files are the incomplete output of a compaction."""


def read_files(
    files: Iterable[OpenFile], report: Report
) -> tuple[dict[Order, TsmFile], dict[Order, Deleted], list[OpenFile]]:
    """Return the TSM files in order, all tombstones, and the WAL segments in order. Unreadable files are reported."""
    tsm_files: dict[Order, OpenFile] = {}
    deleted: dict[Order, Deleted] = {}
    log: dict[int, OpenFile] = {}
    for each in files:
        name = PurePath(each.name).name
        if found := _TSM.fullmatch(name):
            if tsm_files.setdefault((int(found[1]), int(found[2])), each) is not each:
                report(
                    each.name,
                    0,
                    "the file was skipped because another file has the same generation and sequence number",
                )
        elif found := _LOG.fullmatch(name):
            log[int(found[1])] = each
        elif found := _TOMBSTONE.fullmatch(name):
            deleted[int(found[1]), int(found[2])], whole = read_tombstones(each.file.read())
            if not whole:
                report(each.name, 0, "this tombstone file is corrupt, so deleted points may reappear")
        elif _UNKNOWN_DATA.fullmatch(name):
            report(each.name, 0, "the file was skipped because its name is not a valid InfluxDB file name")
    opened = {}
    for order, each in sorted(tsm_files.items()):
        try:
            opened[order] = TsmFile(each.name, each.file, deleted.get(order, {}))
        except CorruptTsmFile as error:
            report(each.name, error.offset, f"the file is corrupt: {error}")
    return opened, deleted, [each for _, each in sorted(log.items())]
