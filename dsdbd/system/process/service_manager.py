"""The daemon's pid file, and its readiness and status notifications to systemd (sd_notify).

As described in sd_notify(3), a notification is one datagram of ``KEY=value`` lines sent to the Unix socket in
``$NOTIFY_SOCKET``. Both systemd and the init script's ``start-stop-daemon --notify-await`` listen on it.
"""

from __future__ import annotations

import contextlib
import fcntl
import os
import socket
import sys
import time
from collections.abc import Mapping
from pathlib import Path
from types import TracebackType
from typing import Self

from dsdbd.errors import StartError
from dsdbd.system.disk.durable_files import make_dirs

READY = "READY=1"
STOPPING = "STOPPING=1"

# A status command holds the lock only briefly, so a lock that outlasts these retries belongs to a daemon.
_LOCK_ATTEMPTS = 10
_LOCK_RETRY_S = 0.05


def status(text: str) -> str:
    """Build the notification that sets the service's one-line status; line breaks become spaces."""
    return "STATUS=" + " ".join(text.split())


def notify(state: str, environ: Mapping[str, str]) -> bool:
    """Send ``state`` (``KEY=value`` lines) to the service manager, and return True if it was sent.

    A missing service manager is not an error. ``NOTIFY_SOCKET`` must be a path or, with a leading ``@``, a name in the
    abstract namespace; any other value is ignored.
    """
    address = environ.get("NOTIFY_SOCKET", "")
    if address[:1] not in ("/", "@") or len(address) < 2:
        return False
    if address.startswith("@"):
        address = "\0" + address[1:]
    try:
        # Non-blocking: a manager that stopped reading must not stop the daemon.
        with socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM | socket.SOCK_CLOEXEC | socket.SOCK_NONBLOCK) as channel:
            channel.sendto(state.encode(), address)
    except (OSError, ValueError):
        return False
    return True


def explain(message: str, environ: Mapping[str, str]) -> None:
    """Report why the daemon is exiting, on standard error and to the service manager.

    The systemd unit sends standard error to the log file and standard output to the journal, which `systemctl status`
    shows, so the message is written to both.
    """
    notify(status(message), environ)
    streams = [sys.stderr]
    if "JOURNAL_STREAM" in environ and not os.path.sameopenfile(1, 2):
        streams.append(sys.stdout)
    for stream in streams:
        for line in message.splitlines():
            stream.write(f"dsdbd: {line}\n")


class PidFile:
    """A locked pid file for the running daemon.

    The lock (flock), not the process ID, shows that the daemon is running, because the kernel releases it when the
    process exits. A crashed daemon's file is therefore replaced even if its process ID has been reused, and a running
    daemon is never started twice. The file is created atomically.
    """

    def __init__(self, path: Path) -> None:
        self._path = path
        self._fd: int | None = None

    def __enter__(self) -> Self:
        """Create and lock the PID file, creating parent directories as needed.

        Raises StartError if a running process holds the lock or the file cannot be written.
        """
        temporary = self._path.with_name(f".{self._path.name}.{os.getpid()}")
        try:
            make_dirs(self._path.parent, mode=0o755)
            fd = os.open(temporary, os.O_RDWR | os.O_CREAT | os.O_TRUNC | os.O_CLOEXEC | os.O_NOFOLLOW, 0o644)
            try:
                os.fchmod(fd, 0o644)  # World-readable, so that any user can run `service dsdb status`.
                fcntl.flock(fd, fcntl.LOCK_EX | fcntl.LOCK_NB)
                os.write(fd, f"{os.getpid()}\n".encode())
                self._publish(temporary)
            except BaseException:
                os.close(fd)
                raise
            finally:
                temporary.unlink(missing_ok=True)
        except OSError as error:
            raise StartError(
                f"cannot write the pid file {self._path}: {error.strerror}; set -pidfile to a path that this user "
                "can write to"
            ) from error
        self._fd = fd
        return self

    def __exit__(
        self, kind: type[BaseException] | None, error: BaseException | None, traceback: TracebackType | None
    ) -> None:
        """Remove the PID file, unless another process has replaced it, and release the lock."""
        if self._fd is None:
            return
        if _same_file(self._fd, self._path):
            with contextlib.suppress(OSError):  # the process may have created the file as root
                self._path.unlink()
        os.close(self._fd)
        self._fd = None

    def _publish(self, temporary: Path) -> None:
        """Rename the locked temporary file to its final name, replacing any existing PID file that is not locked."""
        while True:
            try:
                os.link(temporary, self._path)
            except FileExistsError:
                if self._replace_stale(temporary):
                    return
            else:
                return

    def _replace_stale(self, temporary: Path) -> bool:
        """Replace an unlocked pid file with ``temporary``; return False if the file was removed concurrently."""
        try:
            # Open read-only, which is enough for locking, because the file may belong to another user.
            old_fd = os.open(self._path, os.O_RDONLY | os.O_CLOEXEC)
        except FileNotFoundError:
            return False
        try:
            if not _lock_soon(old_fd):
                holder = os.pread(old_fd, 32, 0).decode(errors="replace").strip() or "unknown"
                raise StartError(
                    f"a running daemon with process id {holder} holds the pid file {self._path}; stop it first, "
                    "or use a different -pidfile"
                )
            if not _same_file(old_fd, self._path):
                return False
            # Only one process can get here, because each must lock the old file and then verify its path.
            temporary.rename(self._path)
            return True
        finally:
            os.close(old_fd)


def _lock_soon(fd: int) -> bool:
    for attempt in range(_LOCK_ATTEMPTS):
        if attempt:
            time.sleep(_LOCK_RETRY_S)
        try:
            fcntl.flock(fd, fcntl.LOCK_EX | fcntl.LOCK_NB)
        except BlockingIOError:
            continue
        return True
    return False


def _same_file(fd: int, path: Path) -> bool:
    try:
        named = path.stat()
    except FileNotFoundError:
        return False
    return os.path.samestat(os.fstat(fd), named)
