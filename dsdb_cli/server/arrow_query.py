"""Runs InfluxQL statements and reads the response as Arrow record batches."""

from __future__ import annotations

import io
import json
from collections.abc import Iterator
from typing import Any
from urllib.parse import urlencode

import pyarrow as pa

from dsdb_cli.errors import BadResponse, ConnectionFailed, RequestRejected
from dsdb_cli.output.chunk_file import ChunkFile
from dsdb_cli.server.client import Client

ARROW = "application/vnd.apache.arrow.stream"


def query_batches(
    client: Client, statements: str, *, consistency: str = "", allow_stale: bool = False
) -> tuple[str, Iterator[Any]]:
    """Return the server's warning and the record batches of all statements.

    A caller that does not read the batches must close the client. Raises ShellError, also while batches are read.
    """
    # The server's row limit does not apply to chunked responses.
    fields = {"q": statements, "chunked": "true", "consistency": consistency, "allow_stale": allow_stale and "true"}
    body = urlencode({name: value for name, value in fields.items() if value}).encode()
    headers = {
        "Accept": ARROW,
        "Accept-Encoding": "identity",
        "Content-Type": "application/x-www-form-urlencoded",
    }
    response = client.open("POST", "/query", body, headers)
    pieces = client.pieces(response, 1 << 20)
    if response.headers.get_content_type() != ARROW:
        text = b"".join(pieces)
        if response.status == 200:
            raise BadResponse(
                f"{client.endpoint.url} does not support Arrow responses: connect to a node that runs the same "
                "version as this CLI."
            )
        raise RequestRejected(response.status, _reason(text))
    warning = response.headers.get("X-DSDB-Warning", "")
    return warning, _batches(client, io.BufferedReader(ChunkFile(pieces), 1 << 20))


def _reason(body: bytes) -> str:
    """Return the error message in a response."""
    text = body.decode(errors="replace").strip()
    try:
        return str(json.loads(text)["error"])
    except (ValueError, TypeError, KeyError):
        return text


def _batches(client: Client, body: io.BufferedReader) -> Iterator[Any]:
    """Yield the record batches of every Arrow stream in a response. Raises ConnectionFailed if it is truncated."""
    try:
        while body.peek(1):
            with pa.ipc.open_stream(body) as stream:
                yield from stream
    except (pa.ArrowInvalid, OSError) as error:
        client.close()
        raise ConnectionFailed(f"The response from {client.endpoint.url} is truncated: {error}") from error
    except GeneratorExit:
        client.close()
        raise
