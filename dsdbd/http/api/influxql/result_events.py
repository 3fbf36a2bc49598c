"""The events of which the results of a request consist: each statement has a begin, parts and an end."""

from __future__ import annotations

import enum

import msgspec

from dsdbd.query import AnswerPart

NOT_EXECUTED = "not executed"


class Chunking(enum.Enum):
    """How InfluxDB 1.x divides a statement's result with ``chunked=true``."""

    ROWS = "rows"
    """By rows of one series; each chunk but the last says ``partial``."""
    SERIES = "series"
    """By series; none says ``partial``."""
    WHOLE = "whole"
    """The result is one chunk."""


class ResultBegin(msgspec.Struct, frozen=True):
    """A statement's result begins; ``partial``: it misses shards that could not be read."""

    statement_id: int
    messages: tuple[tuple[str, str], ...] = ()
    chunking: Chunking = Chunking.ROWS
    partial: bool = False
    warning: str = ""
    """The part of ``messages`` that reports missing or stale data, for formats that have no messages."""


class ResultEnd(msgspec.Struct, frozen=True):
    """A statement's result ends, with an error or without."""

    statement_id: int
    error: str | None = None


ResultEvent = ResultBegin | AnswerPart | ResultEnd
