"""Opens the files or archives of an InfluxDB shard so that ``ShardReader`` can merge them."""

from __future__ import annotations

import re
from collections.abc import Iterable, Iterator
from contextlib import ExitStack, suppress

from dsdb_cli.importing.influxdb_files.history import History, reconstruct
from dsdb_cli.importing.influxdb_files.keys import field_name, series_name
from dsdb_cli.importing.influxdb_files.layers import Layer, read_files
from dsdb_cli.importing.influxdb_files.shard_files import OpenFile, ShardFiles
from dsdb_cli.importing.influxdb_files.tombstones import FIRST_NS, LAST_NS
from dsdb_cli.importing.influxdb_files.tsm_file import FIELD_SEPARATOR, CorruptTsmFile
from dsdb_cli.importing.influxdb_files.write_ahead_log import Report, WriteAheadLog

ListedField = tuple[str, str, int]
"""A (measurement, field key, ``BlockType`` value) tuple from the index of a shard."""

_TAGS = re.compile(rb"(?<!\\),")


def open_shard(shard: ShardFiles, opened: ExitStack, report: Report) -> tuple[list[Layer], History]:
    """Return the layers of an InfluxDB shard, oldest first, and how the files of any backups were combined.

    ``opened`` closes the files. Unreadable files are reported and skipped.
    """
    if shard.archives:
        history = reconstruct(shard.archives, opened, report)
        return [*history.files], history
    tsm_files, _, log = read_files(_open_files(shard, opened, report), report)
    return [*tsm_files.values(), *WriteAheadLog(log, report).layers()], History()


def listed_fields(layers: Iterable[Layer], first_ns: int = FIRST_NS, last_ns: int = LAST_NS) -> set[ListedField]:
    """Return the fields that may have values in a time range according to a shard's TSM and WAL indexes.

    No data blocks are read.
    """
    found = set()
    for layer in layers:
        with suppress(CorruptTsmFile):  # The corruption is reported when the points are copied.
            for key, kind, blocks in layer.fields():
                if not blocks:
                    continue
                start_ns, end_ns = blocks[0].first_ns, blocks[-1].last_ns
                deleted = layer.deleted.get(key)
                if deleted and any(first <= start_ns and end_ns <= last for first, last in deleted):
                    continue
                if start_ns <= last_ns and end_ns >= first_ns:
                    series, _, name = key.partition(FIELD_SEPARATOR)
                    found.add((_TAGS.split(series, 1)[0], name, kind))
    return {(series_name(measurement).plain, field_name(name).plain, kind) for measurement, name, kind in found}


def has_changed_types(shards: Iterable[ShardFiles]) -> bool:
    """Return whether a field of a measurement has different types in these shards."""
    types: dict[tuple[str, str], int] = {}
    for shard in shards:
        with ExitStack() as opened:
            fields = listed_fields(open_shard(shard, opened, lambda *_: None)[0])
        if any(types.setdefault((measurement, name), kind) != kind for measurement, name, kind in fields):
            return True
    return False


def _open_files(shard: ShardFiles, opened: ExitStack, report: Report) -> Iterator[OpenFile]:
    for path in shard.paths:
        try:
            yield OpenFile(str(path), opened.enter_context(path.open("rb")))
        except FileNotFoundError:
            report(
                str(path),
                0,
                "the file no longer exists. Stop InfluxDB while its files are read, or import from its URL",
            )
        except OSError as error:
            report(str(path), 0, f"it cannot be read: {error.strerror or error}")
