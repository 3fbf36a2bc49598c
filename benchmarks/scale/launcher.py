"""Runs a daemon or an SQL worker, and counts the bytecodes that it executes for requests.

    python -P launcher.py DIRECTORY PROGRAM [ARGUMENT ...]

SIGUSR1 stops the heartbeats. SIGUSR2 starts counting, or stops it; both append a line to DIRECTORY/PID with the counts
by function as JSON. Background threads and periodic tasks, including the functions that they call, are not counted.
"""

from __future__ import annotations

import importlib
import inspect
import json
import os
import signal
import sys
import threading
from concurrent.futures.thread import _WorkItem
from pathlib import Path
from typing import TYPE_CHECKING, Any

if TYPE_CHECKING:
    from types import CodeType, FrameType

HEARTBEAT_PERIOD_S = 2.0
_NEVER_S = 86_400.0
_DETECTOR_TIMEOUTS = ("SILENT_S", "UNREACHABLE_S", "HEARD_S", "WEDGED_S", "PAUSED_S", "LAG_S")
_BACKGROUND_THREADS = ("raft", "dsdb-flush", "dsdb-merge", "dsdb-open", "dsdb-index", "dsdb-repair")
_BACKGROUND_PACKAGES = ("cluster/membership", "services", "replication/transfer", "replication/repair/service")


def _is_background(code: CodeType) -> bool:
    if not code.co_flags & inspect.CO_COROUTINE:
        return code.co_filename == __file__
    module = code.co_filename.rpartition("/dsdbd/")[2]
    return module.startswith(_BACKGROUND_PACKAGES) or "until_next_period_s" in code.co_names


def _ignore(*_: object) -> None:
    """Do nothing. As a trace function, this marks a frame whose callees are not counted."""


class _Function:
    """The bytecode count of one function."""

    def __init__(self, code: CodeType) -> None:
        self.code = code
        self.count = 0
        self.is_background = _is_background(code)

    def trace(self, _frame: FrameType, event: str, _argument: object) -> None:
        if event == "opcode":
            self.count += 1


class _Tracer:
    """Counts bytecodes in all threads that serve requests."""

    def __init__(self, output: Path) -> None:
        self._output = output.open("a")  # An SQL worker cannot open the file after it has entered its sandbox.
        self._functions: dict[int, _Function] = {}
        self._is_counting = False

    def start_thread(self, *_: object) -> None:
        # Python 3.11 cannot set the trace function of a thread that is already running.
        sys.settrace(None if threading.current_thread().name.startswith(_BACKGROUND_THREADS) else self._enter)

    def _enter(self, frame: FrameType, _event: str, _argument: object) -> Any:
        if not self._is_counting:
            return None
        code, caller = frame.f_code, frame.f_back
        function = self._functions.get(id(code)) or self._functions.setdefault(id(code), _Function(code))
        is_ignored = function.is_background or (caller is not None and caller.f_trace is _ignore)
        # A job in a thread pool is ignored if the code that submitted it was ignored.
        if code is _WorkItem.__init__.__code__:
            frame.f_locals["self"].is_ignored = is_ignored
        elif code is _WorkItem.run.__code__:
            is_ignored = getattr(frame.f_locals["self"], "is_ignored", True)
        frame.f_trace = _ignore if is_ignored else function.trace
        frame.f_trace_lines, frame.f_trace_opcodes = False, not is_ignored
        return frame.f_trace

    def toggle(self, *_: object) -> None:
        sys.settrace(None)
        self._is_counting = not self._is_counting
        counts = []
        for function in list(self._functions.values()):
            if function.count:
                file = "/".join(Path(function.code.co_filename).parts[-3:])
                counts.append((f"{file}:{function.code.co_qualname}", function.count))
                function.count = 0
        print(json.dumps(counts), file=self._output, flush=True)
        sys.settrace(self._enter if self._is_counting else None)


def _replace(module: str, name: str, value: object) -> None:
    """Replace an attribute of a module. Raise AttributeError if the daemon no longer has it."""
    imported = importlib.import_module(module)
    getattr(imported, name)
    setattr(imported, name, value)


def _stop_timers(*_: object) -> None:
    """Stop the periodic requests, and keep idle SQL workers, so that no process exits during a count."""
    _replace("dsdbd.cluster.membership.detection.failure_detector", "PROBE_PERIOD_S", _NEVER_S)
    _replace("dsdbd.cluster.membership.renaming.copies", "_PERIOD_S", _NEVER_S)
    _replace("dsdbd.sql.execution.worker_pool", "IDLE_TIMEOUT_S", _NEVER_S)


def command(directory: Path) -> list[str]:
    """Return the command prefix that runs a program in this launcher."""
    return [sys.executable, "-P", __file__, str(directory)]


def main() -> None:
    directory, program = Path(sys.argv[1]), sys.argv[2]
    del sys.argv[:2]
    tracer = _Tracer(directory / str(os.getpid()))
    threading.settrace(tracer.start_thread)
    signal.signal(signal.SIGUSR2, tracer.toggle)
    if program == "dsdbd.sql.worker":
        importlib.import_module(f"{program}.__main__").main()
        return
    _replace("dsdbd.system.process.interpreter", "module_command", lambda module: [*command(directory), module])
    for name in _DETECTOR_TIMEOUTS:
        _replace("dsdbd.cluster.membership.detection.peer_state", name, _NEVER_S)
    _replace("dsdbd.cluster.membership.detection.peer_state", "PROBE_PERIOD_S", HEARTBEAT_PERIOD_S)
    signal.signal(signal.SIGUSR1, _stop_timers)
    sys.exit(importlib.import_module("dsdbd.main").main())


if __name__ == "__main__":
    main()
