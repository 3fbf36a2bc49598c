"""Extracts a release into a directory in which its tests run against the working tree.

The tests, their data and their helpers are the release's. The release's own packages move to ``released/``, so that
no process can import them under their names (see ``imports.py``). ``client`` is a link to the working tree's client.
"""

from __future__ import annotations

import io
import shutil
import subprocess
import sys
import tarfile
from pathlib import Path

from tests.compatibility.suites.imports import ALIAS, DRIVERS, PACKAGES, ROOT
from tests.live.released import RELEASES

_PRINT_PATHS = (
    "import importlib.util, sys; print(*(importlib.util.find_spec(n).origin for n in sys.argv[1:]), sep='\\n')"
)


def build_tree(release: str, directory: Path) -> Path:
    archive = subprocess.run(["git", "archive", RELEASES[release]], cwd=ROOT, stdout=subprocess.PIPE, check=True).stdout
    with tarfile.open(fileobj=io.BytesIO(archive)) as files:
        files.extraction_filter = getattr(tarfile, "data_filter", None)  # added in Python 3.11.4
        files.extractall(directory)
    (directory / ALIAS).mkdir()
    for package in PACKAGES:
        if (directory / package).exists():
            (directory / package).rename(directory / ALIAS / package)
    shutil.rmtree(directory / "client", ignore_errors=True)
    (directory / "client").symlink_to(ROOT / "client")
    for driver in DRIVERS:
        source, target = ROOT / driver, directory / driver
        target.parent.mkdir(parents=True, exist_ok=True)
        if source.is_dir():
            shutil.rmtree(target, ignore_errors=True)
            shutil.copytree(source, target, ignore=shutil.ignore_patterns("__pycache__", "test_*.py"))
        else:
            shutil.copy(source, target)
    _check_packages(directory)
    return directory


def _check_packages(tree: Path) -> None:
    """Verify that a program that a test starts is the working tree's, even with the release in its ``PYTHONPATH``."""
    command = [sys.executable, "-c", _PRINT_PATHS, *PACKAGES, "dsdb"]
    paths = subprocess.check_output(command, cwd=tree, env={"PYTHONPATH": f"{tree}:{tree}/client"}, text=True)
    for path in paths.splitlines():
        if not Path(path).resolve().is_relative_to(ROOT.resolve()):
            sys.exit(f"the tests would run {path} instead of the working tree {ROOT}; run `make clean setup`")
