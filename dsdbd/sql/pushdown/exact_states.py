"""Decides whether partial aggregates can stand for the rows of a statement. This module performs no I/O."""

from __future__ import annotations

from typing import TYPE_CHECKING

import numpy as np

from dsdbd.sql.pushdown.time_steps import steps_are_exact

if TYPE_CHECKING:
    from collections.abc import Collection

    from dsdbd.query.execution.aggregate_state import AggregateStates


def are_exact(states: AggregateStates, zones: Collection[str]) -> bool:
    """Return whether the partial aggregates from the shard owners give the same result as scanning the rows.

    They do not if a sum overflowed, or if a time bucket expression in these zones can change within a bucket.
    """
    for name, column in states.columns.items():
        if name.endswith(":wraps") and column.values.any():
            return False
        if name.endswith(":sum") and not np.isfinite(column.values).all():
            return False
    return steps_are_exact(zones, int(states.bucket.min()), int(states.bucket.max()))
