"""Provides a directory for temporary files if /tmp is read-only, as it often is in a container."""

from __future__ import annotations

import contextlib
import os
import shutil
import tempfile
from pathlib import Path


def ensure_temp_dir(fallback: Path) -> None:
    """Make this process and its children use ``fallback`` if the system's temporary directory is not writable.

    Files that an earlier process left in ``fallback`` are deleted.
    """
    if os.access(os.environ.get("TMPDIR") or "/tmp", os.W_OK):  # noqa: S108 - only checked
        return
    shutil.rmtree(fallback, ignore_errors=True)
    # A full disk must not prevent startup. Only backups need the directory, and they report their own errors.
    with contextlib.suppress(OSError):
        fallback.mkdir(mode=0o700)
        tempfile.tempdir = os.environ["TMPDIR"] = str(fallback.absolute())
