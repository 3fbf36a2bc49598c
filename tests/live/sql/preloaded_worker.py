"""The SQL worker program for ``tests.live.preloaded``, which passes the daemon's socket as standard input."""

import os
import sys

import dsdbd.sql.worker.server  # noqa: F401 - the worker imports it only after it has started
from dsdbd.sql.worker import __main__ as worker


def main() -> None:
    os.setsid()
    sys.argv[2:4] = str(os.dup(0)), str(os.getppid())
    with open(os.devnull) as null:
        os.dup2(null.fileno(), 0)
    worker.main()
