"""Ignores signals that DSDB does not use but that would terminate the process by default."""

from __future__ import annotations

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
