"""A single HTTP connection to a node, and its responses."""

from __future__ import annotations

import contextlib
import http.client
import io
import json
import selectors
import socket
import ssl
from collections.abc import Callable, Mapping
from typing import Any, NamedTuple
from urllib.parse import urlencode

from dsdb.addresses import Address
from dsdb.errors import ConnectionFailed

CONNECT_TIMEOUT_S = 5.0
_SMALL_BYTES = 1 << 20
"""Responses up to this size are read immediately, so that the connection can be reused."""
_WRONG_NAME, _WRONG_TIME = (62, 64), (9, 10)
"""OpenSSL's certificate verification codes for a host name or IP mismatch, and for an invalid validity period."""
_NOT_TLS = ("WRONG_VERSION_NUMBER", "RECORD_LAYER_FAILURE")
"""The error reasons that OpenSSL reports if the server does not respond with TLS."""


class Request(NamedTuple):
    """A POST request.

    ``is_repeatable`` is True if the request is idempotent. ``is_patient`` is True if the request is retried for a while
    when no node can serve it.
    """

    target: str
    body: bytes | memoryview
    headers: Mapping[str, str]
    is_repeatable: bool = True
    is_patient: bool = False


def form(path: str, fields: Mapping[str, str], accept: str, *, is_repeatable: bool) -> Request:
    """Build a form-encoded request from the non-empty fields."""
    body = urlencode({name: value for name, value in fields.items() if value}).encode()
    headers = {"Content-Type": "application/x-www-form-urlencoded", "Accept": accept}
    return Request(path, body, headers, is_repeatable)


class Answer:
    """An HTTP response with a file-like body, which Arrow can read without copying.

    ``on_end`` is called once when the response is finished. Its argument is True if the connection can be reused.
    """

    def __init__(self, url: str, response: http.client.HTTPResponse, on_end: Callable[[bool], None]) -> None:
        self.url = url
        self.status = response.status
        self.warning = response.headers.get("X-DSDB-Warning", "")
        self._is_last = response.will_close
        self._body: io.BufferedIOBase = response
        self._on_end: Callable[[bool], None] | None = on_end
        self._ahead = b""
        if response.length is not None and response.length <= _SMALL_BYTES:
            self._body = io.BytesIO(self.read(response.length))
            self._end(was_read=True)

    @property
    def closed(self) -> bool:
        """True if the body is closed, as for a file object."""
        return self._body.closed

    def read(self, size: int) -> bytes:
        """Read exactly ``size`` bytes. Raises ConnectionFailed if the body is shorter."""
        data, self._ahead = self._ahead, b""
        data += self._read(size - len(data))
        if len(data) < size:
            self.close()
            raise self._broken("the body is truncated")
        return data

    def at_end(self) -> bool:
        """Return True if the whole body has been read. Raises ConnectionFailed if the connection fails."""
        self._ahead = self._ahead or self._read(1)
        if not self._ahead:
            self._end(was_read=True)
        return not self._ahead

    def document(self, key: str = "error") -> dict[str, Any]:
        """Return the JSON object if it has ``key`` or an error. Wrap any other body as ``{"error": text}``."""
        text = (self._ahead + self._read(None)).decode(errors="replace").strip()
        self._end(was_read=True)
        with contextlib.suppress(ValueError):
            document = json.loads(text)
            if isinstance(document, dict) and (key in document or "error" in document):
                return document
        return {"error": text or f"{self.url} returned status {self.status}"}

    def close(self) -> None:
        """Close the response. If the body has not been fully read, the node cancels the query."""
        self._body.close()
        self._end(was_read=False)

    def _end(self, *, was_read: bool) -> None:
        on_end, self._on_end = self._on_end, None
        if on_end is not None:
            on_end(was_read and not self._is_last)

    def _read(self, size: int | None) -> bytes:
        try:
            return self._body.read(size)
        except (OSError, http.client.HTTPException, ValueError) as error:
            self.close()
            raise self._broken(reason_of(error)) from error
        except BaseException:
            self.close()
            raise

    def _broken(self, why: str) -> ConnectionFailed:
        return ConnectionFailed(
            f"the response from {self.url} was interrupted: {why}. The query failed or was killed, or the node "
            "went down; see the node's log for details."
        )


class Connection:
    """A persistent connection to a node, which serves one request at a time.

    Network errors are raised as ConnectionFailed.
    """

    def __init__(self, address: Address, tls: ssl.SSLContext | None) -> None:
        self.address = address
        self._http = (
            http.client.HTTPSConnection(address.host, address.port, timeout=CONNECT_TIMEOUT_S, context=tls)
            if address.uses_tls
            else http.client.HTTPConnection(address.host, address.port, timeout=CONNECT_TIMEOUT_S)
        )
        try:
            self._http.connect()
        except (OSError, UnicodeError) as error:
            self._http.close()
            raise ConnectionFailed(f"{address.url} is unreachable: {reason_of(error)}") from error
        self._socket: socket.socket = self._http.sock
        # A query may send nothing for a long time, so use TCP keepalive to detect a host that has gone down.
        self._socket.setsockopt(socket.SOL_SOCKET, socket.SO_KEEPALIVE, 1)
        for name, value in (("TCP_KEEPIDLE", 30), ("TCP_KEEPINTVL", 10), ("TCP_KEEPCNT", 3)):
            if hasattr(socket, name):
                self._socket.setsockopt(socket.IPPROTO_TCP, getattr(socket, name), value)

    def send(
        self, request: Request, headers: Mapping[str, str], timeout_s: float | None = None
    ) -> http.client.HTTPResponse:
        """Send a request and return the response with its body unread. ``timeout_s`` is the socket timeout."""
        try:
            self._socket.settimeout(timeout_s)
            self._http.request("POST", request.target, request.body, {**headers, **request.headers})
            return self._http.getresponse()
        except (OSError, http.client.HTTPException) as error:
            self.close()
            raise ConnectionFailed(
                f"the connection to {self.address.url} was lost before a response arrived: {reason_of(error)}"
            ) from error
        except BaseException:
            self.close()
            raise

    def is_usable(self) -> bool:
        """Return True if this idle connection is still open.

        An idle socket becomes readable only if the node has closed the connection.
        """
        with selectors.DefaultSelector() as selector:
            selector.register(self._socket, selectors.EVENT_READ)
            return not selector.select(0)

    def interrupt(self) -> None:
        """Shut down the socket, to interrupt another thread that is waiting on it."""
        with contextlib.suppress(OSError):
            self._socket.shutdown(socket.SHUT_RDWR)

    def close(self) -> None:
        """Close the connection."""
        self._http.close()

    def __del__(self) -> None:
        self.close()


def reason_of(error: Exception) -> str:
    """Return a readable description of a connection error."""
    if isinstance(error, ssl.SSLCertVerificationError):
        if error.verify_code in _WRONG_NAME:
            remedy = "connect with a host name that the certificate lists"
        elif error.verify_code in _WRONG_TIME:
            remedy = "check this host's clock, or renew the certificate"
        else:
            remedy = (
                "set SSL_CERT_FILE to its authority's PEM file, or pass tls=ssl.create_default_context(cafile=FILE)"
            )
        return f"its certificate is not trusted ({error.verify_message}); {remedy}"
    if isinstance(error, ssl.SSLError) and error.reason in _NOT_TLS:
        return "it does not use TLS: enable [http] https-enabled on the node, or use http:// to connect unencrypted"
    if isinstance(error, ssl.SSLError):
        return f"the TLS connection failed ({error.reason or error})"
    if isinstance(error, TimeoutError):
        return "timed out"
    if isinstance(error, socket.gaierror | UnicodeError):
        return "the host name does not resolve"
    if isinstance(error, http.client.RemoteDisconnected | http.client.IncompleteRead):
        return "it closed the connection"
    if isinstance(error, http.client.HTTPException):
        return "it did not send a valid HTTP response"
    return (isinstance(error, OSError) and error.strerror) or str(error) or type(error).__name__
