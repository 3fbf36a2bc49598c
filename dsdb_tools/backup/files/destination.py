"""Opens the place that a user names."""

from __future__ import annotations

from pathlib import Path
from typing import TYPE_CHECKING

from dsdb_tools.backup.files.local import LocalFiles
from dsdbd.text.bucket_address import is_bucket, parse_bucket

if TYPE_CHECKING:
    from dsdb_tools.backup.files.backup_files import BackupFiles


def open_destination(text: str) -> BackupFiles:
    """The files of a directory, or of ``s3://bucket/path``, whose address was checked before. Raises ShellError."""
    if is_bucket(text):
        # Loaded only where it is needed: it takes longer than the rest of most commands.
        from dsdb_tools.backup.files.bucket import BucketFiles

        return BucketFiles(parse_bucket(text))
    return LocalFiles(Path(text))
