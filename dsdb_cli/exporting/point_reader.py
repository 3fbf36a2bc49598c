"""Reads the points of measurements in a range of time as Arrow record batches."""

from __future__ import annotations

import io
import json
from collections.abc import Iterable, Iterator, Sequence
from itertools import groupby, pairwise
from operator import itemgetter
from typing import Any
from urllib.parse import urlencode

import numpy as np
import pyarrow as pa

from dsdb_cli.errors import BadAnswer, ConnectionFailed, RequestRefused, StaleResult
from dsdb_cli.exporting.catalog import Measurement, Policy
from dsdb_cli.exporting.ranges import TimeRange
from dsdb_cli.exporting.stale_results import StaleResults
from dsdb_cli.output.piece_file import PieceFile
from dsdb_cli.server.client import Client
from dsdb_cli.shell.command_parser import quote_identifier

ARROW = "application/vnd.apache.arrow.stream"


def read_points(
    client: Client, policy: Policy, measurements: Sequence[Measurement], span: TimeRange, stale: StaleResults
) -> Iterator[Any]:
    """Batches with the points of a range, one measurement after another, each in the order of time.

    All ``measurements`` have the same columns. Those of a batch are the name of the measurement, the time, the tags and
    the fields. Raises ShellError, also in the middle.
    """
    first = measurements[0]
    columns = [f"{quote_identifier(key)}::tag" for key in first.tags]
    columns += [f"{quote_identifier(key)}::field" for key, _ in first.fields]
    sources = [".".join(map(quote_identifier, (policy.database, policy.name, one.name))) for one in measurements]
    statement = (
        f"SELECT {', '.join(columns)} FROM {', '.join(sources)} "  # noqa: S608 - names are quoted
        f"WHERE time >= {span.start} AND time < {span.stop}"
    )
    # A limit of rows counts for answers that are one document.
    body = urlencode({"q": statement, "chunked": "true"}).encode()
    headers = {
        "Accept": ARROW,
        "Accept-Encoding": "identity",
        "Content-Type": "application/x-www-form-urlencoded",
    }
    answer = client.open("POST", "/query", body, headers)
    pieces = client.pieces(answer, 1 << 20)
    if answer.headers.get_content_type() != ARROW:
        text = b"".join(pieces)
        if answer.status == 200:
            raise BadAnswer(f"{client.endpoint.url} gives no Arrow streams: export from a node of this version.")
        raise RequestRefused(answer.status, _reason(text))
    try:
        stale.check(answer.headers.get("X-DSDB-Warning", ""))
    except StaleResult:
        client.close()  # The body is unread, so the connection cannot be reused.
        raise
    return _batches(client, io.BufferedReader(PieceFile(pieces), 1 << 20))


def _reason(body: bytes) -> str:
    """The error in an answer."""
    text = body.decode(errors="replace").strip()
    try:
        return str(json.loads(text)["error"])
    except (ValueError, TypeError, KeyError):
        return text


def by_name(batches: Iterable[Any]) -> Iterator[tuple[str, Iterator[Any]]]:
    """The batches of each measurement, without the column that names it."""
    pieces = (piece for batch in batches for piece in _pieces_of(batch))
    for name, own in groupby(pieces, key=itemgetter(0)):
        yield name, map(itemgetter(1), own)


def _pieces_of(batch: Any) -> Iterator[tuple[str, Any]]:
    names = batch.column(0)
    codes = np.asarray(names.indices)
    bounds = [0, *(np.flatnonzero(np.diff(codes)) + 1).tolist(), len(codes)]
    rows = batch.select(range(1, batch.num_columns))
    for start, stop in pairwise(bounds):
        if start < stop:
            yield names[start].as_py(), rows.slice(start, stop - start)


def _batches(client: Client, body: io.BufferedReader) -> Iterator[Any]:
    """The batches of every stream in the body. Raises ConnectionFailed where it ends early."""
    try:
        while body.peek(1):
            with pa.ipc.open_stream(body) as stream:
                yield from stream
    except (pa.ArrowInvalid, OSError) as error:
        client.close()
        raise ConnectionFailed(f"The answer of {client.endpoint.url} ended early: {error}") from error
    except GeneratorExit:
        client.close()
        raise
