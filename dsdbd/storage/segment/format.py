"""The metadata of the segment file format: column names, the list of series (run table) and the footer entry.

docs/format/segment.md documents the format for external readers.
"""

from __future__ import annotations

import json
import zlib
from collections import Counter
from collections.abc import Collection, Mapping, Sequence

import msgspec
import numpy as np
import pyarrow as pa

from dsdbd.decoding import decode_json
from dsdbd.errors import CorruptData
from dsdbd.model.columns import Int64s
from dsdbd.model.field_type import readable_key
from dsdbd.model.scan import TagColumn
from dsdbd.model.string_dictionary import StringDictionary
from dsdbd.storage.settings import StoreSettings

ROW_GROUP_ROWS = 16_384
"""Target rows per row group.

A group ends at the next series boundary, and a very long series is split across groups.
"""

FORMAT = 3
FIRST_FORMAT = 2
"""The only segment format that the first DSDB release can read.

Segments are written in this format as long as they may be sent to nodes running that release.
"""
METADATA_KEY = b"dsdb"
TIME = "time"
NANOS = "_ns"
"""Column for the sub-microsecond part of a timestamp. Spark has no nanosecond type, and DuckDB 1 truncates it."""
VERSION = "_version"
_LENGTH, _FIRST, _LAST, _TAG = "length", "first", "last", "t:"


class SegmentLayout(msgspec.Struct, frozen=True):
    """The format version, column naming and row group size for a new segment file.

    ``measurement_fields`` lists the fields in all of the measurement's files, which external tools read together. It
    matters only if keys differ solely in case.
    """

    file_format: int = FORMAT
    measurement_fields: Collection[str] = ()
    row_group_bytes: int = StoreSettings().row_group_bytes


DEFAULT_LAYOUT = SegmentLayout()


def column_names(
    tags: Sequence[str], fields: Sequence[str], measurement_fields: Collection[str] = ()
) -> tuple[dict[str, str], dict[str, str]]:
    """Return the Parquet column names for the tags and for the fields.

    A column is normally named after its key. If a field has changed type, the additional column's name also includes
    the type. External readers treat names as case-insensitive, so colliding names get a numeric suffix, except for a
    tag that collides only with fields. The column's metadata stores the original key. See ``SegmentLayout`` for
    ``measurement_fields``.
    """
    sharing = Counter(name.lower() for name in (TIME, NANOS, VERSION, *tags))
    every = [readable_key(key) for key in {*fields, *measurement_fields}]
    used = {*sharing, *(key.lower() for key in every)}
    result: list[dict[str, str]] = []
    for keys in (tags, fields):
        if keys is fields:
            sharing.update(key.lower() for key in every)
        names = {}
        for key in keys:
            name = readable_key(key)
            names[key] = name if sharing[name.lower()] == 1 else _numbered(name, used)
        result.append(names)
    return result[0], result[1]


def _numbered(key: str, used: set[str]) -> str:
    """Return a unique Parquet column name for a tag or field key whose name is already taken, ignoring case.

    The numeric suffix encodes the key's capitalization, so it is stable across files.
    """
    number = 1 + sum(1 << at % 31 for at, letter in enumerate(key) if letter != letter.lower())
    while (name := f"{key}_{number}").lower() in used:
        number += 1
    used.add(name.lower())
    return name


def group_end(starts: Int64s, at: int, rows: int, *, final: bool) -> int | None:
    """Return the end of the row group that starts at row ``at``, or None if more rows are needed to decide.

    ``starts`` holds the first row of each series. ``rows`` is the number of rows so far, and ``final`` is True if no
    more will follow.
    """
    next_run = int(np.searchsorted(starts, at + ROW_GROUP_ROWS))
    if next_run < len(starts) and int(starts[next_run]) <= at + 2 * ROW_GROUP_ROWS:
        return int(starts[next_run])
    if rows > at + 2 * ROW_GROUP_ROWS:
        return at + ROW_GROUP_ROWS
    return rows if final else None


class RunTableLocation(msgspec.Struct, frozen=True):
    """The offset, size and checksum of the run table, which lists a segment's series, within the segment file."""

    offset: int
    size_bytes: int
    crc32: int


class SegmentFooter(msgspec.Struct, frozen=True):
    """DSDB's entry in the footer of a segment's Parquet file.

    Attributes:
        columns: The name, role and key of each column.
        row_groups: The minimum timestamp, maximum timestamp and decoded size in bytes of each row group.
        unique: Whether every row has a distinct combination of series and timestamp.
        nanos: Whether any timestamp has a sub-microsecond part, which is stored in a separate column.
    """

    format: int
    measurement: str
    columns: list[tuple[str, str, str]]
    row_groups: list[tuple[int, int, int]]
    unique: bool
    runs: RunTableLocation
    nanos: bool = False


def encode_footer(footer: msgspec.Struct) -> bytes:
    """Encode the footer as JSON with a checksum, because Parquet checks its pages but not its footer."""
    content = msgspec.json.encode(footer).decode()
    return json.dumps({"about": content, "crc32": zlib.crc32(content.encode())}).encode()


def checked_content(encoded: bytes) -> str:
    """Verify the output of ``encode_footer`` and return its JSON. Raises CorruptData or ValueError if invalid."""
    wrapped = json.loads(encoded)
    content: str = wrapped["about"]
    if not isinstance(content, str):
        raise CorruptData(f"unsupported file format; this version reads formats {FIRST_FORMAT} and {FORMAT}")
    if zlib.crc32(content.encode()) != wrapped["crc32"]:
        raise CorruptData("checksum mismatch in the footer")
    return content


def decode_footer(encoded: bytes) -> SegmentFooter:
    """Decode the footer of a segment. Raises CorruptData or ValueError if the footer is invalid."""
    footer = decode_json(checked_content(encoded), SegmentFooter)
    if not FIRST_FORMAT <= footer.format <= FORMAT:
        raise CorruptData(
            f"unsupported file format {footer.format}; this version reads formats {FIRST_FORMAT} and {FORMAT}"
        )
    return footer


class RunTable(msgspec.Struct, frozen=True):
    """The list of a segment's series, with the row count, minimum and maximum timestamp, and tags of each.

    The consecutive rows of one series are called a run.
    """

    lengths: Int64s
    first_ns: Int64s
    last_ns: Int64s
    tags: Mapping[str, TagColumn]


def encode_runs(lengths: Int64s, first_ns: Int64s, last_ns: Int64s, tags: Mapping[str, pa.DictionaryArray]) -> bytes:
    """Encode the list of a segment's series (the run table) as an Arrow IPC stream.

    ``tags`` holds dictionary arrays, with null for absent tags.
    """
    arrays = [pa.array(lengths), pa.array(first_ns), pa.array(last_ns), *tags.values()]
    batch = pa.RecordBatch.from_arrays(arrays, names=[_LENGTH, _FIRST, _LAST, *(_TAG + key for key in tags)])
    # Starting threads would take longer than compressing so few arrays.
    options = pa.ipc.IpcWriteOptions(compression="zstd", use_threads=False)
    sink = pa.BufferOutputStream()
    with pa.ipc.new_stream(sink, batch.schema, options=options) as writer:
        writer.write_batch(batch)
    encoded: bytes = sink.getvalue().to_pybytes()
    return encoded


def decode_runs(encoded: bytes, keys: Collection[str] | None = None) -> RunTable:
    """Decode the list of a segment's series from ``encode_runs``, with all tags or only those in ``keys``.

    Raises an Arrow error if the data is invalid.
    """
    if keys is None:
        with pa.ipc.open_stream(encoded, options=pa.ipc.IpcReadOptions(use_threads=False)) as reader:
            batch = reader.read_next_batch()
    else:
        batch = _some_columns(encoded, {_LENGTH, _FIRST, _LAST, *(_TAG + key for key in keys)})
    lengths, first_ns, last_ns = (batch.column(name).to_numpy() for name in (_LENGTH, _FIRST, _LAST))
    return RunTable(lengths, first_ns, last_ns, _tag_columns(batch))


def decode_some_tags(encoded: bytes, keys: Collection[str]) -> tuple[int, dict[str, TagColumn]]:
    """Return the series count and the given tag columns from a segment's encoded series list (run table).

    Raises an Arrow error if the data is invalid.
    """
    batch = _some_columns(encoded, {_TAG + key for key in keys})
    return batch.num_rows, _tag_columns(batch)


def _some_columns(encoded: bytes, names: Collection[str]) -> pa.RecordBatch:
    """Decode some columns of a run table, without decompressing the others."""
    schema = pa.ipc.open_stream(encoded).schema
    tags = [at for at, name in enumerate(schema.names) if name.startswith(_TAG)]
    wanted = [at for at, name in enumerate(schema.names) if name in names]
    # Arrow decodes dictionaries even for excluded columns, so replace those with empty dictionaries.
    empty = pa.BufferOutputStream()
    with pa.ipc.new_stream(empty, schema) as writer:
        writer.write_batch(pa.RecordBatch.from_pylist([], schema))
    head, *dictionaries, rows = pa.ipc.MessageReader.open_stream(encoded)
    _, *empty_dictionaries, _ = pa.ipc.MessageReader.open_stream(empty.getvalue())
    chosen = [
        full if at in wanted else empty_dictionary
        for at, full, empty_dictionary in zip(tags, dictionaries, empty_dictionaries, strict=True)
    ]
    stream = pa.BufferOutputStream()
    for message in (head, *chosen, rows):
        message.serialize_to(stream)
    options = pa.ipc.IpcReadOptions(use_threads=False, included_fields=wanted or [0])
    return pa.ipc.open_stream(stream.getvalue(), options=options).read_next_batch()


def _tag_columns(batch: pa.RecordBatch) -> dict[str, TagColumn]:
    columns = zip(batch.schema.names, batch.columns, strict=True)
    return {name.removeprefix(_TAG): _tag_column(column) for name, column in columns if name.startswith(_TAG)}


def _tag_column(array: pa.DictionaryArray) -> TagColumn:
    codes = array.indices
    return TagColumn(
        (codes.fill_null(-1) if codes.null_count else codes).to_numpy(), StringDictionary(array.dictionary)
    )
