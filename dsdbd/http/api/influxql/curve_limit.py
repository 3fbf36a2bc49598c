"""``max_points`` of a query: thins each series of an answer while it streams, so that a page draws the same curve."""

from __future__ import annotations

import contextlib
from typing import TYPE_CHECKING

from msgspec.structs import replace

from dsdbd.errors import RequestError
from dsdbd.http.api.influxql.result_events import ResultBegin, ResultEnd, ResultEvent
from dsdbd.limits import MAX_CURVE_POINTS, MIN_CURVE_POINTS
from dsdbd.query import AnswerPart, SeriesThinner

if TYPE_CHECKING:
    from collections.abc import AsyncGenerator, Mapping

    from dsdbd.coordinator.reads.select_executor import SelectExecutor

    _Messages = tuple[tuple[str, str], ...]


def parse_max_points(params: Mapping[str, str]) -> int:
    """Rows that a series may have; 0 where the request does not say. Raises RequestError."""
    text = params.get("max_points", "").strip()
    if not text:
        return 0
    if text.isascii() and text.isdecimal() and len(text) < 10 and MIN_CURVE_POINTS <= int(text) <= MAX_CURVE_POINTS:
        return int(text)
    raise RequestError(
        f'invalid max_points "{text[:20]}" (use a number from {MIN_CURVE_POINTS} to {MAX_CURVE_POINTS}: '
        "the rows that a series may have; without it none is left out)"
    )


def _messages(thinner: SeriesThinner, max_points: int) -> _Messages:
    if not thinner.has_thinned:
        return ()
    return (("info", f"thinned to max_points={max_points}: the smallest and largest values of equal spans of time"),)


async def thin_series(
    events: AsyncGenerator[ResultEvent, None], max_points: int, reader: SelectExecutor
) -> AsyncGenerator[ResultEvent, None]:
    """The events with thinned series.

    The begin of a result is held back until its first series are complete, because it tells whether they were thinned.
    """
    begin, thinner = None, SeriesThinner(max_points)
    async with contextlib.aclosing(events):
        async for event in events:
            if isinstance(event, ResultBegin):
                begin, thinner = event, SeriesThinner(max_points)
                continue
            series = await (
                reader.work(thinner.part, event) if isinstance(event, AnswerPart) else reader.work(thinner.end)
            )
            if begin is not None and (series or isinstance(event, ResultEnd)):
                yield replace(begin, messages=(*begin.messages, *_messages(thinner, max_points)))
                begin = None
            if series:
                yield AnswerPart(series)
            if isinstance(event, ResultEnd):
                yield event
