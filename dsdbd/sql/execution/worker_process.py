"""Starts, monitors and kills one SQL worker process."""

from __future__ import annotations

import contextlib
import os
import shutil
import signal
import socket
import subprocess
from pathlib import Path
from typing import TYPE_CHECKING, Any

import msgspec

from dsdbd.limits import MAX_SQL_ROW_BYTES, SQL_WORKER_BUFFER_BYTES
from dsdbd.sql import protocol
from dsdbd.sql.execution.worker_setup import worker_environment
from dsdbd.sql.interface import SqlError
from dsdbd.system.memory.usage import private_memory_bytes
from dsdbd.system.process.interpreter import module_command
from dsdbd.version import VERSION

if TYPE_CHECKING:
    from collections.abc import Callable, Sequence

_SOCKET_BUFFER_BYTES = 4 << 20
_STARTUP_TIMEOUT_S = 60.0
_EXIT_TIMEOUT_S = 10.0


class WorkerFailed(SqlError):
    """A worker process has failed. The same statement may succeed on another worker."""

    http_status = 503

    def __init__(self, message: str) -> None:
        super().__init__(message, "Crash")


class WorkerGone(WorkerFailed):
    """A worker ended without reading the last message, which happens if it is killed while it is idle."""


class WorkerProcess:
    """The daemon's handle to a SQL worker process. The constructor starts the process.

    Create it on the event loop, because the kernel kills a worker when its parent thread exits. ``hidden`` lists the
    files and directories that the worker must not open. ``on_start`` is called from a thread with the outcome of the
    startup.
    """

    def __init__(
        self, setup: protocol.Setup, hidden: Sequence[Path], on_start: Callable[[protocol.Ready], None]
    ) -> None:
        self.setup = setup
        self._on_start = on_start
        self._idle_bytes: int | None = None
        self._link, theirs = socket.socketpair()
        with theirs:
            for end in (self._link, theirs):
                end.setsockopt(socket.SOL_SOCKET, socket.SO_SNDBUF, _SOCKET_BUFFER_BYTES)
            arguments = [VERSION, str(theirs.fileno()), str(os.getpid()), setup.temp_dir, *map(str, hidden)]
            try:
                self._process = subprocess.Popen(  # noqa: S603 - a fixed program
                    [*module_command("dsdbd.sql.worker"), *arguments],
                    stdin=subprocess.DEVNULL,
                    pass_fds=[theirs.fileno()],
                    env=worker_environment(setup.temp_dir),
                    start_new_session=True,
                )
            except OSError:
                self._link.close()
                raise
        self._channel = protocol.Channel(self._link, 2 * MAX_SQL_ROW_BYTES)

    @property
    def is_alive(self) -> bool:
        """Whether the process is still running."""
        return self._process.poll() is None

    @property
    def is_ready(self) -> bool:
        """Whether the process has finished starting."""
        return self._idle_bytes is not None

    def wait_until_ready(self) -> None:
        """Block until a new worker has finished starting. Raises SqlError."""
        if self._idle_bytes is None:
            self._link.settimeout(_STARTUP_TIMEOUT_S)
            self.send(self.setup)
            ready, _ = self.receive()
            self._link.settimeout(None)
            assert isinstance(ready, protocol.Ready), "a worker responds to Setup before it runs anything"
            self._idle_bytes = self.used_bytes()
            self._on_start(ready)

    def send(self, message: protocol.Message, payload: Any = b"") -> None:
        """Send a message to the worker. This call blocks, and raises SqlError if the worker has exited."""
        try:
            self._channel.send(message, payload)
        except OSError as error:
            raise self._crash(error) from error

    def receive(self) -> protocol.Frame:
        """Block until the worker's next message arrives, and return it. Raises SqlError if the worker has exited."""
        try:
            return self._channel.receive()
        except (OSError, EOFError, msgspec.MsgspecError) as error:
            raise self._crash(error) from error

    def used_bytes(self) -> int:
        """Return the private memory usage of the process."""
        return private_memory_bytes(self._process.pid)

    def grown_bytes(self) -> int:
        """Return the amount of memory that the process has allocated since startup."""
        return 0 if self._idle_bytes is None else self.used_bytes() - self._idle_bytes

    def exceeds_memory_limit(self) -> bool:
        """Return whether the worker uses more than its share of ``[sql] max-memory`` plus an allowance for buffers."""
        return self.grown_bytes() > self.setup.limits.memory_bytes + SQL_WORKER_BUFFER_BYTES

    def set_paused(self, is_paused: bool) -> None:
        """Stop or continue the process."""
        with contextlib.suppress(OSError):
            self._process.send_signal(signal.SIGSTOP if is_paused else signal.SIGCONT)

    def kill(self) -> None:
        """Kill the process, which also wakes any thread that is waiting for it."""
        if self._process.returncode is None:
            self._kill_group()
        with contextlib.suppress(OSError):
            self._link.shutdown(socket.SHUT_RDWR)

    def _kill_group(self) -> None:
        """Kill the process and any child processes that user-defined functions have started."""
        with contextlib.suppress(OSError):
            os.killpg(self._process.pid, signal.SIGKILL)

    def clean_up(self) -> None:
        """Block until the killed process has exited, and remove its files.

        No other thread may be using the worker.
        """
        self._process.wait()
        self._link.close()
        shutil.rmtree(self.setup.temp_dir, ignore_errors=True)

    def _crash(self, error: Exception) -> WorkerFailed:
        if isinstance(error, EOFError | ConnectionError):
            # Python closes the socket before it exits. Killing the process now would hide its exit status.
            with contextlib.suppress(subprocess.TimeoutExpired):
                self._process.wait(_EXIT_TIMEOUT_S)
        was_alive = self.is_alive
        self._kill_group()
        status = self._process.wait()
        cause = signal.strsignal(-status) if status < 0 else f"exit status {status}"
        cause = f"its connection failed: {error!r}" if was_alive else cause
        if self._idle_bytes is None:
            advice = "If DSDB has been upgraded, restart the node"
            cause = f"no response in {_STARTUP_TIMEOUT_S:.0f} s" if isinstance(error, TimeoutError) else cause
            if self.setup.functions and (isinstance(error, TimeoutError) or status != -signal.SIGKILL):
                self._on_start(protocol.Ready(f"the worker failed while loading the file ({cause})", ""))
                advice = "Check [sql] functions-file"
            return WorkerFailed(
                f"the SQL worker process failed to start ({cause}); see the daemon log for details. {advice}"
            )
        is_killed = status == -signal.SIGKILL and not was_alive
        advice = "check whether the host is running out of memory" if is_killed else "simplify the statement"
        return (WorkerGone if isinstance(error, ConnectionError) else WorkerFailed)(
            f"the SQL worker process terminated while running this statement ({cause}); other statements and the "
            f"stored data are not affected. If this happens again, {advice}"
        )
