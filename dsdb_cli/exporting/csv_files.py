"""Writes a CSV file for each measurement."""

from __future__ import annotations

import itertools
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pyarrow as pa
import pyarrow.compute as pc
from pyarrow import csv

from dsdb_cli.exporting.catalog import Measurement, Policy
from dsdb_cli.exporting.columns import field_of, values_of
from dsdb_cli.exporting.measurement_files import MeasurementFiles
from dsdb_cli.exporting.ranges import TimeRange
from dsdbd.text.spreadsheet_cells import escape, escape_text


class CsvFiles(MeasurementFiles):
    """An export target that writes ``DATABASE/POLICY/MEASUREMENT.csv`` files, with rows in time order.

    Each time range is appended to the file; a retry replaces the rows of the failed attempt. If ``escaped`` is true,
    strings and column names that a spreadsheet would evaluate as formulas are escaped.
    """

    in_sequence = True
    format = "csv"
    suffix = ".csv"
    reserved_columns = ("time",)

    def __init__(self, directory: Path, *, escaped: bool, adds_buckets: bool = True) -> None:
        super().__init__(directory, adds_buckets=adds_buckets)
        self.escaped = escaped
        self._range_offsets: dict[Path, tuple[TimeRange, int]] = {}

    def write_one(self, policy: Policy, measurement: Measurement, span: TimeRange, batches: Iterator[Any]) -> None:
        """Append the rows of one measurement in one time range to its CSV file."""
        first = next(batches, None)
        if first is None:
            return
        columns = self.columns(measurement)
        fields = [field_of(one).with_name(escape_text(one.name) if self.escaped else one.name) for one in columns]
        schema = pa.schema([pa.field("time", pa.string()), *fields])
        path = self.paths[policy.database, policy.name, measurement.name]
        path.parent.mkdir(parents=True, exist_ok=True)
        before, size = self._range_offsets.get(path, (span, 0))
        if before != span:
            size = path.stat().st_size
        self._range_offsets[path] = span, size
        with path.open("r+b" if size else "wb") as file:
            file.truncate(size)
            file.seek(size)
            options = csv.WriteOptions(include_header=not size, quoting_style="needed")
            with csv.CSVWriter(file, schema, write_options=options) as writer:
                for batch in itertools.chain([first], batches):
                    times = pc.strftime(batch.column(0), "%Y-%m-%dT%H:%M:%SZ")
                    arrays = values_of(batch, columns)
                    if self.escaped:
                        arrays = [escape(one) if one.type == pa.string() else one for one in arrays]
                    writer.write_batch(pa.RecordBatch.from_arrays([times, *arrays], schema=schema))
