"""Saves the list of cached columns at shutdown, so that the cache can be warmed up after a restart.

The list is stored in the data directory and is only advisory. The files that it references may no longer exist, and
without the list, columns are decoded by the first query that reads them.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from pathlib import Path

import msgspec
import numpy as np
import pyarrow as pa
import pyarrow.parquet as pq

from dsdbd.decoding import decode_json
from dsdbd.storage.segment.column_cache import ColumnCache
from dsdbd.storage.segment.columns import SPAN_GROUPS
from dsdbd.storage.segment.encodings import COMPRESSION
from dsdbd.storage.segment.format import TIME
from dsdbd.storage.segment.reader import Segment
from dsdbd.system.disk import durable_files

LIST_FILE = ".read-cache.json"
"""The name of the file that lists the cached columns.

It cannot collide with a database directory, because a leading dot in a database name is escaped.
"""
_FORMAT = 1
_WARMUP_TABLE_ROWS = 16
_MAX_COLUMNS = 10_000
"""The maximum number of recently cached columns to list in the file, which amounts to a few hundred kilobytes."""

CachedColumnList = Mapping[Path, Sequence[tuple[str, int, int]]]
"""The cached columns of each segment file, as (column name, first row group, exclusive end row group)."""


class _CacheFile(msgspec.Struct):
    """The JSON file that lists the cached segment columns, which are preloaded after a restart.

    Paths are relative to the data directory and use ``/``.
    """

    format: int
    files: dict[str, list[tuple[str, int, int]]]


def load_libraries() -> None:
    """Warm up Arrow and Parquet, whose one-time initialization takes longer than a small query."""
    pa.array(np.zeros(1), mask=np.zeros(1, dtype=np.bool_))
    values = np.arange(_WARMUP_TABLE_ROWS)
    table = pa.table(
        {
            "time": pa.array(values, pa.timestamp("ns", tz="UTC")),
            "float": pa.array(np.sqrt(values)),
            "text": pa.array(["text", *[None] * (_WARMUP_TABLE_ROWS - 1)], pa.dictionary(pa.int32(), pa.string())),
        }
    )
    encodings = {"time": "DELTA_BINARY_PACKED", "float": "BYTE_STREAM_SPLIT"}
    sink = pa.BufferOutputStream()
    pq.write_table(table, sink, use_dictionary=["text"], column_encoding=encodings, **COMPRESSION)
    with pq.ParquetFile(pa.BufferReader(sink.getvalue()), page_checksum_verification=True) as reader:
        for use_threads in (False, True):
            read = reader.read_row_groups([0], columns=table.column_names, use_threads=use_threads)
            read.column("time").cast(pa.int64()).to_numpy()


def save_column_list(data_dir: Path, segments: Sequence[Segment], cache: ColumnCache) -> None:
    """Atomically save the list of cached columns. After a crash, the previous list remains. Raises OSError."""
    paths = {segment.file_id: segment.path.relative_to(data_dir).as_posix() for segment in segments}
    files: dict[str, list[tuple[str, int, int]]] = {}
    for column in cache.newest(_MAX_COLUMNS):
        if column.file_id in paths:
            files.setdefault(paths[column.file_id], []).append((column.name, column.first, column.stop))
    durable_files.write_atomic(data_dir / LIST_FILE, msgspec.json.encode(_CacheFile(_FORMAT, files)))


def load_column_list(data_dir: Path) -> CachedColumnList:
    """Load the saved list of cached columns. The result is empty if the file is missing or corrupt."""
    try:
        listed = decode_json((data_dir / LIST_FILE).read_bytes(), _CacheFile)
    except (OSError, msgspec.MsgspecError, UnicodeDecodeError):
        return {}
    if listed.format != _FORMAT:
        return {}
    return {data_dir / name: _joined(extents) for name, extents in listed.files.items()}


def _joined(extents: Sequence[tuple[str, int, int]]) -> list[tuple[str, int, int]]:
    """Join adjacent row groups, because each decoding step competes with the first queries for the GIL.

    The timestamps come first, because every query needs them. The other columns keep their order.
    """
    ranks = {name: at for at, name in enumerate(dict.fromkeys([TIME, *(name for name, _, _ in extents)]))}
    joined: list[tuple[str, int, int]] = []
    for name, first, stop in sorted(extents, key=lambda extent: (ranks[extent[0]], extent[1])):
        is_adjacent = joined and (joined[-1][0], joined[-1][2]) == (name, first) and first % SPAN_GROUPS
        joined.append((name, joined.pop()[1] if is_adjacent else first, stop))
    return joined
