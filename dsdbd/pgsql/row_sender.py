"""Streams the rows of a statement to the client as they are produced, with backpressure."""

from __future__ import annotations

import asyncio
from typing import TYPE_CHECKING, Any

from dsdbd.limits import SMALL_RESPONSE_CELLS
from dsdbd.pgsql.messages import server
from dsdbd.pgsql.result_encoders import BinaryCopyEncoder, DataRowEncoder, TextCopyEncoder
from dsdbd.pgsql.values.rows import slices

if TYPE_CHECKING:
    from dsdbd.pgsql.link import ClientLink
    from dsdbd.pgsql.result_encoders import ResultEncoder
    from dsdbd.pgsql.row_stream import RowStream
    from dsdbd.pgsql.statement_runner import Portal

_SLICE_BYTES = 1 << 20
"""The approximate amount of data that is encoded and sent at a time."""
_MAX_INLINE_BYTES = 1 << 16
"""The maximum size of a batch that is encoded on the event loop.

Larger batches are encoded in a thread even if they have few values, because one value can be a long array.
"""


async def send_rows(link: ClientLink, portal: Portal, max_rows: int | None, zone: str) -> int:
    """Send up to ``max_rows`` rows, then CommandComplete or PortalSuspended, and return the row count.

    Raises ClientGone, or any error that occurs while the rows are read.
    """
    outcome = portal.outcome
    assert outcome is not None, "the statement has started"
    if outcome.rows is None:
        link.send(server.complete(outcome.completed(0)))
        return 0
    form = _encoder(portal, outcome.rows, zone)
    link.send(form.begin())
    if outcome.copy is not None:
        max_rows = None  # COPY ignores the row limit
    sent = 0
    while (left := _min_limit(outcome.left, None if max_rows is None else max_rows - sent)) != 0:
        batch = await outcome.rows.next(left)
        if batch is None:
            break
        for part in slices(batch, _SLICE_BYTES):
            link.send(await _encoded(form, part))
            await link.drain()
        sent += batch.num_rows
        if outcome.left is not None:
            outcome.left -= batch.num_rows
    if left == 0 and outcome.left != 0:
        link.send(server.SUSPENDED)
    else:
        link.send(form.end() + server.complete(outcome.completed(sent)))
    return sent


def _encoder(portal: Portal, rows: RowStream, zone: str) -> ResultEncoder:
    assert portal.outcome is not None, "the statement has started"
    file, names = portal.outcome.copy, rows.schema.names
    if file is None:
        return DataRowEncoder(rows.schema, portal.told.schema or rows.schema, portal.formats, zone)
    return BinaryCopyEncoder(len(names)) if file.format == "binary" else TextCopyEncoder(names, file, zone)


def _min_limit(*limits: int | None) -> int | None:
    return min((limit for limit in limits if limit is not None), default=None)


async def _encoded(form: ResultEncoder, batch: Any) -> Any:
    if batch.num_rows * batch.num_columns <= SMALL_RESPONSE_CELLS and batch.nbytes <= _MAX_INLINE_BYTES:
        return form.rows(batch)
    return await asyncio.to_thread(form.rows, batch)
