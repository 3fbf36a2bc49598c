"""Opens the files or archives of a shard as the layers that ``ShardReader`` merges."""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from contextlib import ExitStack, suppress
from typing import NamedTuple

from dsdb_cli.importing.influxdb_files.history import History, reconstruct
from dsdb_cli.importing.influxdb_files.keys import series_name
from dsdb_cli.importing.influxdb_files.layers import sort_files
from dsdb_cli.importing.influxdb_files.shard import Layer
from dsdb_cli.importing.influxdb_files.shard_files import OpenFile, ShardFiles
from dsdb_cli.importing.influxdb_files.tsm_file import FIELD_SEPARATOR, BlockType, DamagedFile
from dsdb_cli.importing.influxdb_files.write_ahead_log import Report, WriteAheadLog


class OpenedShard(NamedTuple):
    """The layers of a shard, the oldest first. ``history`` is empty for a data directory."""

    layers: list[Layer]
    history: History


def open_shard(shard: ShardFiles, opened: ExitStack, report: Report) -> OpenedShard:
    """Open a shard until ``opened`` closes it. Unreadable files are reported and skipped."""
    if shard.archives:
        history = reconstruct(shard.archives, opened, report)
        return OpenedShard([*history.files], history)
    tsm_files, log = sort_files(_open_files(shard, opened, report), report)
    return OpenedShard([*tsm_files, *WriteAheadLog(log, report).layers(opened)], History())


def has_changed_types(shards: Iterable[ShardFiles]) -> bool:
    """Return whether a field of a measurement has different types in these shards."""
    types: dict[tuple[str, bytes], BlockType] = {}
    for shard in shards:
        with ExitStack() as opened:
            for layer in open_shard(shard, opened, lambda *_: None).layers:
                seen = set()
                with suppress(DamagedFile):  # the copy reports it
                    for key, blocks in layer.fields():
                        series, _, name = key.partition(FIELD_SEPARATOR)
                        field = (series_name(series).plain, name)
                        if blocks and field not in seen:
                            seen.add(field)
                            kind = layer.block(blocks[0]).type
                            if types.setdefault(field, kind) is not kind:
                                return True
    return False


def _open_files(shard: ShardFiles, opened: ExitStack, report: Report) -> Iterator[OpenFile]:
    for path in shard.paths:
        try:
            yield OpenFile(str(path), opened.enter_context(path.open("rb")))
        except FileNotFoundError:
            report(str(path), 0, "it is gone. Stop InfluxDB while its files are read, or import from its address")
        except OSError as error:
            report(str(path), 0, f"it cannot be read: {error.strerror or error}")
