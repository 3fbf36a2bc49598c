"""Sets up signal handling for the time before a program has installed its own handlers."""

from __future__ import annotations

import os
import signal

_MEANINGLESS = (signal.SIGUSR1, signal.SIGUSR2, signal.SIGALRM, signal.SIGVTALRM, signal.SIGIO, signal.SIGPWR)


def ignore_meaningless_signals(*, and_hangup: bool) -> None:
    """Ignore SIGUSR1 and similar signals, which log rotation hooks send to every process of a service.

    ``and_hangup`` also ignores SIGHUP, until the process installs a handler for it.
    """
    for number in (*_MEANINGLESS, *range(signal.SIGRTMIN, signal.SIGRTMAX + 1)):
        if signal.getsignal(number) == signal.SIG_DFL:  # a profiler or debugger may have installed a handler
            signal.signal(number, signal.SIG_IGN)
    if and_hangup:
        signal.signal(signal.SIGHUP, signal.SIG_IGN)


def exit_on_termination() -> None:
    """Exit with status 0 on SIGTERM or SIGINT. This is safe during a node's startup, which tolerates a crash.

    Without a handler, the kernel discards these signals if the process is PID 1 of a container.
    """
    for number in (signal.SIGTERM, signal.SIGINT):
        signal.signal(number, lambda *_: os._exit(0))
