"""Reads a stopped node's Parquet files according to docs/format/segment.md, independently of the database code."""

from __future__ import annotations

import hashlib
import json
from collections.abc import Iterable, Iterator
from pathlib import Path
from typing import Any, NamedTuple

import pyarrow as pa
import pyarrow.compute as pc
import pyarrow.ipc
import pyarrow.parquet as pq

Place = tuple[int, str, str]
"""Shard, measurement, field."""
_VALUES = ("float", "integer", "string", "boolean")
"""The value columns of a shared file, one per field type."""
Content = dict[Place, pa.Table]
"""Sorted tables with the columns series (string), time (int64, ns), version (int64) and value.

There is one row per series and timestamp.
"""


def read_content(data_dir: Path, database: str) -> Content:
    """Return the stored points of one database on one node."""
    found: dict[Place, list[pa.Table]] = {}
    deleted: dict[int, list[list[Any]]] = {}
    for shard_dir in sorted((data_dir / database).glob("*/*")):
        if not shard_dir.name.isdecimal():
            continue
        shard = int(shard_dir.name)
        tombstones = shard_dir / "tombstones.json"
        deleted[shard] = json.loads(tombstones.read_text())["tombstones"] if tombstones.exists() else []
        for path in sorted(shard_dir.glob("*/*.parquet")):
            for place, table in _read_file(path, shard, deleted[shard]).items():
                found.setdefault(place, []).append(table)
    return {place: merged for place, tables in sorted(found.items()) if len(merged := _merge(tables))}


def _read_file(path: Path, shard: int, tombstones: Iterable[list[Any]]) -> Content:
    with pq.ParquetFile(path) as file:
        table, entries = file.read(), file.metadata.metadata
    result: Content = {}
    for part in _shared(table) if b"dsdb.shared" in entries else [_measurement(table, entries[b"dsdb"])]:
        hidden = _hidden(part.measurement, part.tags, part.time_ns, part.version, tombstones)
        parts = [pc.binary_join_element_wise(pa.scalar(key), column, "=") for key, column in part.tags.items()]
        series = pc.binary_join_element_wise(*parts, ",") if parts else pa.chunked_array([[""] * len(part.version)])
        for key, column in part.fields.items():
            rows = pa.table({"series": series, "time": part.time_ns, "version": part.version, "value": column})
            counts = pc.is_valid(column) if hidden is None else pc.and_not(pc.is_valid(column), hidden)
            result[shard, part.measurement, key] = rows.filter(counts)
    return result


class _Part(NamedTuple):
    """The rows of one measurement in a file, as columns of equal length."""

    measurement: str
    tags: dict[str, Any]
    fields: dict[str, Any]
    time_ns: Any
    version: Any


def _measurement(table: pa.Table, entry: bytes) -> _Part:
    """Return the rows of a file that holds a single measurement."""
    about = json.loads(json.loads(entry)["about"])
    keys = {name: (role, key) for name, role, key in about["columns"]}
    by_role: dict[str, dict[str, Any]] = {"tag": {}, "field": {}, "time": {}, "nanoseconds": {}, "version": {}}
    for name in table.column_names:
        role, key = keys[name]
        by_role[role][key] = table[name]
    (time,), (version,) = by_role["time"].values(), by_role["version"].values()
    tags = {key: pc.fill_null(column.cast(pa.string()), "") for key, column in sorted(by_role["tag"].items())}
    time_ns = _nanoseconds(time, *by_role["nanoseconds"].values())
    return _Part(about["measurement"], tags, by_role["field"], time_ns, version)


def _shared(table: pa.Table) -> Iterator[_Part]:
    """Yield the rows of a shared file, which has one row per value. Names must not contain escaped characters."""
    for measurement in table["measurement"].unique().to_pylist():
        rows = table.filter(pc.equal(table["measurement"], measurement))
        series = rows["series"].cast(pa.string())
        known = series.unique()
        texts = [dict(tag.split("=") for tag in one.split(",")[1:]) for one in known.to_pylist()]
        at = pc.index_in(series, value_set=known)
        tags = {key: pc.take(pa.array([tag.get(key, "") for tag in texts]), at) for key in sorted(set().union(*texts))}
        fields = {}
        for key in rows["field"].unique().to_pylist():
            is_field = pc.equal(rows["field"], key)
            columns = [pc.if_else(is_field, rows[name], None) for name in _VALUES]
            (fields[key],) = (column for column in columns if column.null_count < len(column))
        yield _Part(measurement, tags, fields, _nanoseconds(rows["time"], rows["_ns"]), rows["_version"])


def _nanoseconds(time: Any, *beyond: Any) -> Any:
    time_ns = time.cast(pa.timestamp("ns", "UTC")).cast(pa.int64())
    for part in beyond:
        time_ns = pc.add(time_ns, part)
    return time_ns


def _hidden(measurement: str, tags: dict[str, Any], time_ns: Any, version: Any, tombstones: Iterable[list[Any]]) -> Any:
    hidden = None
    for name, predicate, first, last, below, *_ in tombstones:
        if name != measurement:
            continue
        mask = pc.and_(pc.less(version, below), pc.and_(pc.greater_equal(time_ns, first), pc.less_equal(time_ns, last)))
        if predicate is not None:
            mask = pc.and_(mask, _matches(predicate, tags, len(time_ns)))
        hidden = mask if hidden is None else pc.or_(hidden, mask)
    return hidden


def _matches(predicate: list[Any], tags: dict[str, Any], size: int) -> Any:
    kind, *rest = predicate
    if kind == "equals":
        tag, text, negated = rest
        mask = pc.equal(tags[tag], text) if tag in tags else pa.chunked_array([[text == ""] * size])
        return pc.invert(mask) if negated else mask
    if kind in ("all", "any"):
        parts = rest[0] if len(rest) == 1 and rest[0] and isinstance(rest[0][0], list) else rest
        mask = _matches(parts[0], tags, size)
        for part in parts[1:]:
            other = _matches(part, tags, size)
            mask = pc.and_(mask, other) if kind == "all" else pc.or_(mask, other)
        return mask
    raise ValueError(f"a tombstone with {kind}, which no campaign writes")


def _merge(tables: list[pa.Table]) -> pa.Table:
    """Return the row with the highest version for each series and timestamp."""
    order = [("series", "ascending"), ("time", "ascending"), ("version", "ascending")]
    table = pa.concat_tables(tables).combine_chunks().sort_by(order)
    if len(table) < 2:
        return table
    same = pc.and_(
        pc.equal(table["series"].slice(1), table["series"].slice(0, len(table) - 1)),
        pc.equal(table["time"].slice(1), table["time"].slice(0, len(table) - 1)),
    )
    last = pa.concat_arrays([*pc.invert(same).chunks, pa.array([True])])
    return table.filter(last).combine_chunks().replace_schema_metadata(None)


def digest(content: Content) -> str:
    """Return a hash of the content."""
    hasher = hashlib.blake2b(digest_size=16)
    for place, table in sorted(content.items()):
        hasher.update(repr((place, len(table))).encode())
        sink = pa.BufferOutputStream()
        with pa.ipc.new_stream(sink, table.schema) as stream:
            stream.write_table(table)
        hasher.update(sink.getvalue())
    return hasher.hexdigest()
