"""A TCP relay in front of a node, which makes the node appear to fail in the middle of a chosen request."""

from __future__ import annotations

import contextlib
import select
import socket
import socketserver
import threading
from collections.abc import Iterator

from tests.live.daemons import Daemon


@contextlib.contextmanager
def failing_relay(node: Daemon, marker: bytes, failure: str = "close") -> Iterator[str]:
    """Yield the address of a relay that fails permanently when the node responds to a request with ``marker``.

    ``failure`` is ``close``, ``truncate`` (close after part of the response) or ``silence``.
    """
    failed, finished = threading.Event(), threading.Event()

    def relay(client: socket.socket, *_: object) -> None:
        is_marked = False
        with contextlib.suppress(OSError), socket.create_connection((node.host, node.http_port)) as upstream:
            while True:
                source = select.select([client, upstream], [], [])[0][0]
                data = source.recv(65536)
                if not data or failed.is_set():
                    break
                if source is upstream and is_marked:
                    failed.set()
                    if failure == "truncate":
                        head, separator, body = data.partition(b"\r\n\r\n")
                        client.sendall(head + separator + body[: len(body) // 2])
                    break
                is_marked |= source is client and marker in data
                (upstream if source is client else client).sendall(data)
        if failure == "silence":
            finished.wait()

    with socketserver.ThreadingTCPServer(("127.0.0.1", 0), relay) as server:
        threading.Thread(target=server.serve_forever, args=(0.02,)).start()
        try:
            yield f"127.0.0.1:{server.server_address[1]}"
        finally:
            finished.set()
            server.shutdown()
    assert failed.is_set(), f"no request contained {marker!r}"
