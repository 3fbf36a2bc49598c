"""The events in which query results are streamed: a start event, batches of rows and an end event per statement."""

from __future__ import annotations

import enum

import msgspec

from dsdbd.query import ResultPart

NOT_EXECUTED = "not executed"


class Chunking(enum.Enum):
    """How InfluxDB 1.x splits a statement's result when ``chunked=true``."""

    ROWS = "rows"
    """Each series is split by row count; every chunk except the last is marked ``partial``."""
    SERIES = "series"
    """Each series is one chunk; no chunk is marked ``partial``."""
    WHOLE = "whole"
    """The result is one chunk."""


class ResultBegin(msgspec.Struct, frozen=True):
    """The start of a statement's result. ``partial`` is true if some shards could not be read."""

    statement_id: int
    messages: tuple[tuple[str, str], ...] = ()
    chunking: Chunking = Chunking.ROWS
    partial: bool = False
    warning: str = ""
    """The warning about missing or stale data, repeated from ``messages`` for formats that cannot carry messages."""
    is_stale: bool = False
    """Whether ``warning`` says that the result may be out of date."""


class ResultEnd(msgspec.Struct, frozen=True):
    """The end of a statement's result, with the error message if the statement failed."""

    statement_id: int
    error: str | None = None
    is_skipped: bool = False
    """Whether the statement was not executed, because an earlier statement failed."""


ResultEvent = ResultBegin | ResultPart | ResultEnd
