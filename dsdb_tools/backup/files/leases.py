"""Leases: empty files with which a process signals to other hosts that it is using a backup destination.

The holder rewrites its lease every minute. If a lease has not been renewed for ten minutes, by the storage's clock, its
holder is assumed to have crashed.
"""

from __future__ import annotations

import contextlib
import secrets
import threading
from typing import TYPE_CHECKING

from dsdb_cli.errors import ShellError

if TYPE_CHECKING:
    from collections.abc import Callable, Iterator

EXPIRY_S = 600.0
_RENEW_S = 60.0
_READER = "reading."


def reader_lease(name: str, host: str = "") -> str:
    """Return a unique name for a lease file that marks the backup file ``name`` as being read."""
    return f"{_READER}{name}-{host}-{secrets.token_hex(8)}"


def parse_reader_lease(lease: str) -> tuple[str, str] | None:
    """Parse the name of a reader's lease file into the name of the protected backup file and the reader's host.

    Returns None if ``lease`` is not the name of a reader's lease file.
    """
    parts = lease.removeprefix(_READER).split("-")
    return (parts[0], parts[1]) if lease.startswith(_READER) and len(parts) == 3 else None


@contextlib.contextmanager
def held(write: Callable[[], object], remove: Callable[[], object]) -> Iterator[None]:
    """Hold a lease file in a backup destination during the ``with`` block, renewing it periodically.

    The file is removed on exit. Only the initial write can raise an error.
    """
    stop = threading.Event()

    def renew() -> None:
        while not stop.wait(_RENEW_S):
            with contextlib.suppress(OSError, ShellError):
                write()

    write()
    renewal = threading.Thread(target=renew, name="dsdb-backup-lease", daemon=True)
    renewal.start()
    try:
        yield
    finally:
        stop.set()
        renewal.join()
        # The lease will expire anyway, and an error here would mask any exception raised in the block.
        with contextlib.suppress(OSError, ShellError):
            remove()
