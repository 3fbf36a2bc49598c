"""Reads a Parquet file written by `dsdb export`. The file's metadata describes it fully, so no manifest is needed."""

from __future__ import annotations

import re
from collections.abc import Iterator, Mapping, Sequence
from pathlib import Path
from typing import Any

import numpy as np
import pyarrow as pa
import pyarrow.parquet as pq

from dsdb_cli.importing.exports.exported_file import Batch, ExportedFile, NotAsExported
from dsdb_cli.importing.exports.manifest import (
    ARROW_TYPES,
    POLICY_OPTIONS,
    ExportedColumn,
    ExportedPolicy,
    create_statement,
)
from dsdb_cli.importing.source import SourceError

_MAX_BATCH_ROWS = 1 << 15
_MAX_BATCH_CELLS = 1 << 20
_TIME_COLUMNS = [("time", pa.timestamp("us", "UTC")), ("_ns", pa.int32())]
_TYPE_NAMES = {arrow_type: name for name, arrow_type in ARROW_TYPES.items()}
_ORIGIN_KEYS = ("dsdb.database", "dsdb.retention_policy", "dsdb.measurement", "dsdb.definition")


def open_parquet(path: Path) -> ExportedFile:
    """Open an exported Parquet file and read its footer.

    Raises NotAsExported if the file is not an unmodified export, or SourceError if it is one of a node's segment files.
    """
    try:
        with pq.ParquetFile(path) as file:
            schema, points = file.schema_arrow, file.metadata.num_rows
    except (pa.ArrowException, OSError) as error:
        raise NotAsExported(f"it cannot be read: {error}") from error
    if any(_metadata(field).get("dsdb.role") == "version" for field in schema):
        raise SourceError(
            f"{path} is a DSDB segment file and may contain deleted and overwritten values. Pass the node's "
            "data directory to dsdb import, or the directory of a backup to dsdb restore."
        )
    metadata = _metadata(schema)
    if not metadata.keys() >= set(_ORIGIN_KEYS):
        raise NotAsExported("it was not written by dsdb export")
    database, policy, measurement, definition = (metadata[key] for key in _ORIGIN_KEYS)
    if list(zip(schema.names, schema.types, strict=True))[:2] != _TIME_COLUMNS:
        raise NotAsExported('its "time" and "_ns" columns were changed after the export')
    columns = [_column(field) for field in list(schema)[2:]]
    found = _policy(database, policy, definition)
    return ExportedFile(path, database, found, measurement, columns, points, lambda: _batches(path, columns))


def _metadata(owner: Any) -> Mapping[str, str]:
    pairs = (owner.metadata or {}).items()
    return {key.decode(errors="replace"): value.decode(errors="replace") for key, value in pairs}


def _column(field: Any) -> ExportedColumn:
    metadata = _metadata(field)
    role, key, type_name = metadata.get("dsdb.role"), metadata.get("dsdb.key"), _TYPE_NAMES.get(field.type)
    if not key or not type_name or not (role == "field" or (role, type_name) == ("tag", "string")):
        raise NotAsExported(f"its column {field.name} was added or changed after the export")
    return ExportedColumn(field.name, role, key, type_name)  # type: ignore[arg-type]


def _policy(database: str, name: str, definition: str) -> ExportedPolicy:
    """Parse the retention policy from the statement in a file's metadata. The statement itself is never executed."""
    is_default = definition.startswith("CREATE DATABASE")
    for match in re.finditer(POLICY_OPTIONS, definition):
        if create_statement(database, name, match[0], is_default=is_default) == definition:
            return ExportedPolicy(name, match[0], is_default)
    raise NotAsExported("its retention policy was changed after the export")


def _batches(path: Path, columns: Sequence[ExportedColumn]) -> Iterator[Batch]:
    with pq.ParquetFile(path) as file:
        for batch in file.iter_batches(min(_MAX_BATCH_ROWS, _MAX_BATCH_CELLS // (len(columns) + 1) + 1)):
            microseconds, nanoseconds, *arrays = batch.columns
            if microseconds.null_count or nanoseconds.null_count:
                raise NotAsExported("a row has no timestamp")
            yield np.asarray(microseconds.view(pa.int64())) * 1000 + np.asarray(nanoseconds), arrays
