"""Writes a batch of points and identifies the lines that the server rejects. All other lines are stored."""

from __future__ import annotations

import json
from collections.abc import Callable
from dataclasses import dataclass, field

from dsdb_cli.errors import RequestRejected, ShellError
from dsdb_cli.importing.lines import Line, each_line
from dsdb_cli.importing.source import Points
from dsdb_cli.server.causes import Cause, has_cause, line_reason, rejected_count
from dsdb_cli.server.client import Client
from dsdb_cli.server.retry import retry
from dsdbd.model.line_protocol.mixed_types import declaration

MAX_LOCATED_LINES = 20
"""The maximum number of rejected lines per batch to identify individually. The server's count covers the rest."""
TOO_LARGE = 413


@dataclass(frozen=True, slots=True)
class RefusedLine:
    """A line that the server rejected. ``number`` is its zero-based line number in the request body."""

    number: int
    place: str
    text: bytes
    cause: str


@dataclass(slots=True)
class WriteResult:
    """The result of writing a batch: the numbers of stored and rejected points, and the first rejected lines."""

    stored: int = 0
    refused: int = 0
    lines: list[RefusedLine] = field(default_factory=list)


class BatchWriter:
    """Writes batches of points to one server, retrying transient failures and isolating the lines that it rejects."""

    def __init__(
        self, client: Client, consistency: str, on_retry: Callable[[ShellError], object] = lambda _: None
    ) -> None:
        self._client = client
        self._on_retry = on_retry
        self._consistency = consistency

    def write(self, points: Points) -> WriteResult:
        """Write a batch, retrying while the server is overloaded or unreachable.

        Retries are safe because all points have timestamps. Raises RequestRejected if the server rejects the request as
        a whole, for example because of the database or the user.
        """
        try:
            self._send(points, points.body)
        except RequestRejected as rejection:
            if not _is_about_lines(rejection):
                raise
            written = WriteResult()
            lines: list[tuple[int, int, Line]] = []
            number = 0
            for line in each_line(points.body):
                if line.text and not line.text.startswith(b"#"):
                    lines.append((number, len(lines), line))
                number += line.newlines
            self._find(points, lines, rejection, written)
            return written
        return WriteResult(points.count)

    def _find(
        self, points: Points, lines: list[tuple[int, int, Line]], rejection: RequestRejected, written: WriteResult
    ) -> None:
        """Bisect and resend a rejected set of lines until each invalid line is isolated."""
        if len(lines) == 1:
            number, index, line = lines[0]
            written.refused += 1
            written.lines.append(
                RefusedLine(number, points.place(number, index), line.text, line_reason(error_text(rejection)))
            )
            return
        if len(written.lines) >= MAX_LOCATED_LINES and rejection.status != TOO_LARGE:
            refused = min(len(lines), rejected_count(error_text(rejection)))
            written.refused += refused
            written.stored += len(lines) - refused
            return
        middle = len(lines) // 2
        for half in (lines[:middle], lines[middle:]):
            try:
                self._send(points, b"".join(points.body[line.start : line.end] for *_, line in half))
                written.stored += len(half)
            except RequestRejected as again:
                if not _is_about_lines(again):
                    raise
                self._find(points, half, again, written)

    def _send(self, points: Points, body: bytes) -> None:
        retry(
            lambda: self._client.write(
                body,
                database=points.database,
                retention_policy=points.retention_policy,
                precision="n" if points.precision == "ns" else points.precision,
                consistency=self._consistency,
                declaration=declaration(points.mixed_types) if points.mixed_types else b"",
            ),
            self._on_retry,
        )


def error_text(rejection: RequestRejected) -> str:
    """Return the error message from the server's response."""
    try:
        return str(json.loads(rejection.message)["error"])
    except (ValueError, KeyError, TypeError):
        return rejection.message.strip() or f"HTTP status {rejection.status}"


def with_remedy(rejection: RequestRejected, points: Points) -> RequestRejected:
    """Return an error that includes the target database of a rejected write and a suggested remedy."""
    text = error_text(rejection).rstrip(".")
    if rejection.status == 401:
        remedy = "Log in with -username and -password."
    elif rejection.status == 403:
        remedy = "Log in as a user with the WRITE privilege on this database."
    elif has_cause(text, Cause.NO_DATABASE):
        remedy = "Only an administrator can create it, with CREATE DATABASE."
    elif has_cause(text, Cause.NO_POLICY):
        remedy = "Create it with CREATE RETENTION POLICY, or correct -policy."
    else:
        remedy = "Check the cluster with 'dsdb status'."
    return RequestRejected(rejection.status, f"Cannot write to the database {points.database}: {text}. {remedy}")


def _is_about_lines(rejection: RequestRejected) -> bool:
    text = error_text(rejection)
    return rejection.status == TOO_LARGE or (rejection.status == 400 and has_cause(text, Cause.REJECTED_LINES))
