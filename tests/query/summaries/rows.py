"""Builds the stored rows of a few summaries in memory, with the code that downsampling uses."""

import numpy as np
import pyarrow as pa

from dsdbd.model.columns import Column
from dsdbd.model.field_type import FieldType
from dsdbd.model.scan import ScanChunk, SeriesSet
from dsdbd.model.series import Series
from dsdbd.model.summary_details import DETAILS
from dsdbd.query.downsampling.states import summary_columns
from dsdbd.query.downsampling.stretches import Stretches
from dsdbd.query.execution.scan import ScannedRows
from dsdbd.query.plan.conditions import split_row_condition
from dsdbd.query.schema import MeasurementSchema
from dsdbd.query.summaries.field import FieldSummaries
from dsdbd.query.tables.groups import group_series
from tests.query.query_engine import column_of, parse_one, type_of

SECOND = 10**9
SCHEMA = MeasurementSchema({**dict.fromkeys("uvw", FieldType.FLOAT), "s": FieldType.STRING}, frozenset({"host"}))
SERIES = SeriesSet.of("m", [Series("m", (("host", name),)) for name in "ab"])


def chunk_of(time_ns, fields, starts=(0,)):
    """Return a chunk whose series begin at the rows ``starts``. A field is a column, or a list with None for null."""
    columns = {
        name: one if isinstance(one, Column) else column_of(one, type_of(next(x for x in one if x is not None)))
        for name, one in fields.items()
    }
    return ScanChunk(SERIES, np.arange(len(starts), dtype=np.int32), np.array(starts), np.array(time_ns), columns)


def summarized(*, time_ns=None, has_details=True, is_state=False, **fields):
    """Return a row for each list of a field's values. Version 0.3.0 wrote no details. Points are a second apart."""
    counts = np.array([len(one) for one in next(iter(fields.values()))])
    size, columns = counts.sum(), {}
    time_ns = np.arange(size) * SECOND if time_ns is None else np.array(time_ns)
    stretches = Stretches(np.isin(np.arange(size), counts.cumsum() - counts))
    for name, lists in fields.items():
        column = Column.from_arrow(pa.array([value for one in lists for value in one]))
        with np.errstate(all="ignore"):
            states = summary_columns(name, column, time_ns, stretches, np.full(size, is_state))
        columns |= {key: one for key, one in states.items() if has_details or key.split("_")[3] not in DETAILS}
        columns[name] = column.take(stretches.lasts)
    return chunk_of(time_ns[stretches.lasts], columns)


def fields_of(chunk):
    return {name: FieldSummaries(chunk.fields, name) for name in chunk.fields.keys() & SCHEMA.fields.keys()}


def condition(text):
    return split_row_condition(parse_one(f"SELECT v FROM m WHERE {text}").condition, SCHEMA).filter


def evaluator(chunk):
    """Return a function that evaluates a condition for the stored values."""
    (groups, group), runs = group_series(chunk.series, []), chunk.run_series
    return ScannedRows(chunk, groups, None, runs, group[runs], chunk.run_starts, chunk.time_ns).matches
