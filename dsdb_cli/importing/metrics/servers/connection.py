"""Sends requests to a server with Prometheus' HTTP API, and classifies its errors."""

from __future__ import annotations

import io
import json
import re
from collections.abc import Iterator, Mapping
from contextlib import ExitStack, closing, contextmanager, suppress
from http.client import HTTPResponse
from typing import Any
from urllib.parse import parse_qsl, quote, unquote, urlencode, urlsplit

from dsdb_cli.errors import BadResponse, ConnectionFailed, RequestRejected, ShellError
from dsdb_cli.importing.options import SourceOptions
from dsdb_cli.importing.source import SourceError
from dsdb_cli.output.chunk_file import ChunkFile
from dsdb_cli.server.causes import Cause, has_cause
from dsdb_cli.server.client import Client, Credentials
from dsdb_cli.server.endpoint import Endpoint
from dsdb_cli.server.retry import retry

MAX_DOCUMENT_BYTES = 16 << 20
"""The size limit of a response that cannot be decoded as a stream."""
ERROR_BYTES = 1 << 20
"""How much of an error is read. Servers repeat the selector before they state the cause."""
_TIMEOUT_S, _PROBE_TIMEOUT_S = 600.0, 30.0
_ENDPOINT = re.compile(r"(/api/v1(/read|/export|/query)?|/graph|/vmui)?/*\Z")
_COMPLETE_RAW_DATA = {
    "partial_response": "false",
    "deny_partial_response": "1",
    "dedup": "false",
    "max_source_resolution": "0s",
}
"""Parameters for Thanos and VictoriaMetrics. Other servers ignore them, and the source URL can override them."""
_LOGIN = "Log in with -source-username and -source-password, or with -source-header 'Authorization: Bearer TOKEN'."


class TooLarge(SourceError):
    """A request exceeds a limit of the server or of the import, so it has to be divided."""


class Connection:
    """A connection to the API below a base URL. Raises ValueError if the URL is invalid."""

    def __init__(self, location: str, options: SourceOptions) -> None:
        url = urlsplit(location)
        if "@" in url.path + url.fragment:
            raise ValueError("the password is not escaped")
        self.has_port, self.has_path = url.port is not None, bool(url.path.strip("/") or url.query)
        is_https = url.scheme == "https"
        endpoint = Endpoint(
            url.hostname or "localhost", url.port or (443 if is_https else 80), is_https, options.unsafe_ssl
        )
        login = Credentials(unquote(url.username), unquote(url.password or "")) if url.username else None
        self._client = Client(endpoint, login or options.credentials)
        self.prefix = quote(_ENDPOINT.sub("", url.path), safe="/%:@")
        self.url = endpoint.url + self.prefix
        own = parse_qsl(url.query)
        self._query = urlencode([*(pair for pair in _COMPLETE_RAW_DATA.items() if pair[0] not in dict(own)), *own])
        self._headers = {"Accept-Encoding": "identity", **dict(options.metrics.headers)}

    @contextmanager
    def send(
        self, route: str, content: Mapping[str, str] | bytes, timeout_s: float = _TIMEOUT_S
    ) -> Iterator[tuple[HTTPResponse, io.BufferedReader]]:
        """Send parameters or a remote read request once, and provide the response and its body, whatever its status."""
        target, headers, body = f"{self.prefix}/api/v1/{route}?{self._query}", dict(self._headers), None
        if isinstance(content, bytes):
            body = content
            headers["Content-Type"], headers["Content-Encoding"] = "application/x-protobuf", "snappy"
            headers["X-Prometheus-Remote-Read-Version"] = "0.1.0"
        elif route in ("export", "query"):
            body, headers["Content-Type"] = urlencode(content).encode(), "application/x-www-form-urlencoded"
        else:
            target += f"&{urlencode(content)}"
        # Every request has its own connection, because many responses are not read to their end.
        with closing(self._client.copy()) as client:
            try:
                response = client.open("GET" if body is None else "POST", target, body, headers, timeout_s)
            except ConnectionFailed as error:
                raise ConnectionFailed(error.message.replace("'dsdbd'", "the source server")) from error
            with response:
                yield response, io.BufferedReader(ChunkFile(client.pieces(response)))

    @contextmanager
    def stream(self, route: str, content: Mapping[str, str] | bytes) -> Iterator[tuple[str, io.BufferedReader]]:
        """Provide the content type and the body of a successful response, retrying while the server is busy.

        Raises ShellError, also if the block fails to decode the body.
        """

        def attempt() -> tuple[str, io.BufferedReader] | ConnectionFailed:
            stack.close()
            try:
                response, body = stack.enter_context(self.send(route, content))
            except ConnectionFailed as error:
                return error  # not retried here, because the copier reports it and reconnects
            if location := response.headers.get("Location"):
                raise self.failure(response.status, f"it redirects to {location.partition('?')[0]}".encode())
            if response.status != 200:
                raise self.failure(response.status, body.read(ERROR_BYTES))
            return response.headers.get_content_type(), body

        with ExitStack() as stack:
            if isinstance(opened := retry(attempt), ConnectionFailed):
                raise opened
            try:
                yield opened
            except (ValueError, LookupError, TypeError, AttributeError, OverflowError) as error:
                raise BadResponse(f"{self.url}/api/v1/{route} returned an invalid response: {error}") from error

    def probe(self, timeout_s: float = _PROBE_TIMEOUT_S) -> tuple[bool, bytes]:
        """Send a trivial query. Return whether DSDB has responded, and the start of the body, which may be empty."""
        with suppress(ShellError), self.send("query", {"query": "1"}, timeout_s) as (response, body):
            return "X-DSDB-Version" in response.headers, body.read(1 << 10)
        return False, b""

    def data(self, route: str, parameters: Mapping[str, str]) -> Any:
        """Return the ``data`` of a JSON response. Raises ShellError, also if the result may be incomplete."""
        with self.stream(route, parameters) as (_, body):
            document = json.loads(self.whole(body).decode(errors="replace"))
            warnings = [one for one in document.get("warnings") or () if not has_cause(one, Cause.LIST_TRUNCATED)]
            if warnings or document.get("isPartial"):
                raise SourceError(
                    f"{self.url} returned a result that may be incomplete: {'; '.join(warnings) or 'partial response'}"
                    ". Repeat the import when all of its stores are available."
                )
            return document["data"] if "data" in document or document["status"] != "success" else None

    def whole(self, body: io.BufferedReader) -> bytes:
        """Read a complete response. Raises TooLarge."""
        content = body.read(MAX_DOCUMENT_BYTES + 1)
        self.check_size(len(content))
        return content

    def check_size(self, size_bytes: int) -> None:
        """Raise TooLarge if a response is too large to decode in memory."""
        if size_bytes > MAX_DOCUMENT_BYTES:
            raise TooLarge(f"A response from {self.url} exceeds {MAX_DOCUMENT_BYTES >> 20} MB.")

    def failure(self, status: int, body: bytes) -> ShellError:
        """Return the exception for an error response, or for an error that ends a stream."""
        text = " ".join(body.decode(errors="replace").split())
        text = text if len(text) <= 700 else f"{text[:150]} … {text[-550:]}"
        message = f"{self.url} responded with status {status}: {text.rstrip('.')}."
        if status in (401, 403):
            return RequestRejected(status, f"{message} {_LOGIN}")
        if has_cause(text, Cause.OUTSIDE_SOURCE_RETENTION):
            return SourceError(f"{message} Use -since with a time within the server's retention period.")
        is_busy = status == 429 or has_cause(text, Cause.SOURCE_BUSY)
        if not is_busy and (status == 504 or has_cause(text, Cause.SOURCE_LIMIT)):
            return TooLarge(message)
        error = RequestRejected(status, message)
        error.retryable = is_busy or status in (502, 503)
        return error
