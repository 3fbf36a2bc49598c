"""The released versions of DSDB, extracted from the repository's history for upgrade tests."""

from __future__ import annotations

import atexit
import functools
import io
import shutil
import subprocess
import tarfile
import tempfile
from pathlib import Path

import pytest

from tests.helpers.tools import require
from tests.live.preloaded import RELEASE_DIRECTORIES

RELEASES = {"0.1.0": "b1a06ce", "0.2.0": "4f452216", "0.3.0": "f155b458"}
"""The commit of each release. The first two releases report their version as 0.1.0."""
FIRST_RELEASE = RELEASES["0.1.0"]
_ROOT = Path(__file__).parents[2]


def released_environ(version: str = "0.1.0") -> dict[str, str]:
    """Return the environment variables that make a daemon or shell run a release.

    The optional compiled modules are not built, so the release runs their Python equivalents. If the commit is not
    available, as in a shallow clone, the test is skipped.
    """
    command = [require("git"), "archive", RELEASES[version], "dsdb*", *([] if version == "0.1.0" else ["client"])]
    try:
        directory = _extract(*command)
    except (OSError, subprocess.CalledProcessError) as error:
        detail = str(error) if isinstance(error, OSError) else error.stderr.decode(errors="replace").strip()
        reason = f"cannot extract version {version} (commit {RELEASES[version]}); fetch the full history: {detail}"
        pytest.skip(reason)
    environ = {"PYTHONPATH": directory}
    if version != "0.1.0":
        # Daemon omits [sql] from the configuration of a release, and the nodes cannot share the default port.
        environ["DSDB_SQL_PGSQL_BIND_ADDRESS"] = '""'
    return environ


@functools.cache
def _extract(*command: str) -> str:
    """Extract a release once per test process, so that its modules are compiled and preloaded only once."""
    archive = subprocess.run(command, cwd=_ROOT, capture_output=True, check=True).stdout
    directory = tempfile.mkdtemp(prefix="dsdb-release-")
    atexit.register(shutil.rmtree, directory, ignore_errors=True)
    with tarfile.open(fileobj=io.BytesIO(archive)) as files:
        files.extraction_filter = getattr(tarfile, "data_filter", None)  # added in Python 3.11.4
        files.extractall(directory)
    RELEASE_DIRECTORIES.add(directory)
    return directory
