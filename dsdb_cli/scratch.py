"""Finds a directory for temporary files, even in a container whose file system is read-only."""

from __future__ import annotations

import os
import tempfile

from dsdb_cli.errors import ShellError

_SHARED_MEMORY = "/dev/shm"  # noqa: S108 - only used through the tempfile module
"""Docker and Kubernetes mount a small, writable file system here, even if the root file system is read-only."""


def scratch_directory() -> str:
    """Return a writable directory for temporary files. Raises ShellError if there is none."""
    try:
        return tempfile.gettempdir()
    except FileNotFoundError as error:
        if os.access(_SHARED_MEMORY, os.W_OK):
            return _SHARED_MEMORY
        raise ShellError(
            f"This command needs temporary files, but /tmp, the current directory and {_SHARED_MEMORY} are not "
            "writable. Set TMPDIR to a writable directory."
        ) from error
