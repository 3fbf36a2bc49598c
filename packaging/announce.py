"""Prints the URL of the node that ``make run`` starts, as soon as the node is ready. Usage: announce.py URL PID."""

from __future__ import annotations

import contextlib
import sys
import time
import urllib.request
from pathlib import Path

_POLL_INTERVAL_S = 0.1


def announce(url: str, pid: str) -> None:
    """Poll ``/ready`` and print the URL. Print nothing if the daemon with this process ID exits first."""
    opener = urllib.request.build_opener(urllib.request.ProxyHandler({}))
    while Path("/proc", pid).exists():
        with contextlib.suppress(OSError), opener.open(f"{url}ready", timeout=2):
            sys.stdout.write(f"DSDB is running. Press Ctrl-C to stop it.\nOpen {url}\n")
            return
        time.sleep(_POLL_INTERVAL_S)


if __name__ == "__main__":
    announce(*sys.argv[1:])
