"""Maps the tags and fields of a measurement to uniquely named table columns, which all of its files share."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Any

import pyarrow as pa

from dsdb_cli.exporting.catalog import Measurement, Policy
from dsdb_cli.exporting.names import distinct
from dsdb_cli.importing.exports.manifest import ARROW_TYPES, ExportedColumn


def columns_of(measurement: Measurement, taken: Sequence[str]) -> list[ExportedColumn]:
    """Return the tag and field columns of a measurement, with names that are not in ``taken``.

    A field with several types gets one column per type, such as ``v_string``.
    """
    keys: list[tuple[Any, str, str, Any]] = [("tag", key, key, "string") for key in measurement.tags]
    for key, types in measurement.fields:
        keys += [("field", key, key if len(types) == 1 else f"{key}_{one}", one) for one in types]
    names = distinct([name for _, _, name, _ in keys], taken)
    return [ExportedColumn(name, role, key, kind) for name, (role, key, _, kind) in zip(names, keys, strict=True)]


def field_of(column: ExportedColumn) -> Any:
    """Return the Arrow field of a column, with its role and key as metadata."""
    return pa.field(column.name, ARROW_TYPES[column.type], metadata={"dsdb.role": column.role, "dsdb.key": column.key})


def metadata_of(policy: Policy, measurement: Measurement) -> dict[str, str]:
    """Return the file metadata that records the database, retention policy and measurement of the points."""
    return {
        "dsdb.database": policy.database,
        "dsdb.retention_policy": policy.name,
        "dsdb.definition": policy.definition,
        "dsdb.measurement": measurement.name,
    }


def values_of(batch: Any, columns: Sequence[ExportedColumn]) -> list[Any]:
    """Return one Arrow array for each of ``columns``, taken from a record batch of their measurement."""
    return [values.cast(ARROW_TYPES[column.type]) for column, values in zip(columns, batch.columns[1:], strict=True)]
