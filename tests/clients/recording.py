"""Records the requests of real clients and the responses of a node, and compares a replay with them."""

import base64
import contextlib
import gzip
import http.client
import json
import threading
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path
from typing import NamedTuple

from tests.live.daemons import free_port

RECORDINGS = Path(__file__).with_name("recordings")
_CONNECTION_HEADERS = ("connection", "content-length", "host", "keep-alive", "transfer-encoding")
_VOLATILE = ("/debug/vars", "/health", "now%28%29", "now()", "/status/buildinfo")
"""Parts of the requests whose responses depend on the time or the version."""


class Exchange(NamedTuple):
    method: str
    target: str
    headers: dict
    body: bytes
    status: int
    response: bytes
    """The response body, without gzip compression."""

    def outcome(self):
        """Return what a replay must reproduce. The wording of an error may change."""
        if self.status >= 300 or any(one in self.target or one.encode() in self.body for one in _VOLATILE):
            return self.status
        return self.status, self.response


def send(address, method, target, headers, body):
    """Send a request with exactly these headers, and return the response and its body."""
    with contextlib.closing(http.client.HTTPConnection(address, timeout=60)) as connection:
        connection.putrequest(method, target, skip_accept_encoding=True)
        for name, value in (headers | {"Content-Length": str(len(body))}).items():
            connection.putheader(name, value)
        connection.endheaders(body)
        response = connection.getresponse()
        return response, response.read()


def exchange(method, target, headers, body, response, content):
    is_packed = content and response.headers["Content-Encoding"] == "gzip"
    return Exchange(method, target, headers, body, response.status, gzip.decompress(content) if is_packed else content)


class Recorder(ThreadingHTTPServer):
    """A proxy that lists the requests to one server. While ``is_down`` is true, it responds with 502."""

    def __init__(self, upstream):
        super().__init__(("127.0.0.1", free_port()), _Handler)
        self.upstream, self.exchanges, self.is_down = upstream, [], False
        self.lock = threading.Lock()
        threading.Thread(target=self.serve_forever, args=(0.05,), daemon=True).start()

    def __exit__(self, *_):
        self.shutdown()
        self.server_close()

    def handle_error(self, *_):
        """Ignore the connections that a stopped client has left."""


class _Handler(BaseHTTPRequestHandler):
    protocol_version = "HTTP/1.1"

    def _body(self):
        if self.headers["Transfer-Encoding"] != "chunked":
            return self.rfile.read(int(self.headers["Content-Length"] or 0))
        chunks = []
        while size := int(self.rfile.readline(), 16):
            chunks.append(self.rfile.read(size + 2)[:-2])
        self.rfile.readline()
        return b"".join(chunks)

    def _forward(self):
        headers = {name: value for name, value in self.headers.items() if name.lower() not in _CONNECTION_HEADERS}
        sent = self.command, self.path, headers, self._body()
        if self.server.is_down:
            self.send_error(502)
            return
        with self.server.lock:  # A replay has the order of the list.
            response, content = send(self.server.upstream, *sent)
            self.server.exchanges.append(exchange(*sent, response, content))
        self.send_response_only(response.status, response.reason)
        for name, value in response.getheaders():
            if name.lower() not in _CONNECTION_HEADERS:
                self.send_header(name, value)
        if response.status != 204:
            self.send_header("Content-Length", str(len(content)))
        self.end_headers()
        self.wfile.write(content)

    do_GET = do_HEAD = do_POST = _forward  # noqa: N815

    def log_message(self, *_):
        pass


def save(name, exchanges):
    """Write a recording. Of the responses, it has only what a replay compares."""
    lines = []
    for one in exchanges:
        bodies = {"body": one.body, "response": b"" if isinstance(one.outcome(), int) else one.response}
        lines.append(json.dumps(one._asdict() | {key: _text(body) for key, body in bodies.items()}) + "\n")
    (RECORDINGS / f"{name}.jsonl").write_text("".join(lines))


def _text(body):
    with contextlib.suppress(UnicodeDecodeError):
        if (text := body.decode()).replace("\n", "").isprintable():
            return text
    return {"base64": base64.b64encode(body).decode()}


def load(path):
    def binary(value):
        return value.encode() if isinstance(value, str) else base64.b64decode(value["base64"])

    found = (Exchange(**json.loads(line)) for line in path.read_text().splitlines())
    return [one._replace(body=binary(one.body), response=binary(one.response)) for one in found]
