"""Moves the columns of points to other keys (``model.field_type``). Pure."""

from __future__ import annotations

from collections.abc import Sequence

import numpy as np
from msgspec import structs

from dsdbd.model.columns import Points


def with_keys(points: Points, keys: Sequence[str]) -> list[Points]:
    """Return the same values under ``keys``, which has one key per column.

    If two columns get the same key, each column becomes a separate table, so that the row versions decide between them.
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
