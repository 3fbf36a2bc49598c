"""The base class for export targets with separate files per measurement. It assigns paths and writes manifests."""

from __future__ import annotations

from abc import ABC, abstractmethod
from collections import defaultdict
from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import replace
from pathlib import Path
from typing import Any, Literal

import msgspec

from dsdb_cli.exporting.catalog import Catalog, Measurement, Policy
from dsdb_cli.exporting.columns import columns_of
from dsdb_cli.exporting.histograms import with_buckets
from dsdb_cli.exporting.names import distinct, file_name
from dsdb_cli.exporting.point_reader import by_name
from dsdb_cli.exporting.ranges import TimeRange
from dsdb_cli.importing.exports.manifest import (
    DERIVED,
    FILE_NAME,
    ExportedColumn,
    ExportedMeasurement,
    ExportedPolicy,
    Manifest,
)
from dsdbd.model.database_options import NO_OPTIONS, DatabaseOptions


class MeasurementFiles(ABC):
    """An export target that writes separate files for each measurement into a directory.

    ``paths`` maps (database, retention policy, measurement) to the measurement's file or directory, whose name ends
    with ``suffix``. Tag and field columns cannot use the names in ``reserved_columns``. If ``adds_buckets`` is
    true, the files also have the buckets that queries derive from histograms.
    """

    in_sequence: bool
    format: Literal["csv", "parquet"]
    suffix: str
    reserved_columns: Sequence[str]
    takes_parts = False
    escaped = False

    def __init__(self, directory: Path, *, adds_buckets: bool = True) -> None:
        self.paths: dict[tuple[str, str, str], Path] = {}
        self._directory = directory
        self._adds_buckets = adds_buckets
        self._catalog: Catalog = {}
        self._options: Mapping[str, DatabaseOptions] = {}
        self._databases: dict[str, Path] = {}
        self._policies: dict[tuple[str, str], Path] = {}
        self._points: dict[tuple[str, str, str], dict[TimeRange, int]] = defaultdict(dict)

    def begin(self, catalog: Catalog, options: Mapping[str, DatabaseOptions]) -> None:
        """Assign a unique path to every database, retention policy and measurement in the catalog."""
        self._catalog, self._options = catalog, options
        self._databases = _paths(self._directory, sorted(catalog))
        for database, policies in catalog.items():
            for policy, folder in zip(
                policies, _paths(self._databases[database], [one.name for one in policies]).values(), strict=True
            ):
                self._policies[database, policy.name] = folder
                for name, path in _paths(folder, [one.name for one in policy.measurements]).items():
                    self.paths[database, policy.name, name] = path.with_name(path.name + self.suffix)

    def write(
        self, policy: Policy, measurements: Sequence[Measurement], span: TimeRange, batches: Iterable[Any]
    ) -> int:
        """Write the points of the given measurements in one time range to the files of each measurement."""
        alike = {one.name: one for one in measurements}
        written = 0
        for name, own in by_name(batches):
            points = self._points[policy.database, policy.name, name]
            rows = with_buckets(alike[name], own) if self._derives(alike[name]) else own
            self.write_one(policy, alike[name], span, _counted(rows, points, span))
            written += points[span]
        return written

    @abstractmethod
    def write_one(self, policy: Policy, measurement: Measurement, span: TimeRange, batches: Iterator[Any]) -> None:
        """Write the rows of one measurement in one time range."""

    def columns(self, measurement: Measurement) -> list[ExportedColumn]:
        """Return the tag and field columns of a measurement."""
        if self._derives(measurement):
            measurement = replace(measurement, fields=(*measurement.fields, (DERIVED, ("string",))))
        return columns_of(measurement, self.reserved_columns)

    def _derives(self, measurement: Measurement) -> bool:
        return self._adds_buckets and (measurement.has_bucket_series or bool(measurement.bucket_fields))

    def finish(self) -> None:
        """Write each exported database's manifest, the file that lists its retention policies and column types."""
        for database, folder in self._databases.items():
            policies = tuple(map(self._described, self._catalog[database]))
            manifest = Manifest(
                1, self.format, database, self.escaped, policies, self._options.get(database, NO_OPTIONS)
            )
            folder.mkdir(exist_ok=True)
            (folder / FILE_NAME).write_bytes(msgspec.json.encode(manifest) + b"\n")

    def _described(self, policy: Policy) -> ExportedPolicy:
        directory, measurements = self._policies[policy.database, policy.name].name, []
        for one in policy.measurements:
            key = policy.database, policy.name, one.name
            if points := sum(self._points[key].values()):
                path = f"{directory}/{self.paths[key].name}"
                measurements.append(ExportedMeasurement(one.name, path, points, tuple(self.columns(one))))
        periods = tuple(policy.periods)
        return ExportedPolicy(policy.name, policy.options, policy.is_default, periods, directory, tuple(measurements))


def _paths(directory: Path, names: Sequence[str]) -> dict[str, Path]:
    return {name: directory / file for name, file in zip(names, distinct(map(file_name, names)), strict=True)}


def _counted(batches: Iterable[Any], points: dict[TimeRange, int], span: TimeRange) -> Iterator[Any]:
    """Yield the record batches and store their row count in ``points[span]``, replacing that of a failed attempt."""
    points[span] = 0
    for batch in batches:
        points[span] += batch.num_rows
        yield batch
