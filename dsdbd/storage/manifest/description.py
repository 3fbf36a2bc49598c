"""Reads the manifest entries of a segment file from the file's own metadata."""

from __future__ import annotations

import contextlib
from pathlib import Path
from typing import NamedTuple

import numpy as np
import pyarrow as pa
import pyarrow.compute as pc

from dsdbd.model.columns import Int64s
from dsdbd.model.field_type import TYPES, FieldType
from dsdbd.model.series import parse_key
from dsdbd.model.sized_cache import SizedCache
from dsdbd.storage.manifest.contents import FileParts, Schema
from dsdbd.storage.segment.reader import Segment
from dsdbd.storage.segment.shared_format import ColumnNames, ColumnTable
from dsdbd.storage.segment.shared_segment import SharedSegment

_KEYS_PER_STEP = 8_192
_LAYOUT_BYTES_PER_FIELD = 200


class _Layout(NamedTuple):
    """The measurements of a shared segment in file order, with the first column and the series count of each."""

    names: list[str]
    schemas: list[Schema]
    first_columns: Int64s
    series: Int64s


def describe_segment(path: Path) -> FileParts:
    """Describe the file of one measurement. Raises CorruptData or OSError."""
    with contextlib.closing(Segment(path, 0, 0)) as segment:
        series, _ = segment.read_some_tags(())
        numbers = [0, segment.rows, series, segment.min_ns, segment.max_ns, segment.newest_version()]
    schema = Schema(tuple(segment.fields.items()), tuple(sorted(segment.tags)))
    return FileParts([segment.measurement], [schema], np.array([numbers], np.int64).T)


def describe_shared(path: Path, cache: SizedCache) -> FileParts:
    """Describe a shared segment. Raises CorruptData or OSError."""
    file = SharedSegment(path, 0, 0)
    names, schemas, firsts, series = file.read_names(lambda table: _cached_layout(table, cache))
    numbers = [
        file.starts[firsts],
        np.add.reduceat(file.bounds.lengths, firsts),
        series,
        np.minimum.reduceat(file.bounds.first_ns, firsts),
        np.maximum.reduceat(file.bounds.last_ns, firsts),
        np.maximum.reduceat(file.bounds.newest, firsts),
    ]
    return FileParts(names, schemas, np.array(numbers, np.int64))


def _cached_layout(table: ColumnTable, cache: SizedCache) -> _Layout:
    """Return the layout of a shared segment. Successive files often have the same series."""
    layout: _Layout | None = cache.get(table.digest)
    if layout is None:
        layout = _layout(names := table.names())
        cache.put(table.digest, layout, _LAYOUT_BYTES_PER_FIELD * (1 + len(names.fields)))
    return layout


def _layout(names: ColumnNames) -> _Layout:
    fields: list[list[tuple[str, FieldType]]] = [[] for _ in names.measurements]
    for key, at, code in zip(names.fields, names.field_measurement.tolist(), names.field_type.tolist(), strict=True):
        fields[at].append((key, TYPES[code]))
    of_column = names.field_measurement[names.column_field]
    firsts = np.flatnonzero(np.diff(of_column, prepend=-1))
    order, tags = of_column[firsts].tolist(), _tag_keys(names)
    distinct: dict[Schema, Schema] = {}
    schemas = [Schema(tuple(fields[at]), tuple(sorted(tags[at]))) for at in order]
    return _Layout(
        [names.measurements[at] for at in order],
        [distinct.setdefault(schema, schema) for schema in schemas],
        firsts,
        np.bincount(names.series_measurement)[order],
    )


def _tag_keys(names: ColumnNames) -> list[set[str]]:
    """Return the tag keys of each measurement."""
    found: list[set[str]] = [set() for _ in names.measurements]
    for start in range(0, len(names.series), _KEYS_PER_STEP):
        keys = pa.array(names.series[start : start + _KEYS_PER_STEP], pa.large_binary())
        measurements = names.series_measurement[start : start + _KEYS_PER_STEP]
        is_escaped = pc.match_substring(keys, "\\").to_numpy(zero_copy_only=False)
        for at in np.flatnonzero(is_escaped).tolist():
            found[measurements[at]].update(key for key, _ in parse_key(names.series[start + at]).tags)
        pairs = pc.list_slice(pc.split_pattern(keys.filter(~is_escaped), ","), 1)
        tags = pc.list_element(pc.split_pattern(pairs.flatten(), "=", max_splits=1), 0).dictionary_encode()
        texts = [key.decode() for key in tags.dictionary.to_pylist()]
        of_tag = measurements[~is_escaped][pc.list_parent_indices(pairs).to_numpy()]
        for pair in pc.unique(of_tag * len(texts) + tags.indices.to_numpy()).to_pylist():
            found[pair // len(texts)].add(texts[pair % len(texts)])
    return found
