"""Client of one node's backup API: JSON requests that are retried, and checked downloads of segment files."""

from __future__ import annotations

from typing import TYPE_CHECKING, Any, TypeVar
from urllib.parse import urlencode

import msgspec

from dsdb_cli.errors import BadAnswer, RequestRefused
from dsdb_cli.server.connect import open_client
from dsdb_cli.server.retry import retry
from dsdbd.decoding import decode_json
from dsdbd.replication.transfer.messages import new_digest
from dsdbd.storage.segment.file_digest import DIGEST_BYTES

if TYPE_CHECKING:
    from collections.abc import Callable, Mapping
    from http.client import HTTPResponse

    from dsdb_cli.server.client import Client
    from dsdb_cli.server.options import ServerOptions

_TIMEOUT_S = 900.0
"""Silence of a node: it may be waiting for an owner that writes out and reads a whole shard."""
_PIECE_BYTES = 1 << 20
_T = TypeVar("_T")


class BackupClient:
    """The connection to one node. Methods raise ConnectionFailed, BadAnswer and RequestRefused."""

    def __init__(self, server: ServerOptions, report: Callable[[str], None]) -> None:
        self._client: Client = open_client(server)[0]
        self._report = report

    @property
    def url(self) -> str:
        """Address of the node."""
        return self._client.endpoint.url

    def close(self) -> None:
        """Close the connection."""
        self._client.close()

    def call(
        self, method: str, path: str, kind: type[_T], parameters: Mapping[str, object] | None = None, body: bytes = b""
    ) -> _T:
        """The answer to a request that is harmless to repeat; it is retried while the node is busy or away."""
        raw = retry(
            lambda: self._exchange(method, _target(path, parameters), body),
            lambda error: self._report(f"trying again: {error.message.splitlines()[0]}"),
        )
        try:
            return decode_json(raw, kind)
        except msgspec.MsgspecError as error:
            raise BadAnswer(f"{self.url} answered {path} with something unexpected: {error}") from error

    def send(self, method: str, path: str, parameters: Mapping[str, object]) -> None:
        """Send a request once, and ignore the body of the answer."""
        self._exchange(method, _target(path, parameters), b"")

    def download(
        self, path: str, parameters: Mapping[str, object], size_bytes: int, write: Callable[[bytes], object]
    ) -> None:
        """Pass the bytes of an owner's file to ``write``, and check them against the digest that follows them.

        Raises BadAnswer where the owner's file ended early or arrived changed.
        """
        answer = self._client.open("GET", _target(path, parameters), timeout_s=_TIMEOUT_S)
        if answer.status != 200:
            raise _refusal(answer, b"".join(self._client.pieces(answer)))
        digest, left_bytes, trailer = new_digest(), size_bytes, b""
        for piece in self._client.pieces(answer, _PIECE_BYTES):
            content, rest = piece[:left_bytes], piece[left_bytes:]
            left_bytes -= len(content)
            trailer += rest
            if content:
                digest.update(content)
                write(content)
        if left_bytes or len(trailer) != DIGEST_BYTES:
            raise BadAnswer(f"{self.url} sent {size_bytes - left_bytes} of the {size_bytes} bytes of a file")
        if trailer != digest.digest():
            raise BadAnswer(f"{self.url} sent a file that is not as its owner read it")

    def _exchange(self, method: str, target: str, body: bytes) -> bytes:
        headers = {"Content-Type": "application/octet-stream"} if body else {}
        answer = self._client.open(method, target, body or None, headers, _TIMEOUT_S)
        raw = b"".join(self._client.pieces(answer))
        if answer.status // 100 != 2:
            raise _refusal(answer, raw)
        return raw


def _target(path: str, parameters: Mapping[str, object] | None) -> str:
    given = {name: value for name, value in (parameters or {}).items() if value not in ("", 0, None)}
    return path + ("?" + urlencode(given) if given else "")


def _refusal(answer: HTTPResponse, raw: bytes) -> RequestRefused:
    """The error of an answer, with a hint where the server is none of this version or wants an administrator."""
    try:
        document: Any = msgspec.json.decode(raw)
        message, code = str(document["error"]), str(document.get("code", ""))
    except (msgspec.MsgspecError, KeyError, TypeError, AttributeError):
        message, code = f"the node answered {answer.status} {answer.reason}", ""
    if answer.status == 404 and not code:
        message = "the server has no backups: is it a DSDB node of this version?"
    if answer.status in (401, 403):
        message += "; this command requires an administrator: give -username and -password"
    return RequestRefused(answer.status, message, error_code=code)
