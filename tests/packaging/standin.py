"""Fake daemon for the tests of the init script: real pid file and readiness message, no server.

It accepts the daemon's flags, ``-mode`` for a kind of failure, and ``-say TEXT`` for a line on standard error.
"""

from __future__ import annotations

import json
import os
import signal
import sys
import time
from pathlib import Path

sys.path.insert(0, str(Path(__file__).resolve().parents[2]))

from dsdbd.system.process.service_manager import READY, PidFile, notify


def serve(mode: str, report: Path) -> None:
    """Report readiness, then block until SIGTERM."""
    signals = {signal.SIGTERM, signal.SIGHUP}
    signal.pthread_sigmask(signal.SIG_BLOCK, signals)
    facts = {"argv": sys.argv[1:], "setting": os.environ.get("DSDB_TEST_SETTING")}
    report.write_text(json.dumps(facts))
    if mode != "silent":
        notify(READY, os.environ)
    while True:
        if signal.sigwait(signals) is signal.SIGHUP:
            report.write_text(json.dumps({**facts, "reloaded": True}))
        elif mode != "stubborn":
            return


def main() -> int:
    """Simulate a daemon in the given mode."""
    arguments = sys.argv[1:]
    if arguments == ["version"]:
        print("DSDB v0")
        return 0

    if arguments[:1] == ["config"]:
        problem = Path(arguments[2]).read_text()
        print(problem, file=sys.stderr)
        return 2 if problem else 0

    def flag(name: str, default: str = "") -> str:
        return arguments[arguments.index(name) + 1] if name in arguments else default

    if "-say" in arguments:
        print(flag("-say"), file=sys.stderr)
    if flag("-mode") == "die":
        print("the configuration has a problem", file=sys.stderr)
        return 2
    pid_path = Path(flag("-pidfile"))
    with PidFile(pid_path):
        serve(flag("-mode", "ready"), pid_path.with_suffix(".json"))
    if flag("-mode") == "lingers":
        # The process outlives its pid file.
        time.sleep(0.5)
    return 0


if __name__ == "__main__":
    sys.exit(main())
