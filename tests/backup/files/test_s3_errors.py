"""Every operation on a bucket reports the reason that the service gave."""

from __future__ import annotations

import threading
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from typing import TYPE_CHECKING

import pytest

from dsdb_cli.errors import ShellError
from dsdb_tools.backup.files.destination import open_destination
from tests.helpers.buckets import ENVIRONMENT

if TYPE_CHECKING:
    from collections.abc import Callable, Iterator

    from dsdb_tools.backup.files.backup_files import BackupFiles


class Rejecting(BaseHTTPRequestHandler):
    """Rejects every request with the error code that is the first directory of its key."""

    def _reject(self) -> None:
        self.rfile.read(int(self.headers.get("Content-Length", "0")))
        code = "AccessDenied" if "AccessDenied" in self.path else "AccountProblem"
        body = f"<?xml version='1.0'?><Error><Code>{code}</Code><Message>The bill is unpaid.</Message></Error>"
        self.send_response(403)
        self.send_header("Content-Length", str(len(body)))
        self.end_headers()
        self.wfile.write(b"" if self.command == "HEAD" else body.encode())

    do_GET = do_HEAD = do_PUT = do_POST = do_DELETE = _reject  # noqa: N815 - the library defines these names

    def log_message(self, *arguments: object) -> None:
        pass


@pytest.fixture(scope="module")
def endpoint() -> Iterator[str]:
    with ThreadingHTTPServer(("127.0.0.1", 0), Rejecting) as server, pytest.MonkeyPatch.context() as patch:
        for name, value in ENVIRONMENT.items():
            patch.setenv(name, value)
        thread = threading.Thread(target=server.serve_forever, kwargs={"poll_interval": 0.05})
        thread.start()
        yield f"127.0.0.1:{server.server_address[1]}"
        server.shutdown()
        thread.join()


OPERATIONS: dict[str, Callable[[BackupFiles], object]] = {
    "names": lambda files: files.names(),
    "read": lambda files: files.read("a"),
    "write": lambda files: files.write("a", b""),
    "rename": lambda files: files.rename("a", "b"),
    "remove": lambda files: files.remove(["a"]),
    "remove_tree": lambda files: files.remove_tree("a"),
    "near": lambda files: files.near(["a"]).__enter__(),
    "locked": lambda files: files.locked().__enter__(),
}


@pytest.mark.parametrize("code", ["AccessDenied", "AccountProblem"])
@pytest.mark.parametrize("operation", OPERATIONS)
def test_error_includes_reason_from_service(endpoint: str, operation: str, code: str) -> None:
    files = open_destination(f"s3://backups/{code}?endpoint_override={endpoint}&scheme=http")
    with pytest.raises(ShellError, match=f"^s3://backups/{code}: {code}: The bill is unpaid .* at {endpoint}"):
        OPERATIONS[operation](files)
