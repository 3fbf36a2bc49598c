"""An adapter that presents a DSDB scan to DuckDB as a pyarrow dataset."""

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
    """Identifies a measurement by database, retention policy and name."""

    database: str
    policy: str
    name: str


class ScannedDataset(pyarrow.dataset.Dataset):  # type: ignore[misc]
    """A dataset that DuckDB scans by calling ``scanner`` with the columns and filter of a statement.

    ``on_failure`` receives every exception raised by a scan, because DuckDB reports the exception only as a string with
    the Python traceback.
    """

    def __init__(self, schema: Any, on_failure: Callable[[Exception], None]) -> None:
        self._schema = schema
        self._on_failure = on_failure

    @property
    def schema(self) -> Any:
        """The Arrow schema. Its column names are generated identifiers, never user input."""
        return self._schema

    def scanner(self, columns: Sequence[str] | None = None, filter: Any = None, **_: Any) -> _Scan:  # noqa: A002
        """Return a scanner that reads the given columns of the rows that match ``filter``."""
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
        """Yield record batches with the named columns of the rows that match a pyarrow expression.

        If ``expression`` is None, all rows match.
        """


class _Scan:
    """Implements the part of pyarrow's Scanner interface that DuckDB uses."""

    def __init__(self, projected_schema: Any, batches: Iterator[Any]) -> None:
        self.projected_schema = projected_schema
        self._batches = batches

    def to_reader(self) -> Any:
        """Return a record batch reader that fetches rows as DuckDB consumes them."""
        return pa.RecordBatchReader.from_batches(self.projected_schema, self._batches)


def scan_plan(measurement: Measurement, found: ScanFilter) -> SelectPlan:
    """Return the query plan for a filtered scan of a measurement. The caller adds the columns."""
    part = MeasurementPlan(measurement.name, predicate_to_wire(found.predicate), found.rows, sorted(found.fields))
    return SelectPlan(
        min_ns=found.min_ns,
        max_ns=found.max_ns,
        sources=[SourcePlan(measurement.database, measurement.policy, [part])],
        columns=[],
        refs=[],
        calls=[],
    )
