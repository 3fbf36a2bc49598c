"""Records how releases respond to ``steps.txt``: ``python -m tests.live.replay.record VERSION...``."""

import argparse
import contextlib
import json
import os
import shutil
import subprocess
import sys
import tempfile
from collections.abc import Iterator
from pathlib import Path

from tests.docs.log_page import ROOT
from tests.live.daemons import Cluster
from tests.live.released import RELEASES, released_environ
from tests.live.replay.session import RECORDINGS, Session


def steps_of(release: str) -> Iterator[str]:
    """Yield the steps that a release supports. The steps of the next release may be listed already."""
    is_supported = False
    for line in Path(__file__).with_name("steps.txt").read_text().splitlines():
        if line.startswith(("since ", "only ")):
            word, first = line.split()
            is_supported = release == first or (word == "since" and _numbers(release) > _numbers(first))
        elif line and not line.startswith("#") and is_supported:
            yield line


def _numbers(version: str) -> list[int]:
    return [int(part) for part in version.split(".")]


def add_compiled_modules(release: str) -> None:
    """Build a release's native extensions once, because it reports a health problem without them."""
    built = ROOT / "build" / "releases" / release
    if not built.exists():
        with tempfile.NamedTemporaryFile(suffix=".tar") as archive:
            subprocess.run(["git", "archive", "-o", archive.name, RELEASES[release]], cwd=ROOT, check=True)
            pip = [Path(sys.base_prefix, "bin", "python3"), "-m", "pip"]  # .venv has no pip
            command = [*pip, "install", "-q", "--no-deps", "--target", built, archive.name]
            subprocess.run(command, env=os.environ | {"DEB_BUILD_OPTIONS": "noopt"}, check=True)
    for module in built.rglob("*.so"):
        shutil.copy(module, released_environ(release)["PYTHONPATH"] / module.relative_to(built))


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("releases", nargs="+", choices=RELEASES)
    releases = parser.parse_args().releases
    if sys.version_info < (3, 11, 5):
        parser.error("use Python 3.11.5 or later, because 0.3.0 hangs on some statements with earlier versions")
    for release in releases:
        add_compiled_modules(release)
        with tempfile.TemporaryDirectory() as root, contextlib.closing(Cluster(Path(root))) as cluster:
            session = Session(cluster, release, is_recording=True)
            lines = [json.dumps([step, session(step)], separators=(",", ":")) + "\n" for step in steps_of(release)]
        (RECORDINGS / f"{release}.jsonl").write_text("".join(lines))


if __name__ == "__main__":
    main()
