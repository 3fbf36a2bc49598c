"""Fixtures that serve the fake node."""

from __future__ import annotations

import threading
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from typing import TYPE_CHECKING
from urllib.parse import urlsplit

import pytest

from tests.backup.stand_in_node import Node
from tests.storage.storage_model import KEY, open_store, put

if TYPE_CHECKING:
    from collections.abc import Iterator
    from pathlib import Path


@pytest.fixture
def node(tmp_path: Path) -> Node:
    store = open_store(tmp_path / "store")
    put(store, 1, [("a", 1, {"i": 1}), ("b", 2, {"i": 2})], KEY)
    store.flush()
    shard = store.shard(1)
    assert shard is not None
    (path,) = shard.directory.rglob("*.parquet")
    content = path.read_bytes()
    store.close()
    return Node(content, 2)


@pytest.fixture
def address(node: Node) -> Iterator[str]:
    class Handler(BaseHTTPRequestHandler):
        protocol_version = "HTTP/1.1"
        disable_nagle_algorithm = True  # otherwise, each body waits 40 ms for the acknowledgement of its headers

        def _answer(self) -> None:
            self.rfile.read(int(self.headers.get("Content-Length", "0")))
            status, body = node.answer(self.command, urlsplit(self.path).path)
            self.send_response(status)
            self.send_header("X-DSDB-Version", "1")
            if status != 204:
                self.send_header("Content-Length", str(len(body)))
            self.end_headers()
            self.wfile.write(body)

        do_GET = do_POST = do_DELETE = _answer  # noqa: N815 - the library defines these names

        def log_message(self, *arguments: object) -> None:
            pass

    server = ThreadingHTTPServer(("127.0.0.1", 0), Handler)
    thread = threading.Thread(target=server.serve_forever, kwargs={"poll_interval": 0.05})
    thread.start()
    yield f"127.0.0.1:{server.server_address[1]}"
    server.shutdown()
    thread.join()
    server.server_close()
