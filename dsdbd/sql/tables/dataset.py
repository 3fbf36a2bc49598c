"""ScannedDataset: what DuckDB takes for a dataset of pyarrow, while the rows come from a scan of DSDB."""

from __future__ import annotations

from abc import abstractmethod
from collections.abc import Callable, Iterator, Sequence
from typing import Any

import msgspec
import pyarrow as pa
import pyarrow.dataset

from dsdbd.query.logical_plan import MeasurementPlan, SelectPlan, SourcePlan, predicate_to_wire
from dsdbd.sql.tables.filter_pushdown import ScanFilter

TIMESTAMP = pa.timestamp("us", "UTC")


class Measurement(msgspec.Struct, frozen=True):
    """A measurement of a database and retention policy."""

    database: str
    policy: str
    name: str


class ScannedDataset(pyarrow.dataset.Dataset):  # type: ignore[misc]
    """DuckDB asks it for ``schema`` and calls ``scanner`` with the columns and the conditions of a statement.

    ``on_failure`` receives every exception of a scan. DuckDB only reports it as a string, with the Python traceback.
    """

    def __init__(self, schema: Any, on_failure: Callable[[Exception], None]) -> None:
        self._schema = schema
        self._on_failure = on_failure

    @property
    def schema(self) -> Any:
        """The Arrow schema, whose names are words that no user chose."""
        return self._schema

    def scanner(self, columns: Sequence[str] | None = None, filter: Any = None, **_: Any) -> _Scan:  # noqa: A002
        """What DuckDB reads: some columns of the rows that pass the filter."""
        names = list(self._schema.names) if columns is None else list(columns)
        schema = pa.schema([self._schema.field(name) for name in names])
        return _Scan(schema, self._reporting_failure(names, filter))

    def _reporting_failure(self, names: list[str], expression: Any) -> Iterator[Any]:
        try:
            yield from self.batches(names, expression)
        except Exception as error:
            self._on_failure(error)
            raise

    @abstractmethod
    def batches(self, names: list[str], expression: Any) -> Iterator[Any]:
        """Record batches with these columns, of the rows for which an expression of pyarrow holds; None for all."""


class _Scan:
    """Looks to DuckDB like a scanner of pyarrow."""

    def __init__(self, projected_schema: Any, batches: Iterator[Any]) -> None:
        self.projected_schema = projected_schema
        self._batches = batches

    def to_reader(self) -> Any:
        """The rows, read while DuckDB uses them."""
        return pa.RecordBatchReader.from_batches(self.projected_schema, self._batches)


def scan_plan(measurement: Measurement, found: ScanFilter) -> SelectPlan:
    """The plan of a scan, as yet without columns."""
    part = MeasurementPlan(measurement.name, predicate_to_wire(found.predicate), found.rows, sorted(found.fields))
    return SelectPlan(
        min_ns=found.min_ns,
        max_ns=found.max_ns,
        sources=[SourcePlan(measurement.database, measurement.policy, [part])],
        columns=[],
        refs=[],
        calls=[],
    )
