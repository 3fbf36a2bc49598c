"""What a format has to do: write ranges of measurements."""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from typing import Any, Protocol

from dsdb_cli.exporting.catalog import Catalog, Measurement, Policy
from dsdb_cli.exporting.ranges import TimeRange


class Target(Protocol):
    """A format.

    ``in_sequence``: the ranges of a measurement are written one after another; without it several threads call
    ``write`` for one measurement. ``takes_parts``: a point may come in several parts, each with some of its fields.
    """

    in_sequence: bool
    takes_parts: bool

    def begin(self, catalog: Catalog) -> None:
        """Write everything that precedes the points."""
        ...

    def finish(self) -> None:
        """Write everything that follows the points."""
        ...

    def write(
        self, policy: Policy, measurements: Sequence[Measurement], span: TimeRange, batches: Iterable[Any]
    ) -> None:
        """Write a range of measurements with the same columns, as ``read_points`` gives it.

        After an error the same range may be written again, from its beginning.
        """
        ...
