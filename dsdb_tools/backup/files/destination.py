"""Opens the backup destination that the user specified."""

from __future__ import annotations

from pathlib import Path
from typing import TYPE_CHECKING

from dsdb_tools.backup.files.local import LocalFiles
from dsdbd.text.bucket_address import is_bucket, parse_bucket

if TYPE_CHECKING:
    from dsdb_tools.backup.files.backup_files import BackupFiles


def open_destination(text: str) -> BackupFiles:
    """Open a directory or an already validated ``s3://bucket/path`` address. Raises ShellError."""
    if is_bucket(text):
        # Imported on demand, because the import takes longer than most commands.
        from dsdb_tools.backup.files.bucket import BucketFiles

        return BucketFiles(parse_bucket(text))
    return LocalFiles(Path(text))
