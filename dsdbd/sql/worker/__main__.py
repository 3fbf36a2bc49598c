"""Starts an SQL worker process.

The arguments are the daemon's version, the socket's file descriptor, the daemon's PID, a temporary directory and the
paths that the worker must not open.
"""

from __future__ import annotations

import contextlib
import gc
import os
import socket
import sys
from pathlib import Path

from dsdbd.system.process import confinement
from dsdbd.system.process.signals import ignore_meaningless_signals
from dsdbd.version import VERSION


def main() -> None:
    """Sandbox the process, then serve statements until the daemon closes the socket."""
    ignore_meaningless_signals(and_hangup=True)
    if sys.argv[1] != VERSION:
        sys.exit(f"DSDB {VERSION} is installed, but the daemon is version {sys.argv[1]}; restart the daemon")
    descriptor, daemon_pid, temp_dir, *hidden = sys.argv[2:]
    confinement.make_expendable(int(daemon_pid))
    with contextlib.suppress(OSError):  # on a full disk, only the statements that need temporary files fail
        Path(temp_dir).mkdir(mode=0o700, parents=True)
    code = [Path(sys.prefix), Path(confinement.__file__).parents[1]]
    # Do this before the imports, because the restriction does not apply to threads that are already running.
    sandbox_problem = confinement.hide_files([Path(path) for path in hidden], readable=code, writable=[Path(temp_dir)])
    gc.disable()
    from dsdbd.sql.worker.server import serve

    gc.freeze()
    gc.enable()
    link = socket.socket(fileno=int(descriptor))
    link.set_inheritable(False)
    serve(link, sandbox_problem)
    os._exit(0)


if __name__ == "__main__":
    main()
