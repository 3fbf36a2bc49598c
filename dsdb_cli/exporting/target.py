"""The interface that each export format implements."""

from __future__ import annotations

from collections.abc import Iterable, Mapping, Sequence
from typing import Any, Protocol

from dsdb_cli.exporting.catalog import Catalog, Measurement, Policy
from dsdb_cli.exporting.ranges import TimeRange
from dsdbd.model.database_options import DatabaseOptions


class Target(Protocol):
    """The writer for one export format.

    If ``in_sequence`` is true, the time ranges of a measurement are written sequentially; otherwise several threads may
    call ``write`` for the same measurement. If ``takes_parts`` is true, a point may be written in several parts, each
    with a subset of its fields.
    """

    in_sequence: bool
    takes_parts: bool

    def begin(self, catalog: Catalog, options: Mapping[str, DatabaseOptions]) -> None:
        """Write everything that precedes the points in an export, such as DDL statements."""
        ...

    def finish(self) -> None:
        """Write everything that follows the points in an export, such as the manifest files that describe it."""
        ...

    def write(
        self, policy: Policy, measurements: Sequence[Measurement], span: TimeRange, batches: Iterable[Any]
    ) -> int:
        """Export the points that ``read_points`` returned for one time range of measurements with identical columns.

        Return the number of lines or rows written. After an error, the same range may be written again from its start.
        """
        ...
