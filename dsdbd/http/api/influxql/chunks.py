"""Splits into chunks the results that InfluxDB 1.x does not chunk by row count. Performs no I/O."""

from __future__ import annotations

from typing import TYPE_CHECKING

from dsdbd.http.api.influxql.result_events import Chunking
from dsdbd.query import StatementResult
from dsdbd.query.tables.series_rows import iterate_series

if TYPE_CHECKING:
    from collections.abc import Iterator

    from dsdbd.http.api.influxql.result_events import ResultBegin
    from dsdbd.query import ResultPart, SeriesBlock, SeriesRows


class WholeChunker:
    """Produces one chunk per statement or one chunk per series, from rows that are already in memory."""

    def __init__(self, begin: ResultBegin) -> None:
        self._begin = begin
        self._series: list[SeriesRows | SeriesBlock] = []
        self._has_series = False

    def part(self, part: ResultPart) -> Iterator[StatementResult]:
        """Yield the chunks that are complete once ``part`` has been added."""
        if self._begin.chunking is Chunking.WHOLE:
            self._series += part.series
            return
        for rows in iterate_series(part.series):
            self._has_series = True
            yield StatementResult(self._begin.statement_id, (rows,), messages=self._begin.messages)

    def end(self) -> Iterator[StatementResult]:
        """Yield a final chunk with all collected series, unless a chunk was already yielded for each series."""
        if not self._has_series:
            yield StatementResult(self._begin.statement_id, self._series, messages=self._begin.messages)
