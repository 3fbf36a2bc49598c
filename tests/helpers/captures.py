"""Recorded packets and request bodies, stored in the repository as base64."""

from __future__ import annotations

import base64
from pathlib import Path


def read_capture(path: Path) -> bytes:
    """Return the decoded contents of a ``.b64`` file."""
    return base64.b64decode(path.read_text())
