"""Writes a batch of points and identifies the lines that the server rejects. All other lines are stored."""

from __future__ import annotations

import json
from collections.abc import Callable
from dataclasses import dataclass, field
from functools import partial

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
_Numbered = tuple[int, int, Line]
"""A point, after the numbers of newlines and of points that precede it."""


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


def write_lines(
    client: Client, points: Points, consistency: str, on_retry: Callable[[ShellError], object] = lambda _: None
) -> WriteResult:
    """Write a batch, retrying while the server is overloaded or unreachable, and isolate the lines that it rejects.

    Retries are safe because all points have timestamps. Raises RequestRejected if the server rejects the request as a
    whole, for example because of the database or the user.
    """
    write = partial(
        client.write,
        database=points.database,
        retention_policy=points.retention_policy,
        precision="n" if points.precision == "ns" else points.precision,
        consistency=consistency,
        declaration=declaration(points.mixed_types) if points.mixed_types else b"",
    )
    written = WriteResult()

    def send(lines: list[_Numbered] | None) -> None:
        """Send some lines, or else the whole batch. Bisect rejected lines until each invalid line is isolated."""
        body = points.body if lines is None else b"".join(points.body[line.start : line.end] for *_, line in lines)
        try:
            retry(lambda: write(body), on_retry)
        except RequestRejected as rejection:
            text, is_too_large = error_text(rejection), rejection.status == TOO_LARGE
            if not is_too_large and not (rejection.status == 400 and has_cause(text, Cause.REJECTED_LINES)):
                raise
        else:
            written.stored += points.count if lines is None else len(lines)
            return
        lines = _numbered(points.body) if lines is None else lines
        if len(lines) == 1:
            number, index, line = lines[0]
            written.refused += 1
            written.lines.append(RefusedLine(number, points.place(number, index), line.text, line_reason(text)))
        elif len(written.lines) >= MAX_LOCATED_LINES and not is_too_large:
            refused = min(len(lines), rejected_count(text))
            written.refused += refused
            written.stored += len(lines) - refused
        else:
            send(lines[: len(lines) // 2])
            send(lines[len(lines) // 2 :])

    send(None)
    return written


def _numbered(body: bytes) -> list[_Numbered]:
    lines: list[_Numbered] = []
    number = 0
    for line in each_line(body):
        if line.text and not line.text.startswith(b"#"):
            lines.append((number, len(lines), line))
        number += line.newlines
    return lines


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
