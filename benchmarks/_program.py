"""Helpers for benchmarks that compare systems: host details, system selection, shutdown and result files."""

from __future__ import annotations

import argparse
import json
import os
import platform
import signal
import sys
import time
from typing import TYPE_CHECKING, Any

from benchmarks.tsbs.systems import SYSTEMS

if TYPE_CHECKING:
    from collections.abc import Callable, Collection
    from pathlib import Path


def print_progress(text: str) -> None:
    """Print a timestamped progress message to standard error."""
    sys.stderr.write(f"{time.strftime('%H:%M:%S')} {text}\n")
    sys.stderr.flush()


def stop_servers_on_signal() -> None:
    """Make Ctrl+C and SIGTERM raise SystemExit, so that the context managers stop all servers.

    Otherwise the servers would keep running when a time limit terminates the benchmark. Further signals are ignored
    during the cleanup.
    """
    numbers = (signal.SIGINT, signal.SIGTERM)

    def end(number: int, _: object) -> None:
        for one in numbers:
            signal.signal(one, signal.SIG_IGN)
        sys.exit(128 + number)

    for number in numbers:
        signal.signal(number, end)


def names_from(known: Collection[str]) -> Callable[[str], tuple[str, ...]]:
    """Return an argparse type for a comma-separated selection of the known names."""

    def parse(text: str) -> tuple[str, ...]:
        names = text.split(",")
        if unknown := set(names) - set(known):
            raise argparse.ArgumentTypeError(f"unknown name {min(unknown)!r}; choose from {', '.join(known)}")
        return tuple(name for name in known if name in names)

    return parse


def installed_systems(names: str) -> tuple[str, ...]:
    """Return the requested systems that are installed, and report the missing ones.

    Exit if a name is unknown or if none of the systems is installed.
    """
    chosen = names.split(",")
    if strange := set(chosen) - set(SYSTEMS):
        sys.exit(f"unknown system {min(strange)}; choose from {', '.join(SYSTEMS)}")
    missing = {name: reason for name in chosen if (reason := SYSTEMS[name].missing())}
    for reason in missing.values():
        print_progress(f"SKIPPED: {reason}")
    found = tuple(name for name in chosen if name not in missing)
    return found or sys.exit("none of the systems is installed")


def machine() -> dict[str, Any]:
    """Return the host details and versions that affect the results, and print the load average."""
    found = {
        "processors": os.cpu_count(),
        "kernel": platform.release(),
        "python": platform.python_version(),
        "load_average": os.getloadavg()[0],
        "date": time.strftime("%Y-%m-%d %H:%M:%S"),
    }
    print_progress(f"initial load average: {found['load_average']:.1f} on {found['processors']} cores")
    return found


def write_results(directory: Path, name: str, document: dict[str, Any], text: str) -> None:
    """Write the results to ``NAME.json`` and the report to ``NAME.md``, and print the report."""
    directory.mkdir(parents=True, exist_ok=True)
    (directory / f"{name}.json").write_text(json.dumps(document, indent=1))
    (directory / f"{name}.md").write_text(text)
    sys.stdout.write(text)
