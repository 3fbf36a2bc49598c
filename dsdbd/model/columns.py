"""The columnar representation of points, used by the parser, the WAL, storage, queries and replication.

``dsdbd.model.samples`` defines a second representation, ``Samples``.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from typing import Any

import msgspec
import numpy as np
import numpy.typing as npt
import pyarrow as pa

from dsdbd.model.field_type import FieldType

Int64s = npt.NDArray[np.int64]
Int32s = npt.NDArray[np.int32]
Bools = npt.NDArray[np.bool_]

_DTYPES: dict[FieldType, Any] = {FieldType.FLOAT: np.float64, FieldType.INTEGER: np.int64, FieldType.BOOLEAN: np.bool_}
ARROW_TYPES: dict[FieldType, Any] = {
    FieldType.FLOAT: pa.float64(),
    FieldType.INTEGER: pa.int64(),
    FieldType.STRING: pa.string(),
    FieldType.BOOLEAN: pa.bool_(),
}
FIELD_TYPES = {arrow_type: field_type for field_type, arrow_type in ARROW_TYPES.items()}


class Column(msgspec.Struct, frozen=True):
    """The values of one field for n rows.

    ``values`` is a NumPy float64, int64 or bool array of length n, or an Arrow ``string`` array for a string field. The
    query engine also uses Arrow dictionary arrays for strings, with nulls for missing values.

    ``valid`` is a bool array of length n that is False for rows without a value, or None if every row has a value. The
    entries of ``values`` are unspecified for rows without a value (for strings, null or any string).
    """

    type: FieldType
    values: Any
    valid: Bools | None = None

    def __len__(self) -> int:
        return len(self.values)

    def take(self, rows: Int64s) -> Column:
        """Return a column with the rows at the given indices, in that order."""
        values = self.values.take(pa.array(rows)) if self.type is FieldType.STRING else self.values[rows]
        return Column(self.type, values, None if self.valid is None else self.valid[rows])

    def slice(self, start: int, stop: int) -> Column:
        """Return the rows from ``start`` up to, but not including, ``stop``."""
        return Column(self.type, self.values[start:stop], None if self.valid is None else self.valid[start:stop])

    def to_arrow(self) -> Any:
        """Convert the column to an Arrow array in which missing values are null."""
        if self.type is FieldType.STRING:
            values = self.values.cast(pa.string()) if pa.types.is_dictionary(self.values.type) else self.values
            if self.valid is None:
                return values
            import pyarrow.compute as pc

            return pc.if_else(pa.array(self.valid), values, pa.scalar(None, pa.string()))
        mask = None if self.valid is None else ~self.valid
        return pa.array(self.values, type=ARROW_TYPES[self.type], mask=mask)

    @staticmethod
    def from_arrow(array: Any) -> Column:
        """Build a column from an Arrow array or chunked array of type int64, float64, bool or string."""
        if isinstance(array, pa.ChunkedArray):
            array = array.combine_chunks() if array.num_chunks != 1 else array.chunk(0)
        field_type = FIELD_TYPES[array.type]
        valid = None if array.null_count == 0 else np.asarray(array.is_valid())
        if field_type is FieldType.STRING:
            return Column(field_type, array, valid)
        if valid is not None:
            array = array.fill_null(pa.scalar(False if field_type is FieldType.BOOLEAN else 0, array.type))
        values = array.to_numpy(zero_copy_only=False)
        return Column(field_type, values.astype(_DTYPES[field_type], copy=False), valid)

    @staticmethod
    def missing(field_type: FieldType, rows: int) -> Column:
        """Return a column in which every value is missing."""
        if field_type is FieldType.STRING:
            values: Any = pa.nulls(rows, pa.string())
        else:
            values = np.zeros(rows, dtype=_DTYPES[field_type])
        return Column(field_type, values, np.zeros(rows, dtype=np.bool_))


def concat_columns(parts: list[Column]) -> Column:
    """Concatenate one or more columns of the same type."""
    first = parts[0]
    if len(parts) == 1:
        return first
    if first.type is FieldType.STRING:
        values = pa.concat_arrays([part.values for part in parts])
    else:
        values = np.concatenate([part.values for part in parts])
    if all(part.valid is None for part in parts):
        return Column(first.type, values)
    valid = [np.ones(len(part), dtype=np.bool_) if part.valid is None else part.valid for part in parts]
    return Column(first.type, values, np.concatenate(valid))


def non_empty_columns(fields: Mapping[str, Column]) -> dict[str, Column]:
    """Return the columns that contain at least one value."""
    return {key: column for key, column in fields.items() if column.valid is None or bool(column.valid.any())}


def used_series(series: Sequence[bytes], series_index: Int32s) -> tuple[Sequence[bytes], Int32s]:
    """Drop the series keys that no row uses. Return the remaining keys and the renumbered ``series_index``."""
    if len(series) == 1 and len(series_index):
        return series, series_index
    if len(series_index) == 1:
        return [series[int(series_index[0])]], np.zeros(1, np.int32)
    used, index = np.unique(series_index, return_inverse=True)
    return [series[place] for place in used.tolist()], index.astype(np.int32)


class Points(msgspec.Struct, frozen=True):
    """The points of one measurement in columnar form.

    Attributes:
        series: The canonical keys of the distinct series (see ``dsdbd.model.series``), in any order.
        series_index: For each row, the index of its series in ``series`` (int32).
        time_ns: For each row, the timestamp in nanoseconds since the Unix epoch (int64).
        fields: The column for each field key.
        versions: The version of each row (int64), or None if the batch version applies to all rows.
    """

    measurement: str
    series: Sequence[bytes]
    series_index: Int32s
    time_ns: Int64s
    fields: Mapping[str, Column]
    versions: Int64s | None = None

    def __len__(self) -> int:
        return len(self.time_ns)

    def take(self, rows: Int64s) -> Points:
        """Return the rows at the given indices, in that order, keeping series keys that no selected row uses."""
        fields = {key: column.take(rows) for key, column in self.fields.items()}
        return Points(
            self.measurement,
            self.series,
            self.series_index[rows],
            self.time_ns[rows],
            fields,
            None if self.versions is None else self.versions[rows],
        )

    def select(self, rows: Int64s) -> Points:
        """Return the rows at the given indices, in that order, dropping unused series and empty fields."""
        series, index = used_series(self.series, self.series_index[rows])
        fields = non_empty_columns({key: column.take(rows) for key, column in self.fields.items()})
        versions = None if self.versions is None else self.versions[rows]
        return Points(self.measurement, series, index, self.time_ns[rows], fields, versions)

    def slice(self, start: int, stop: int) -> Points:
        """Return the rows in the half-open range [``start``, ``stop``), dropping unused series and empty fields."""
        series, index = used_series(self.series, self.series_index[start:stop])
        fields = non_empty_columns({key: column.slice(start, stop) for key, column in self.fields.items()})
        versions = None if self.versions is None else self.versions[start:stop]
        return Points(self.measurement, series, index, self.time_ns[start:stop], fields, versions)

    def newest_version(self, otherwise: int) -> int:
        """Return the highest row version, or the default ``otherwise`` if there are no rows or no per-row versions."""
        return otherwise if self.versions is None or not len(self.versions) else int(self.versions.max())


class Batch(msgspec.Struct, frozen=True):
    """The points that one write adds to one shard, as stored in the WAL and sent to replicas.

    ``version`` is a hybrid logical timestamp assigned by the coordinator. For the same series and timestamp, the field
    value with the highest version wins; within a batch, the later row wins. Rows copied between replicas carry per-row
    versions, and ``version`` is then the highest row version.
    """

    version: int
    points: Sequence[Points] = ()
