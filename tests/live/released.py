"""The released versions of DSDB, extracted from the repository's history for upgrade tests."""

from __future__ import annotations

import atexit
import fcntl
import io
import os
import shutil
import subprocess
import tarfile
import tempfile
from pathlib import Path

import pytest

from tests.helpers.tools import require
from tests.live.preloaded import RELEASE_DIRECTORIES

RELEASES = {"0.1.0": "b1a06ce", "0.2.0": "4f452216", "0.3.0": "f155b458", "0.4.0": "3f984127", "0.5.0": "9e9623d2"}
"""The commit of each release. The first two releases report their version as 0.1.0."""
FIRST_RELEASE = RELEASES["0.1.0"]
_ROOT = Path(__file__).parents[2]
_DIRECTORY_VARIABLE = "TEST_RELEASES"


def released_environ(version: str = "0.1.0") -> dict[str, str]:
    """Return the environment variables that make a daemon or shell run a release.

    The optional compiled modules are not built, so the release runs their Python equivalents. If the commit is not
    available, as in a shallow clone, the test is skipped.
    """
    try:
        directory = _extract(RELEASES[version], ["dsdb*"] if version == "0.1.0" else ["dsdb*", "client"])
    except (OSError, subprocess.CalledProcessError) as error:
        detail = str(error) if isinstance(error, OSError) else error.stderr.decode(errors="replace").strip()
        reason = f"cannot extract version {version} (commit {RELEASES[version]}); fetch the full history: {detail}"
        pytest.skip(reason)
    environ = {"PYTHONPATH": directory}
    if version != "0.1.0":
        # Daemon omits [sql] from the configuration of a release, and the nodes cannot share the default port.
        environ["DSDB_SQL_PGSQL_BIND_ADDRESS"] = '""'
    return environ


def releases_directory() -> Path:
    """Return the temporary directory of the extracted releases, which processes that start later inherit."""
    if _DIRECTORY_VARIABLE not in os.environ:
        os.environ[_DIRECTORY_VARIABLE] = tempfile.mkdtemp(prefix="dsdb-releases-")
        atexit.register(shutil.rmtree, os.environ[_DIRECTORY_VARIABLE], ignore_errors=True)
    return Path(os.environ[_DIRECTORY_VARIABLE])


def _extract(commit: str, paths: list[str]) -> str:
    """Extract a release once for all test workers, so that its modules are compiled only once."""
    directory = releases_directory() / commit
    with directory.with_suffix(".lock").open("w") as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)
        if not directory.exists():
            command = [require("git"), "archive", commit, *paths]
            archive = subprocess.run(command, cwd=_ROOT, capture_output=True, check=True).stdout
            with tarfile.open(fileobj=io.BytesIO(archive)) as files:
                files.extraction_filter = getattr(tarfile, "data_filter", None)  # added in Python 3.11.4
                files.extractall(directory)
    RELEASE_DIRECTORIES.add(str(directory))
    return str(directory)
