"""Builds the import command that error messages suggest for a directory that the daemon cannot use.

This module performs no I/O.
"""

from __future__ import annotations

import shlex
from pathlib import PurePath


def import_command(data_dir: PurePath | str, wal_dir: PurePath | str | None = None) -> str:
    """Return the command that imports the points from a data directory.

    Importing the files of a packaged installation requires root.
    """
    data = PurePath(data_dir)
    is_found = wal_dir is None or (data.name == "data" and PurePath(wal_dir) == data.with_name("wal"))
    flags = [] if is_found else ["-wal-dir", str(wal_dir)]
    return shlex.join(["sudo", "dsdb", "import", *flags, str(data)])
