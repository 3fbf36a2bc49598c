"""Writes text files to a zip or tar archive."""

from __future__ import annotations

import io
import tarfile
import time
import zipfile
from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from collections.abc import Mapping
    from pathlib import Path
    from typing import BinaryIO

_TAR = (".tar.gz", ".tgz")


def write_archive(path: Path, file: BinaryIO, texts: Mapping[str, str]) -> None:
    """Write ``texts`` to ``file`` as an archive. ``path`` determines the format and the top-level directory."""
    directory = path.name.split(".")[0] or "report"
    if not path.name.lower().endswith(_TAR):
        with zipfile.ZipFile(file, "w", zipfile.ZIP_DEFLATED) as archive:
            for name, text in texts.items():
                archive.writestr(f"{directory}/{name}", text)
        return
    with tarfile.open(fileobj=file, mode="w:gz") as archive:
        for name, text in texts.items():
            content = text.encode()
            entry = tarfile.TarInfo(f"{directory}/{name}")
            entry.size, entry.mtime = len(content), int(time.time())
            archive.addfile(entry, io.BytesIO(content))
