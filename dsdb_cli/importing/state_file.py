"""The JSON files that an import leaves for later imports.

They are in the home directory, because the source may be a server or a read-only location.
"""

from __future__ import annotations

import hashlib
import json
import os
from contextlib import suppress
from pathlib import Path


def state_file(key: tuple[str, ...], suffix: str) -> Path:
    """Return the path of the file for a key. Without a home directory, it cannot be written."""
    home = Path("/nonexistent")
    with suppress(RuntimeError):
        home = Path.home()
    return home / ".dsdb_imports" / f"{hashlib.sha256(json.dumps(key).encode()).hexdigest()[:16]}{suffix}"


def save_state(path: Path, document: object) -> None:
    """Replace a file atomically, so that a crash leaves the old or the new version. A failed write is ignored."""
    with suppress(OSError):
        path.parent.mkdir(mode=0o700, exist_ok=True)
        (fresh := path.with_suffix(f".{os.getpid()}")).write_text(json.dumps(document) + "\n", encoding="utf-8")
        fresh.replace(path)
