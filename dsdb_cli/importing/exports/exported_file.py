"""Describes one Parquet or CSV file of an export, independently of its format."""

from __future__ import annotations

import re
from collections.abc import Callable, Iterator, Sequence
from dataclasses import dataclass
from pathlib import Path
from typing import Any

import numpy as np
import pyarrow.compute as pc

from dsdb_cli.importing.exports.manifest import DERIVED, ExportedColumn, ExportedPolicy
from dsdbd.model.columns import Int64s
from dsdbd.model.metric_storage import HISTOGRAM, NATIVE, VALUE

Batch = tuple[Int64s, Sequence[Any]]
"""A batch of exported rows: timestamps in nanoseconds, and an Arrow array for each column."""


@dataclass(frozen=True, slots=True)
class ExportedFile:
    """An exported file, with its database, retention policy and measurement, and a function that reads its points."""

    path: Path
    database: str
    policy: ExportedPolicy
    measurement: str
    columns: Sequence[ExportedColumn]
    points: int
    batches: Callable[[], Iterator[Batch]]

    @property
    def stored_columns(self) -> Sequence[ExportedColumn]:
        """The columns except ``DERIVED``. Fields are sorted, so a stored field of that name precedes the markers."""
        keys = [column.key for column in self.columns if column.role == "field"]
        return self.columns[:-1] if keys[-1:] == [DERIVED] and {HISTOGRAM, NATIVE} & set(keys) else self.columns

    def without_derived(self, batch: Batch) -> Batch:
        """Return the ``stored_columns`` of a batch, without the values that the export derived from histograms."""
        if len(self.stored_columns) == len(self.columns):
            return batch
        times, (*arrays, derived) = batch
        for at, column in enumerate(self.stored_columns):
            if (column.role, column.type) == ("field", "float"):
                is_derived = pc.match_substring_regex(derived, f"(^| ){re.escape(column.key)}( |$)").fill_null(False)
                arrays[at] = pc.if_else(is_derived, None, arrays[at])
        is_stored = pc.not_equal(derived, VALUE).fill_null(True)
        return times[np.asarray(is_stored)], [array.filter(is_stored) for array in arrays]


class NotAsExported(Exception):
    """A file was not written by ``dsdb export``, or was changed afterwards. The argument is the reason."""
