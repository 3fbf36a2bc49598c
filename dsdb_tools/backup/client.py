"""A client for one node's backup API: JSON requests with retries, and verified downloads of segment files."""

from __future__ import annotations

import contextlib
from typing import TYPE_CHECKING, Any, TypeVar
from urllib.parse import urlencode

import msgspec

from dsdb_cli.errors import BadResponse, ConnectionFailed, RequestRejected
from dsdb_cli.server.connect import open_client
from dsdb_cli.server.retry import retry
from dsdbd.decoding import decode_json
from dsdbd.errors import DSDBError
from dsdbd.limits import MAX_EVENT_CHARACTERS
from dsdbd.replication.transfer.messages import new_digest
from dsdbd.storage.segment.file_digest import DIGEST_BYTES

if TYPE_CHECKING:
    from collections.abc import Callable, Iterator, Mapping
    from http.client import HTTPResponse

    from dsdb_cli.server.client import Client
    from dsdb_cli.server.options import ServerOptions

_TIMEOUT_S = 900.0
"""The read timeout. It is long because the node may be waiting for an owner to flush and read a whole shard."""
_NOTICE_TIMEOUT_S = 5.0
_CHUNK_BYTES = 1 << 20
_T = TypeVar("_T")


class BackupClient:
    """A connection to one node's backup API. Methods raise ConnectionFailed, BadResponse and RequestRejected."""

    def __init__(self, server: ServerOptions, report: Callable[[str], None]) -> None:
        self._client: Client = open_client(server)[0]
        self._report = report

    @property
    def url(self) -> str:
        """The URL of the node."""
        return self._client.endpoint.url

    def close(self) -> None:
        """Close the connection."""
        self._client.close()

    def call(
        self, method: str, path: str, kind: type[_T], parameters: Mapping[str, object] | None = None, body: bytes = b""
    ) -> _T:
        """Send an idempotent request and decode its response, retrying while the node is busy or unreachable."""
        raw = retry(
            lambda: self._exchange(method, _target(path, parameters), body),
            lambda error: self._report(f"retrying: {error.message.splitlines()[0]}"),
        )
        try:
            return decode_json(raw, kind)
        except msgspec.MsgspecError as error:
            raise BadResponse(f"{self.url} returned an unexpected response to {path}: {error}") from error

    def send(self, method: str, path: str, parameters: Mapping[str, object]) -> None:
        """Send a request without retries, and ignore the response body."""
        self._exchange(method, _target(path, parameters), b"")

    @contextlib.contextmanager
    def reporting(self, success_path: str, failure_path: str, location: str, database: str) -> Iterator[None]:
        """Tell the node how the block ended, for its statistics and its event history."""
        try:
            yield
        except (DSDBError, OSError, KeyboardInterrupt) as error:
            is_denied = isinstance(error, RequestRejected) and error.status in (401, 403)
            if not is_denied and not isinstance(error, ConnectionFailed):
                self.close()  # A response may have been read only in part.
                self._notify(failure_path, location=location, database=database, problem=str(error) or "interrupted")
            raise
        self._notify(success_path, location=location, database=database)

    def _notify(self, path: str, **texts: str) -> None:
        """Send a notice. Errors are ignored, because older versions have no such endpoint."""
        parameters = {
            name: text.encode(errors="replace")[:MAX_EVENT_CHARACTERS] for name, text in texts.items() if text
        }
        with contextlib.suppress(ConnectionFailed, BadResponse, RequestRejected):
            self._exchange("POST", _target(path, parameters), b"", _NOTICE_TIMEOUT_S)

    def download(
        self, path: str, parameters: Mapping[str, object], size_bytes: int, write: Callable[[bytes], object]
    ) -> None:
        """Download a file, pass its bytes to ``write``, and verify them against the trailing digest.

        Raises BadResponse if the file is truncated or was corrupted in transit.
        """
        response = self._client.open("GET", _target(path, parameters), timeout_s=_TIMEOUT_S)
        if response.status != 200:
            raise _response_error(response, b"".join(self._client.pieces(response)))
        digest, left_bytes, trailer = new_digest(), size_bytes, b""
        for chunk in self._client.pieces(response, _CHUNK_BYTES):
            content, rest = chunk[:left_bytes], chunk[left_bytes:]
            left_bytes -= len(content)
            trailer += rest
            if content:
                digest.update(content)
                write(content)
        if left_bytes or len(trailer) != DIGEST_BYTES:
            raise BadResponse(f"{self.url} sent {size_bytes - left_bytes} of the {size_bytes} bytes of a file")
        if trailer != digest.digest():
            raise BadResponse(
                f"a file downloaded from {self.url} does not match the checksum that the shard's owner computed"
            )

    def _exchange(self, method: str, target: str, body: bytes, timeout_s: float = _TIMEOUT_S) -> bytes:
        headers = {"Content-Type": "application/octet-stream"} if body else {}
        response = self._client.open(method, target, body or None, headers, timeout_s)
        raw = b"".join(self._client.pieces(response))
        if response.status // 100 != 2:
            raise _response_error(response, raw)
        return raw


def _target(path: str, parameters: Mapping[str, object] | None) -> str:
    given = {name: value for name, value in (parameters or {}).items() if value not in ("", 0, None)}
    return path + ("?" + urlencode(given) if given else "")


def _response_error(response: HTTPResponse, raw: bytes) -> RequestRejected:
    """Return the error for a failed response, with advice if the API is missing or requires an administrator."""
    try:
        document: Any = msgspec.json.decode(raw)
        message, code = str(document["error"]), str(document.get("code", ""))
    except (msgspec.MsgspecError, KeyError, TypeError, AttributeError):
        message, code = f"the node returned {response.status} {response.reason}", ""
    if response.status == 404 and not code:
        message = (
            "the server has no backup API: check that it is a DSDB node that runs the same version as this command"
        )
    if response.status in (401, 403):
        message += "; this command requires an administrator: pass -username and -password"
    return RequestRejected(response.status, message, error_code=code)
