"""Checks that programs written against a release keep working: ``make compatibility``.

Runs each part for each release, and exits with status 1 if any of them finds a difference that is not accepted.
"""

from __future__ import annotations

import argparse
import subprocess
import sys
import tempfile
import time
from pathlib import Path

from tests.compatibility.suites.tree import ROOT, build_tree
from tests.live.released import RELEASES

OLDEST = "0.3.0"
"""The oldest release that is checked by default. The recordings also cover the earlier ones."""
RECORDED = ["tests/live/replay", "tests/compatibility"]
PARTS = ("suites", "histories", "recordings")
PYTEST = [sys.executable, "-m", "pytest", "-q", "--hypothesis-profile=quick", "-n", "logical", "--maxprocesses=8"]


def run_suite(release: str, flags: list[str]) -> int:
    with tempfile.TemporaryDirectory(prefix="dsdb-compatibility-") as directory:
        tree = build_tree(release, Path(directory))
        cache = ROOT / "build" / "compatibility" / release  # for --last-failed
        options = ["-p", "tests.compatibility.suites.plugin", f"--release={release}", "-o", f"cache_dir={cache}"]
        return subprocess.call([*PYTEST, *options, "-rfE", "--tb=short", *flags], cwd=tree)


def run_histories(release: str, seed: str | None, count: str | None) -> int:
    options = ["--release", release, *(["--seed", seed] if seed else []), *(["--count", count] if count else [])]
    return subprocess.call([sys.executable, "-m", "tests.compatibility.histories", *options], cwd=ROOT)


def main() -> int:
    names = list(RELEASES)
    parser = argparse.ArgumentParser(prog="python -m tests.compatibility", description=__doc__)
    parser.add_argument("--releases", nargs="+", choices=names, default=names[names.index(OLDEST) :])
    parser.add_argument("--parts", nargs="+", choices=PARTS, default=PARTS)
    parser.add_argument("--seed", help="the seed of the first history")
    parser.add_argument("--count", help="the number of histories for each release")
    parser.add_argument("pytest_flags", nargs="*", help="options and paths for the suites, after --")
    options = parser.parse_args()

    checks = [(part, release) for part in PARTS[:2] if part in options.parts for release in options.releases]
    checks += [("recordings", "all releases")] * ("recordings" in options.parts)
    summary, has_failed = [], False
    for part, release in checks:
        print(f"\n{part} of {release}", flush=True)
        started_s = time.monotonic()
        if part == "suites":
            code = run_suite(release, options.pytest_flags)
        elif part == "histories":
            code = run_histories(release, options.seed, options.count)
        else:
            code = subprocess.call([*PYTEST, *RECORDED], cwd=ROOT)
        has_failed |= code != 0
        summary.append(f"{part} of {release}: {'FAILED' if code else 'passed'} in {time.monotonic() - started_s:.0f} s")
    print("", *summary, sep="\n")
    return int(has_failed)


if __name__ == "__main__":
    sys.exit(main())
