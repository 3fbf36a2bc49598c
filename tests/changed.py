"""Prints the test paths that correspond to the uncommitted changes, for ``make check``."""

from __future__ import annotations

import subprocess
from collections.abc import Iterable
from pathlib import Path, PurePosixPath

ROOT = Path(__file__).resolve().parents[1]
_MIRRORS = {
    "benchmarks": "tests/benchmarks",
    "client": "tests/client",
    "docs": "tests/docs",
    "dsdb_cli": "tests/cli",
    "dsdb_tools": "tests",
    "dsdbd": "tests",
    "tests": "tests",
}
"""The test directory that mirrors each top-level directory."""


def select_tests(changed: Iterable[str]) -> list[str]:
    """Return each changed test module, and for every other file the closest test directory below ``tests/``."""
    selected: set[PurePosixPath] = set()
    for name in changed:
        top, _, rest = name.partition("/")
        if top not in _MIRRORS:
            continue
        path = PurePosixPath(_MIRRORS[top], rest)
        if path.match("test_*.py") and (ROOT / path).exists():
            selected.add(path)
        elif directory := next((one for one in path.parents[:-2] if any((ROOT / one).rglob("test_*.py"))), None):
            selected.add(directory)
    return sorted(str(path) for path in selected if selected.isdisjoint(path.parents))


def main() -> None:
    commands = ["git", "diff", "--name-only", "HEAD"], ["git", "ls-files", "--others", "--exclude-standard"]
    listed = "".join(subprocess.check_output(command, cwd=ROOT, text=True) for command in commands)
    print(*select_tests(listed.splitlines()))


if __name__ == "__main__":
    main()
