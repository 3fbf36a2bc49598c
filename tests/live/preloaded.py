"""Starts test processes quickly by forking a preloaded process that has already imported all modules.

Imports cost a daemon about a second of CPU time, the rest of its startup a quarter of that, and the tests start
hundreds of daemons. A process that has only imported ``dsdbd.node`` therefore forks for each daemon. The child gets the
requested command line, environment, directory, standard output and standard error, and continues like the installed
executable. Test programs that are killed repeatedly are started in the same way.

Each released version (``tests.live.released``) has a separate preloaded process. Any other daemon that sets interpreter
or loader variables (``PYTHONPATH``, ``LD_PRELOAD``) is started normally instead.
"""

from __future__ import annotations

import atexit
import contextlib
import ctypes
import gc
import importlib
import itertools
import json
import os
import select
import selectors
import signal
import socket
import subprocess
import sys
import tempfile
import threading
import time
import weakref
from dataclasses import dataclass
from pathlib import Path
from typing import TYPE_CHECKING, BinaryIO

if TYPE_CHECKING:
    from collections.abc import Callable, Iterator, Mapping, Sequence
    from types import ModuleType

DSDBD = Path(sys.executable).parent / "dsdbd"
PRELOADED = 2
"""The number of preloaded processes, which start nodes in turn.

Forks of one process share Python's hash seed, which would hide a cluster's dependence on set iteration order.
"""
RELEASE_DIRECTORIES: set[str] = set()
"""The values of ``PYTHONPATH`` that select a released version."""
_ROOT = Path(__file__).parents[2]
_INTERPRETER_VARIABLES = ("PYTHON", "LD_")
_MAX_REQUEST_BYTES = 200_000
_ANSWER_TIMEOUT_S = 60.0
_SYS_PIDFD_OPEN = 434


class ForkedProcess:
    """A child of a preloaded process, with the part of the interface of ``subprocess.Popen`` that tests need."""

    def __init__(self, arguments: Sequence[str], reports: socket.socket) -> None:
        self.args = arguments
        self.returncode: int | None = None
        self._reports = reports
        self._lock = threading.Lock()
        # No thread can be waiting on the socket by then. In a reference cycle, ``__del__`` could run after its warning.
        weakref.finalize(self, reports.close).atexit = False
        reports.settimeout(_ANSWER_TIMEOUT_S)
        self.pid = self._number()

    def _number(self) -> int:
        message = self._reports.recv(64)
        assert message, "the process that starts programs for the tests is gone"
        return int(message)

    def wait(self, timeout: float | None = None) -> int:
        """Return the exit code (negative for a signal), or raise ``subprocess.TimeoutExpired``. Thread-safe."""
        if self.returncode is None:
            waiting = select.poll()
            waiting.register(self._reports, select.POLLIN)
            if not waiting.poll(None if timeout is None else timeout * 1000):
                raise subprocess.TimeoutExpired(self.args, timeout or 0.0)
            with self._lock:
                if self.returncode is None:
                    self.returncode = self._number()
        return self.returncode

    def poll(self) -> int | None:
        """Return the exit code, or None if the process is still running."""
        with contextlib.suppress(subprocess.TimeoutExpired):
            return self.wait(0.0)
        return None

    def send_signal(self, number: int) -> None:
        if self.poll() is None:
            with contextlib.suppress(ProcessLookupError):
                os.kill(self.pid, number)

    def kill(self) -> None:
        self.send_signal(signal.SIGKILL)


@dataclass
class _Preloaded:
    """A process that has imported a module and forks on request, with its control socket."""

    process: subprocess.Popen[bytes]
    control: socket.socket

    @classmethod
    def start(cls, module: str, environ: Mapping[str, str] | None = None) -> _Preloaded:
        ours, theirs = socket.socketpair(socket.AF_UNIX, socket.SOCK_SEQPACKET)
        with theirs:
            # With -P, a release in PYTHONPATH takes precedence over the working directory.
            is_release = environ is not None and environ.get("PYTHONPATH") in RELEASE_DIRECTORIES
            program = ["-P", __file__] if is_release else ["-m", __name__]
            command = [sys.executable, *program, module, str(theirs.fileno())]
            process = subprocess.Popen(
                command,
                cwd=_ROOT,
                env=environ,
                stdin=subprocess.DEVNULL,
                pass_fds=[theirs.fileno()],
            )
        started = cls(process, ours)
        atexit.register(started.end)
        return started

    def end(self) -> None:
        self.control.close()
        self.process.wait()


_preloaded: dict[tuple[object, ...], _Preloaded] = {}
_starting = threading.Lock()
_turns = itertools.count()


def start_dsdbd(
    arguments: Sequence[str],
    environ: Mapping[str, str],
    output: BinaryIO,
    *,
    installed: bool = False,
    prefix: Sequence[str] = (),
) -> subprocess.Popen[bytes] | ForkedProcess:
    """Start a daemon without standard input that writes to ``output``. With ``installed``, never fork."""
    command = [*prefix, str(DSDBD), *arguments]
    differs = {name for name in {*environ, *os.environ} if environ.get(name) != os.environ.get(name)}
    is_release = environ.get("PYTHONPATH") in RELEASE_DIRECTORIES
    if is_release:
        differs.discard("PYTHONPATH")
    if installed or prefix or any(name.startswith(_INTERPRETER_VARIABLES) for name in differs):
        return subprocess.Popen(command, stdin=subprocess.DEVNULL, stdout=output, stderr=output, env=environ)
    if is_release:
        preloaded = _preloaded_with("dsdbd.main", PYTHONPATH=environ["PYTHONPATH"])
    else:
        preloaded = _preloaded_with("dsdbd.main", next(_turns) % PRELOADED)
    return _fork(preloaded.control, command, environ, output.fileno(), output.fileno())


def start_module(
    module: str, arguments: Sequence[str], output: BinaryIO, errors: BinaryIO | None = None
) -> ForkedProcess:
    """Run ``module.main()`` in a new process; without ``errors`` it shares the standard error of the tests."""
    error_output = 2 if errors is None else errors.fileno()
    return _fork(_preloaded_with(module).control, [module, *arguments], os.environ, output.fileno(), error_output)


def sql_worker_control() -> socket.socket:
    """Return the control socket of the process that forks SQL workers. Other processes may use it too."""
    # Libraries read their settings on import.
    environ = importlib.import_module("dsdbd.sql.execution.worker_setup").worker_environment("")
    added = {name: environ[name] for name in sorted(environ.keys() - os.environ.keys() - {"TMPDIR", "PYTHONPATH"})}
    return _preloaded_with("tests.live.sql.preloaded_worker", **added).control


def start_sql_worker(
    control: socket.socket, command: list[str], *, pass_fds: list[int], env: Mapping[str, str], **_: object
) -> ForkedProcess:
    """Start a SQL worker, given the arguments that a node passes to ``subprocess.Popen``."""
    (link,) = pass_fds
    return _fork(control, command[command.index("-m") + 1 :], env, 1, 2, source=link)


def run_cli(
    *words: object,
    stdin: str = "",
    environ: Mapping[str, str] = os.environ,
    directory: Path | None = None,
    timeout_s: float = 120.0,
) -> subprocess.CompletedProcess[str]:
    """Run ``dsdb`` in a new process, in Python's UTF-8 mode, and capture its output like ``subprocess.run``."""
    command = [str(DSDBD.with_name("dsdb")), *map(str, words)]
    needs_arrow = not {"import", "export", "-import"}.isdisjoint(command)
    preloaded = _preloaded_with("tests.cli.preloaded_cli" if needs_arrow else "dsdb_cli.main", PYTHONUTF8="1")
    with contextlib.ExitStack() as stack:
        source, output, errors = (stack.enter_context(tempfile.TemporaryFile("w+", encoding="utf-8")) for _ in range(3))
        source.write(stdin)
        source.seek(0)
        process = _fork(
            preloaded.control, command, environ, output.fileno(), errors.fileno(), directory, source.fileno()
        )
        try:
            code = process.wait(timeout_s)
        finally:
            process.kill()
        output.seek(0)
        errors.seek(0)
        return subprocess.CompletedProcess(command, code, output.read(), errors.read())


@contextlib.contextmanager
def module_starter(
    module: str, environ: Mapping[str, str], stdin: int | None = None
) -> Iterator[Callable[[Sequence[str], BinaryIO], ForkedProcess]]:
    """Like ``start_module``, with a dedicated preloaded process, for a module that reads ``environ`` on import."""
    preloaded = _Preloaded.start(module, environ)
    try:
        yield lambda arguments, output: _fork(
            preloaded.control, [module, *arguments], environ, output.fileno(), output.fileno(), source=stdin
        )
    finally:
        preloaded.end()


def _fork(
    control: socket.socket,
    command: Sequence[str],
    environ: Mapping[str, str],
    output: int,
    errors: int,
    directory: Path | None = None,
    source: int | None = None,
) -> ForkedProcess:
    request = json.dumps(
        {"command": command, "environ": dict(environ), "directory": str(directory or Path.cwd())}
    ).encode()
    assert len(request) < _MAX_REQUEST_BYTES
    ours, theirs = socket.socketpair(socket.AF_UNIX, socket.SOCK_SEQPACKET)
    with theirs:
        socket.send_fds(control, [request], [theirs.fileno(), output, errors, *([source] if source else [])])
    return ForkedProcess(command, ours)


def _preloaded_with(module: str, turn: int = 0, **variables: str) -> _Preloaded:
    """Return the preloaded process for a module and interpreter variables, starting it if it is not running."""
    key = (module, turn, *variables.items())
    with _starting:
        known = _preloaded.get(key)
        if known is not None and known.process.poll() is None:
            return known
        if known is not None:
            known.end()
        started = _preloaded[key] = _Preloaded.start(module, os.environ | variables)
        return started


# --- in the preloaded process


def _serve(control: socket.socket) -> None:
    """Fork for each request and report each exit code. Return only in the children, which then run the program.

    The preloaded process exits with the test process, because the test process's end of ``control`` is then closed.
    """
    signal.signal(signal.SIGINT, signal.SIG_IGN)
    selector = selectors.DefaultSelector()
    selector.register(control, selectors.EVENT_READ)
    children: dict[int, tuple[int, socket.socket]] = {}
    while True:
        for key, _ in selector.select():
            if key.fileobj is not control:
                pid, tests = children.pop(key.fd)
                selector.unregister(key.fd)
                os.close(key.fd)
                _report(tests, os.waitstatus_to_exitcode(os.waitpid(pid, 0)[1]))
                tests.close()
                continue
            request, descriptors, _, _ = socket.recv_fds(control, _MAX_REQUEST_BYTES, 4)
            if not request:
                os._exit(0)
            tests, streams = socket.socket(fileno=descriptors[0]), descriptors[1:]
            if (pid := os.fork()) == 0:
                selector.close()
                for inherited in (control, tests, *(line for _, line in children.values())):
                    inherited.close()
                for descriptor in children:
                    os.close(descriptor)
                _set_up_child(json.loads(request), streams)
                return
            for stream in streams:
                os.close(stream)
            watch = _pidfd_open(pid)
            children[watch] = (pid, tests)
            selector.register(watch, selectors.EVENT_READ)
            _report(tests, pid)


def _pidfd_open(pid: int) -> int:
    """Like ``os.pidfd_open``, which is missing if Python was built for old kernels, as it is by conda-forge."""
    descriptor = ctypes.CDLL(None, use_errno=True).syscall(_SYS_PIDFD_OPEN, pid, 0)
    assert descriptor >= 0, os.strerror(ctypes.get_errno())
    return descriptor


def _report(tests: socket.socket, number: int) -> None:
    """Send a process ID or exit code to the test process, unless it has exited."""
    with contextlib.suppress(OSError):
        tests.send(str(number).encode())


def _set_up_child(request: dict, streams: Sequence[int]) -> None:
    """Apply the arguments, environment, directory, standard output, standard error and optional standard input."""
    signal.signal(signal.SIGINT, signal.default_int_handler)
    for stream, standard in zip(streams, (1, 2, 0), strict=False):
        os.dup2(stream, standard)
        os.close(stream)
    os.environ.clear()
    os.environ.update(request["environ"])
    time.tzset()
    os.chdir(request["directory"])
    sys.argv = request["command"]


def _preload(module: str) -> ModuleType:
    """Import a program's module and, for the daemon, the modules that it would import lazily to start a node."""
    program = importlib.import_module(module)
    if module == "dsdbd.main" and hasattr(program, "quick_imports"):  # the first release imports nothing lazily
        with program.quick_imports():
            importlib.import_module("dsdbd.node")
        for library in ("cryptography.x509", "encodings.idna", "prometheus_client"):
            importlib.import_module(library)
    return program


if __name__ == "__main__":
    _, _name, _line = sys.argv
    gc.disable()
    _program = _preload(_name)
    # A release runs this file as a script, and cannot import test modules.
    _timing = importlib.import_module("tests.live.timing") if __spec__ and _name == "dsdbd.main" else None
    gc.freeze()
    gc.enable()
    _serve(socket.socket(fileno=int(_line)))
    if _timing is not None:
        _timing.apply()
    sys.exit(_program.main())
