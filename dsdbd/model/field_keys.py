"""Renaming of the storage keys of field columns (see ``model.field_type``)."""

from __future__ import annotations

from collections.abc import Sequence

import numpy as np
from msgspec import structs

from dsdbd.model.columns import Points


def with_keys(points: Points, keys: Sequence[str]) -> list[Points]:
    """Return ``points`` with its columns renamed to ``keys``, which has one key per column.

    If two columns get the same key, each column becomes a separate table, so that row versions resolve the conflict.
    """
    columns = list(zip(keys, points.fields.values(), strict=True))
    if len(set(keys)) == len(keys):
        return [structs.replace(points, fields=dict(columns))]
    tables = []
    for key, column in columns:
        table = structs.replace(points, fields={key: column})
        if column.valid is None:
            tables.append(table)
        elif column.valid.any():
            tables.append(table.select(np.flatnonzero(column.valid)))
    return tables
