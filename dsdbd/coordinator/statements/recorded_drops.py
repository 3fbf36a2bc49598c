"""Records DROP SERIES and DROP MEASUREMENT in the metadata, so that a concurrent copy notices them."""

from __future__ import annotations

import contextlib
from typing import TYPE_CHECKING

from dsdbd.coordinator.metadata_propagation import propagate_metadata
from dsdbd.errors import DiskFull, DSDBError
from dsdbd.influxql import ast
from dsdbd.meta.commands import RecordDrop
from dsdbd.query import select_measurements

if TYPE_CHECKING:
    from collections.abc import AsyncIterator

    from dsdbd.cluster.local_node import LocalNode
    from dsdbd.cluster.membership.detection.failure_detector import FailureDetector

_MAX_NAME_CHARS = 1_000
"""A drop whose measurement names are longer than this in total is recorded for the whole database."""


@contextlib.asynccontextmanager
async def recorded_drop(
    node: LocalNode,
    detector: FailureDetector,
    database: str,
    statement: ast.Delete | ast.DropSeries | ast.DropMeasurement,
) -> AsyncIterator[None]:
    """Record a drop before the ``with`` block removes points, and again for the copies that start in between.

    Like a write, DELETE is a routine request that must not fail a copy, so it is not recorded.
    """
    owner, names = node.metadata.state.databases.get(database), []
    if owner is not None and not isinstance(statement, ast.Delete):
        sources = statement.sources if isinstance(statement, ast.DropSeries) else (ast.Measurement(statement.name),)
        names = select_measurements(
            sources, {name for one in owner.policies.values() for name, _ in one.schema.items()}
        )
    if not names or node.metadata.state.feature_level < 4:
        yield
        return
    command = RecordDrop(database, tuple(names) if sum(map(len, names)) <= _MAX_NAME_CHARS else ())
    with contextlib.suppress(DiskFull):  # The drop may be the only way to free space.
        await node.metadata.propose(command)
    await propagate_metadata(node, detector)
    yield
    with contextlib.suppress(DSDBError):
        await node.metadata.propose(command)
