"""Unpacks the archive of a shard: a tar file, which is compressed with gzip in a portable backup."""

from __future__ import annotations

import errno
import gzip
import os
import shutil
import tarfile
import tempfile
import zlib
from collections.abc import Iterator
from contextlib import ExitStack
from pathlib import Path
from typing import Any

from dsdb_cli.importing.influxdb_files.shard_files import OpenFile
from dsdb_cli.importing.influxdb_files.write_ahead_log import Report
from dsdb_cli.importing.source import SourceError
from dsdb_cli.scratch import scratch_directory

ARCHIVE_ERRORS = (tarfile.TarError, EOFError, zlib.error, gzip.BadGzipFile)
_CHUNK_BYTES = 1 << 20
_END_BYTES = 2 * tarfile.BLOCKSIZE


def database_and_policy(archive: Path) -> tuple[str, str] | None:
    """Return the database and retention policy of a shard archive, or None if the archive is empty.

    Raises one of ``ARCHIVE_ERRORS`` if the archive cannot be read.
    """
    with open_decompressed(archive) as stream, tarfile.open(fileobj=stream, mode="r|") as members:
        first = members.next()
    if first is None:
        return None
    parts = first.name.split("/")
    if len(parts) < 4:
        raise tarfile.ReadError(f"{first.name} is not a shard file")
    return parts[0], parts[1]


def unpack(archive: Path, opened: ExitStack, report: Report) -> Iterator[OpenFile]:
    """Yield the files of an archive as temporary files, with their original modification times."""
    try:
        with open_decompressed(archive) as stream, tarfile.open(fileobj=stream, mode="r|") as members:
            for member in members:
                if (content := members.extractfile(member)) is not None:
                    file = opened.enter_context(tempfile.TemporaryFile(dir=scratch_directory()))  # noqa: SIM115 - closed by the ExitStack
                    shutil.copyfileobj(content, file, _CHUNK_BYTES)
                    file.seek(0)  # This also flushes the buffer.
                    os.utime(file.fileno(), (member.mtime, member.mtime))
                    yield OpenFile(f"{archive}/{Path(member.name).name}", file)
            # tarfile stops without an error at a truncated or corrupt header.
            stream.read(_CHUNK_BYTES)
            if not _END_BYTES <= stream.tell() - members.offset <= _END_BYTES + tarfile.RECORDSIZE:
                raise tarfile.ReadError("the end-of-archive marker is missing or is followed by unreadable data")
    except ARCHIVE_ERRORS as error:
        report(str(archive), 0, f"the archive is corrupt, and the rest of its contents cannot be read: {error}")
    except OSError as error:
        if error.errno == errno.ENOSPC:
            raise SourceError(
                f"Not enough space to unpack a shard in {scratch_directory()}: {error.strerror}. Set TMPDIR to a "
                "directory with free space of at least twice the size of the largest shard."
            ) from error
        report(str(archive), 0, f"it cannot be read: {error.strerror or error}")


def open_decompressed(archive: Path) -> Any:
    """Open a file of a backup for reading, and decompress it if its name ends in ``.gz``."""
    return gzip.open(archive) if archive.suffix == ".gz" else archive.open("rb")
