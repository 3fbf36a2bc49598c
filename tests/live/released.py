"""The released versions of DSDB, extracted from the repository's history for upgrade tests."""

from __future__ import annotations

import io
import os
import subprocess
import tarfile
from pathlib import Path

import pytest

RELEASES = {"0.1.0": "b1a06ce", "0.2.0": "4f452216"}
"""The commit of each release. Both programs report their version as 0.1.0."""
FIRST_RELEASE = RELEASES["0.1.0"]
_ROOT = Path(__file__).parents[2]


def released_environ(directory: Path, version: str = "0.1.0") -> dict[str, str]:
    """Extract a release into ``directory`` and return the environment variables that make a daemon or shell run it.

    The optional compiled modules are not built, so the release runs their Python equivalents. If the commit is not
    available, as in a shallow clone, the test fails in CI and is skipped elsewhere.
    """
    command = ["git", "archive", RELEASES[version], "dsdbd", "dsdb_cli"]
    try:
        found = subprocess.run(command, cwd=_ROOT, capture_output=True, check=True)
    except (OSError, subprocess.CalledProcessError) as error:
        detail = str(error) if isinstance(error, OSError) else error.stderr.decode(errors="replace").strip()
        reason = f"cannot extract version {version} (commit {RELEASES[version]}); fetch the full history: {detail}"
        if os.environ.get("CI", "").lower() not in ("", "0", "false"):
            pytest.fail(reason)
        pytest.skip(reason)
    with tarfile.open(fileobj=io.BytesIO(found.stdout)) as archive:
        archive.extractall(directory, filter="data")
    environ = {"PYTHONPATH": str(directory)}
    if version != "0.1.0":
        # Daemon omits [sql] from the configuration of a release, and the nodes cannot share the default port.
        environ["DSDB_SQL_PGSQL_BIND_ADDRESS"] = '""'
    return environ
