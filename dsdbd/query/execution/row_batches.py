"""Scans that return stored rows as unordered Arrow record batches for the SQL engine."""

from __future__ import annotations

from collections.abc import Callable, Iterator, Sequence
from typing import Any

import msgspec
import pyarrow as pa

from dsdbd.errors import CorruptData
from dsdbd.model.summary_fields import may_have_summaries
from dsdbd.query.cancel import QueryCancelled
from dsdbd.query.execution.partial_result import TooManyRows
from dsdbd.query.execution.scan import ScannedRows
from dsdbd.query.execution.stored_scan import scan_class
from dsdbd.query.logical_plan import SelectPlan
from dsdbd.query.shard_reader import ShardReader
from dsdbd.system.memory import query_memory

TIME = "time"


class RowBatches(msgspec.Struct, frozen=True):
    """Arrow record batches whose columns are the timestamp in nanoseconds and the plan's fields and tags, in order.

    Tags are dictionary-encoded, with a separate dictionary in each batch.
    """

    batches: list[Any]

    def __len__(self) -> int:
        return sum(batch.num_rows for batch in self.batches)


def scan_every_row(
    plan: SelectPlan, source: tuple[str, str], readers: Sequence[ShardReader], cancelled: Callable[[], bool]
) -> Iterator[ScannedRows]:
    """Yield every row of a plan's measurements in these shards, including rows without a value in its columns.

    A row that has only marker fields is omitted unless the plan names one of them. Raises QueryCancelled.
    """
    for measurement in [one for of in plan.sources if (of.database, of.policy) == source for one in of.measurements]:
        for reader in readers:
            within = reader.between(plan.min_ns, plan.max_ns)
            if within is None:
                continue
            if plan.demands is not None and may_have_summaries(stored := within.summary(measurement.name).fields):
                found = scan_class(plan)(plan, measurement, stored, every_row=True).rows(within)
            else:
                found = ScannedRows.read(plan, measurement, within, plan.min_ns, plan.max_ns, every_row=True)
            for rows in found:
                if cancelled():
                    raise QueryCancelled("query interrupted")
                yield rows


def scan_batches(
    plan: SelectPlan, source: tuple[str, str], readers: Sequence[ShardReader], cancelled: Callable[[], bool]
) -> Iterator[Any]:
    """Yield every row of a plan's measurements in these shards as Arrow record batches. Raises QueryCancelled."""
    names = [TIME, *(str(at) for at in range(len(plan.refs)))]
    for rows in scan_every_row(plan, source, readers, cancelled):
        columns = rows.columns(plan)
        arrays = [one.values if ref.is_tag else one.to_arrow() for ref, one in zip(plan.refs, columns, strict=True)]
        yield pa.RecordBatch.from_arrays([pa.array(rows.time_ns), *arrays], names=names)


def read_batches(
    plan: SelectPlan,
    source: tuple[str, str],
    readers: Sequence[ShardReader],
    cancelled: Callable[[], bool],
    most_rows: int = 0,
) -> RowBatches:
    """Read every row of a plan's measurements in these shards into memory, as Arrow record batches.

    If ``most_rows`` is set, raises TooManyRows when the batches exceed that row count or the memory limit for a page.
    """
    batches: list[Any] = []
    rows = size_bytes = 0
    for batch in scan_batches(plan, source, readers, cancelled):
        batches.append(batch)
        rows += batch.num_rows
        size_bytes += sum((one.indices if pa.types.is_dictionary(one.type) else one).nbytes for one in batch.columns)
        if most_rows and (rows > most_rows or size_bytes > query_memory.slice_bytes()):
            raise TooManyRows(f"a slice of the result is too large: {rows} rows, {size_bytes} bytes")
        query_memory.reserve(size_bytes)
    return RowBatches(batches)


def encode_batches(rows: RowBatches) -> bytes:
    """Encode record batches as one Arrow IPC stream to send to another node.

    The stream is prefixed with a zero byte, because an empty response means that there were too many rows.
    """
    sink = pa.BufferOutputStream()
    if rows.batches:
        with pa.ipc.new_stream(sink, rows.batches[0].schema) as writer:
            for batch in rows.batches:
                writer.write_batch(batch)
    encoded: bytes = sink.getvalue().to_pybytes()
    return b"\0" + encoded


def decode_batches(data: bytes) -> RowBatches:
    """Decode record batches received from another node. Raises CorruptData if they are invalid."""
    if data == b"\0":
        return RowBatches([])
    try:
        with pa.ipc.open_stream(memoryview(data)[1:]) as reader:
            batches = list(reader)
        for batch in batches:
            batch.validate(full=True)
    except (pa.ArrowInvalid, OSError) as error:
        raise CorruptData(f"rows of {len(data)} bytes cannot be decoded: {error}") from error
    return RowBatches(batches)
