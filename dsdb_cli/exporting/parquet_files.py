"""Writes Parquet exports, with one directory per measurement and one subdirectory per day."""

from __future__ import annotations

import itertools
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import numpy as np
import pyarrow as pa
import pyarrow.parquet as pq

from dsdb_cli.exporting.catalog import Measurement, Policy
from dsdb_cli.exporting.columns import field_of, metadata_of, values_of
from dsdb_cli.exporting.measurement_files import MeasurementFiles
from dsdb_cli.exporting.ranges import TimeRange

DAY = "day"
_DAY_NS = 86_400_000_000_000
_ROW_GROUP_ROWS = 1 << 17
_TIME = pa.timestamp("us", "UTC")
_TIME_COLUMNS = (
    # Some Parquet readers do not support nanosecond timestamps.
    pa.field("time", _TIME, nullable=False, metadata={"dsdb.role": "time"}),
    pa.field("_ns", pa.int32(), nullable=False, metadata={"dsdb.role": "nanoseconds"}),
)


class ParquetFiles(MeasurementFiles):
    """An export target that writes ``DATABASE/POLICY/MEASUREMENT/day=2026-01-31/*.parquet`` files.

    All files of a measurement have the same schema. Each time range produces one file per day, named after the start of
    the range.
    """

    in_sequence = False
    format = "parquet"
    suffix = ""
    reserved_columns = ("time", "_ns", DAY)

    def write_one(self, policy: Policy, measurement: Measurement, span: TimeRange, batches: Iterator[Any]) -> None:
        """Write the rows of one measurement in one time range, with one file per day."""
        columns = self.columns(measurement)
        schema = pa.schema([*_TIME_COLUMNS, *map(field_of, columns)], metadata_of(policy, measurement))
        directory = self.paths[policy.database, policy.name, measurement.name]
        file: DayFile | None = None
        try:
            for batch in batches:
                times = batch.column(0).view("int64")
                below = pa.array((np.asarray(times) % 1000).astype(np.int32))
                arrays = [_microseconds(times), below, *values_of(batch, columns)]
                table = pa.Table.from_arrays(arrays, schema=schema)
                for day, start, stop in _days(times):
                    if file is None or file.day != day:
                        if file is not None:
                            file.close()
                        file = DayFile(directory / f"{DAY}={day}" / f"{_label(span.start)}.parquet", day, schema)
                    file.add(table.slice(start, stop - start))
        finally:
            if file is not None:
                file.close()


class DayFile:
    """The Parquet file for one day. Rows are buffered so that the row group size does not depend on the batch size."""

    def __init__(self, path: Path, day: str, schema: Any) -> None:
        path.parent.mkdir(parents=True, exist_ok=True)
        self.day = day
        self._writer = pq.ParquetWriter(path, schema, compression="zstd", data_page_version="1.0")
        self._waiting: list[Any] = []
        self._rows = 0

    def add(self, table: Any) -> None:
        """Buffer the rows, and write a row group once enough rows have accumulated."""
        self._waiting.append(table)
        self._rows += len(table)
        if self._rows >= _ROW_GROUP_ROWS:
            self._flush()

    def close(self) -> None:
        """Write the buffered rows and the Parquet footer, and close the file."""
        if self._rows:
            self._flush()
        self._writer.close()

    def _flush(self) -> None:
        self._writer.write_table(pa.concat_tables(self._waiting), row_group_size=self._rows)
        self._waiting, self._rows = [], 0


def _microseconds(times: Any) -> Any:
    """Convert nanosecond timestamps to microseconds, rounding down."""
    return pa.array(np.asarray(times) // 1000).view(_TIME)


def _days(times: Any) -> Iterator[tuple[str, int, int]]:
    """Split ascending timestamps by day, and yield (date, start row, exclusive end row) for each day."""
    numbers = np.asarray(times) // _DAY_NS
    bounds = [0, *(np.flatnonzero(np.diff(numbers)) + 1).tolist(), len(numbers)]
    for start, stop in itertools.pairwise(bounds):
        if start < stop:
            yield str(np.datetime64(int(numbers[start]), "D")), start, stop


def _label(time_ns: int) -> str:
    """Format a timestamp for use in a file name, such as ``20260131T000000Z``."""
    return f"{np.datetime64(time_ns // 1_000_000_000, 's')}Z".replace("-", "").replace(":", "")
