"""Identifies the part of a list that cannot change while a dashboard's time range moves."""

from __future__ import annotations

from collections.abc import Hashable

from dsdbd.query.shard_reader import ShardReader
from dsdbd.storage.cold.cold_shard import ColdShard
from dsdbd.storage.nonblocking import check_may_scan

_SHARD_COST = 50


def version_if_covered(reader: ShardReader, min_ns: int, max_ns: int) -> Hashable:
    """Return the version of a cold shard whose rows are all in files and in an inclusive time range, or None."""
    if not isinstance(reader, ColdShard):
        return None
    check_may_scan(_SHARD_COST)
    version = reader.version()
    if version is None or (min_ns <= reader.start_ns and reader.end_ns - 1 <= max_ns):
        return version
    parts = reader.shard.manifest.current().parts
    return version if (parts.min_ns >= min_ns).all() and (parts.max_ns <= max_ns).all() else None
