"""Truncates a non-chunked response at ``[http] max-row-limit`` rows, as InfluxDB 1.x does. Performs no I/O."""

from __future__ import annotations

import contextlib
from typing import TYPE_CHECKING

from msgspec.structs import replace

from dsdbd.http.api.influxql.result_events import ResultBegin, ResultEnd, ResultEvent
from dsdbd.query import ResultPart
from dsdbd.query.tables.series_rows import SeriesRows, iterate_series

if TYPE_CHECKING:
    from collections.abc import AsyncGenerator


async def limit_rows(events: AsyncGenerator[ResultEvent, None], max_rows: int) -> AsyncGenerator[ResultEvent, None]:
    """Yield result events until all statements together have produced ``max_rows`` rows; 0 means no limit.

    A truncated series is marked ``partial``. The remaining series are omitted, and later statements are not executed.
    """
    left, statement_id = max_rows, 0
    async with contextlib.aclosing(events):
        async for event in events:
            if isinstance(event, ResultBegin):
                statement_id = event.statement_id
            if not max_rows or not isinstance(event, ResultPart) or len(event) < left:
                left -= len(event) if isinstance(event, ResultPart) else 0
                yield event
                continue
            rows, is_cut = _first_rows(event, left)
            following = None if is_cut else await anext(events, None)
            if isinstance(following, ResultPart) and following.continues:
                rows[-1] = replace(rows[-1], partial=True)
            yield ResultPart(rows, event.continues)
            yield ResultEnd(statement_id, following.error if isinstance(following, ResultEnd) else None)
            return


def _first_rows(part: ResultPart, max_rows: int) -> tuple[list[SeriesRows], bool]:
    """Return the first ``max_rows`` rows of a batch of query results, and whether a series was truncated."""
    first: list[SeriesRows] = []
    for rows in iterate_series(part.series):
        if len(rows) > max_rows:
            first.append(rows.slice(0, max_rows, partial=True))
            return first, True
        first.append(rows)
        max_rows -= len(rows)
        if max_rows == 0:
            break
    return first, False
