"""Describes one Parquet or CSV file of an export, independently of its format."""

from __future__ import annotations

from collections.abc import Callable, Iterator, Sequence
from dataclasses import dataclass
from pathlib import Path
from typing import Any

from dsdb_cli.importing.exports.manifest import ExportedColumn, ExportedPolicy
from dsdbd.model.columns import Int64s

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


class NotAsExported(Exception):
    """A file was not written by ``dsdb export``, or was changed afterwards. The argument is the reason."""
