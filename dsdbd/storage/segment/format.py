"""Format of a segment file besides its columns: their names, the table of runs, the entry in the footer. Pure.

docs/format/segment.md describes the file for its other readers.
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
"""A row group ends at the first series that starts behind this many rows; a longer series has groups of its own."""

FORMAT = 3
FIRST_FORMAT = 2
"""Format of the first release, which reads no other; written while nodes of that release may get the files."""
METADATA_KEY = b"dsdb"
TIME = "time"
NANOS = "_ns"
"""Nanoseconds beyond the microseconds of a time: Spark has no type for them, and DuckDB 1 cuts them off."""
VERSION = "_version"
_LENGTH, _FIRST, _LAST, _TAG = "length", "first", "last", "t:"


class SegmentLayout(msgspec.Struct, frozen=True):
    """How a new segment file stores and names its columns.

    ``measurement_fields``: fields of all files of the measurement, which other programs read together with this one;
    needed only where keys differ in capitals alone.
    """

    file_format: int = FORMAT
    measurement_fields: Collection[str] = ()
    row_group_bytes: int = StoreSettings().row_group_bytes


DEFAULT_LAYOUT = SegmentLayout()


def column_names(
    tags: Sequence[str], fields: Sequence[str], measurement_fields: Collection[str] = ()
) -> tuple[dict[str, str], dict[str, str]]:
    """Column of each tag and of each field; ``measurement_fields``: as in SegmentLayout.

    A column is named like its key, that of values of another type than the field's first ones like the field and the
    type. Other readers take names without regard to case: where that would give one column
    for another, all that share the name get a number, except a tag that shares it with fields only. The column's
    metadata holds the key.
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
    """A free name that follows from the key alone, so that all files agree: the number encodes the capitals."""
    number = 1 + sum(1 << at % 31 for at, letter in enumerate(key) if letter != letter.lower())
    while (name := f"{key}_{number}").lower() in used:
        number += 1
    used.add(name.lower())
    return name


def group_end(starts: Int64s, at: int, rows: int, *, final: bool) -> int | None:
    """End of the row group that begins at row ``at``; None when that depends on rows that are still to come.

    ``starts``: first row of each run. ``rows``: how many rows there are so far, all of them when ``final``.
    """
    behind = int(np.searchsorted(starts, at + ROW_GROUP_ROWS))
    if behind < len(starts) and int(starts[behind]) <= at + 2 * ROW_GROUP_ROWS:
        return int(starts[behind])
    if rows > at + 2 * ROW_GROUP_ROWS:
        return at + ROW_GROUP_ROWS
    return rows if final else None


class RunTableLocation(msgspec.Struct, frozen=True):
    """Place of the table of runs in the file."""

    offset: int
    size_bytes: int
    crc32: int


class SegmentFooter(msgspec.Struct, frozen=True):
    """Entry of DSDB in the footer of the Parquet file.

    ``columns``: (name, role, key). ``row_groups``: (least time, greatest time, bytes when decoded).
    ``unique``: no two rows have the same series and time. ``nanos``: some time is no whole number of
    microseconds; the rest is in a column of its own.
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
    """The footer as JSON, from the bytes of ``encode_footer``; raises CorruptData or ValueError for anything else."""
    wrapped = json.loads(encoded)
    content: str = wrapped["about"]
    if not isinstance(content, str):
        raise CorruptData(f"its format is not {FIRST_FORMAT} or {FORMAT}, which this version reads")
    if zlib.crc32(content.encode()) != wrapped["crc32"]:
        raise CorruptData("its footer fails its check")
    return content


def decode_footer(encoded: bytes) -> SegmentFooter:
    """Decode the footer of a segment; raises CorruptData or ValueError for anything else."""
    footer = decode_json(checked_content(encoded), SegmentFooter)
    if not FIRST_FORMAT <= footer.format <= FORMAT:
        raise CorruptData(f"it has format {footer.format}; this version reads {FIRST_FORMAT} and {FORMAT}")
    return footer


class RunTable(msgspec.Struct, frozen=True):
    """The runs of a file: int64[r] rows, least and greatest time of each, and the tags of its series."""

    lengths: Int64s
    first_ns: Int64s
    last_ns: Int64s
    tags: Mapping[str, TagColumn]


def encode_runs(lengths: Int64s, first_ns: Int64s, last_ns: Int64s, tags: Mapping[str, pa.DictionaryArray]) -> bytes:
    """Arrow IPC stream of the runs; ``tags``: dictionaries of large strings, null for a missing tag."""
    arrays = [pa.array(lengths), pa.array(first_ns), pa.array(last_ns), *tags.values()]
    batch = pa.RecordBatch.from_arrays(arrays, names=[_LENGTH, _FIRST, _LAST, *(_TAG + key for key in tags)])
    # Threads would take longer to start than so few arrays take.
    options = pa.ipc.IpcWriteOptions(compression="zstd", use_threads=False)
    sink = pa.BufferOutputStream()
    with pa.ipc.new_stream(sink, batch.schema, options=options) as writer:
        writer.write_batch(batch)
    encoded: bytes = sink.getvalue().to_pybytes()
    return encoded


def decode_runs(encoded: bytes) -> RunTable:
    """Decode the table of ``encode_runs``; raises an error of Arrow for other bytes."""
    with pa.ipc.open_stream(encoded, options=pa.ipc.IpcReadOptions(use_threads=False)) as reader:
        batch = reader.read_next_batch()
    columns = {name: batch.column(at) for at, name in enumerate(batch.schema.names)}
    tags = {name.removeprefix(_TAG): _tag_column(column) for name, column in columns.items() if name.startswith(_TAG)}
    return RunTable(columns[_LENGTH].to_numpy(), columns[_FIRST].to_numpy(), columns[_LAST].to_numpy(), tags)


def decode_some_tags(encoded: bytes, keys: Collection[str]) -> tuple[int, dict[str, TagColumn]]:
    """Return the number of runs and the given tags, without decompressing other columns. Raises as ``decode_runs``."""
    schema = pa.ipc.open_stream(encoded).schema
    tags = {at: name.removeprefix(_TAG) for at, name in enumerate(schema.names) if name.startswith(_TAG)}
    wanted = [at for at, key in tags.items() if key in keys]
    # Arrow decodes the dictionaries even of excluded columns, so those are replaced with empty dictionaries.
    empty = pa.BufferOutputStream()
    with pa.ipc.new_stream(empty, schema) as writer:
        writer.write_batch(pa.RecordBatch.from_pylist([], schema))
    head, *dictionaries, rows = pa.ipc.MessageReader.open_stream(encoded)
    _, *blanks, _ = pa.ipc.MessageReader.open_stream(empty.getvalue())
    chosen = [full if at in wanted else blank for at, full, blank in zip(tags, dictionaries, blanks, strict=True)]
    stream = pa.BufferOutputStream()
    for message in (head, *chosen, rows):
        message.serialize_to(stream)
    options = pa.ipc.IpcReadOptions(use_threads=False, included_fields=wanted or [0])
    batch = pa.ipc.open_stream(stream.getvalue(), options=options).read_next_batch()
    return batch.num_rows, {tags[at]: _tag_column(batch.column(place)) for place, at in enumerate(wanted)}


def _tag_column(array: pa.DictionaryArray) -> TagColumn:
    codes = array.indices
    return TagColumn(
        (codes.fill_null(-1) if codes.null_count else codes).to_numpy(), StringDictionary(array.dictionary)
    )
