"""Renaming of the field columns in a write. A column's name (storage key) can include the field's type.

See ``model.field_type``.
"""

from __future__ import annotations

from collections.abc import Sequence

import numpy as np
from msgspec import structs

from dsdbd.model.columns import Points


def with_keys(points: Points, keys: Sequence[str]) -> list[Points]:
    """Return ``points`` with its field columns renamed to ``keys``, which has one name per column.

    If two columns get the same name, each column is returned as a separate ``Points`` table, so that row versions
    resolve the conflict.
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
