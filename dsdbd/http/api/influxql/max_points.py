"""The ``max_points`` parameter: downsamples each series as it streams, preserving the shape of its chart."""

from __future__ import annotations

import contextlib
from typing import TYPE_CHECKING

from msgspec.structs import replace

from dsdbd.errors import RequestError
from dsdbd.http.api.influxql.result_events import ResultBegin, ResultEnd, ResultEvent
from dsdbd.limits import MAX_CURVE_POINTS, MIN_CURVE_POINTS
from dsdbd.query import ResultPart, SeriesDownsampler

if TYPE_CHECKING:
    from collections.abc import AsyncGenerator, Mapping

    from dsdbd.coordinator.reads.select_executor import SelectExecutor

    _Messages = tuple[tuple[str, str], ...]


def parse_max_points(params: Mapping[str, str]) -> int:
    """Return the maximum number of rows per series, or 0 if ``max_points`` is not set. Raises RequestError."""
    text = params.get("max_points", "").strip()
    if not text:
        return 0
    if text.isascii() and text.isdecimal() and len(text) < 10 and MIN_CURVE_POINTS <= int(text) <= MAX_CURVE_POINTS:
        return int(text)
    raise RequestError(
        f'invalid max_points "{text[:20]}" (use a number from {MIN_CURVE_POINTS} to {MAX_CURVE_POINTS}: the '
        "maximum number of rows per series; omit it to get all rows)"
    )


def _messages(thinner: SeriesDownsampler, max_points: int) -> _Messages:
    if not thinner.has_thinned:
        return ()
    return (
        (
            "info",
            f"thinned to max_points={max_points}: showing the minimum and maximum value of each time interval",
        ),
    )


async def thin_series(
    events: AsyncGenerator[ResultEvent, None], max_points: int, reader: SelectExecutor
) -> AsyncGenerator[ResultEvent, None]:
    """Yield a query's result events with each series downsampled to at most ``max_points`` rows.

    A ``ResultBegin`` event is delayed until the result's first series are complete, because the event reports whether
    they were downsampled.
    """
    begin, thinner = None, SeriesDownsampler(max_points)
    async with contextlib.aclosing(events):
        async for event in events:
            if isinstance(event, ResultBegin):
                begin, thinner = event, SeriesDownsampler(max_points)
                continue
            series = await (
                reader.work(thinner.part, event) if isinstance(event, ResultPart) else reader.work(thinner.end)
            )
            if begin is not None and (series or isinstance(event, ResultEnd)):
                yield replace(begin, messages=(*begin.messages, *_messages(thinner, max_points)))
                begin = None
            if series:
                yield ResultPart(series)
            if isinstance(event, ResultEnd):
                yield event
