"""Unpacks zip, tar, xz and bzip2 files into a temporary folder, within a size limit.

Tables are read several times, and Parquet files and workbooks need random access, so archives are not streamed.
"""

from __future__ import annotations

import errno
import re
import shutil
import stat
import subprocess
import sys
import tarfile
import tempfile
import weakref
import zipfile
import zlib
from contextlib import suppress
from importlib import import_module
from pathlib import Path
from typing import IO, Any

from dsdb_cli.importing.kinds import check_depth
from dsdb_cli.importing.source import SourceError
from dsdb_cli.scratch import scratch_directory

ALWAYS_ALLOWED_BYTES = 250_000_000
MAX_ZIP_RATIO = 200
MAX_RATIO = 1_000
"""The limit for formats other than zip, because xz compresses regular measurements much better."""
MAX_FILES = 100_000
_CHUNK_BYTES = 1 << 20
_ZIP = (b"PK\3\4", b"PK\5\6")
_COMPRESSION_MODULES = {b"\xfd7z": "lzma", b"BZh": "bz2", b"\x1f\x8b\x08": "gzip"}
_CORRUPT: tuple[type[Exception], ...] = (
    zipfile.BadZipFile,
    tarfile.TarError,
    zlib.error,
    EOFError,
    OSError,
    ValueError,
)
with suppress(ImportError):  # Python can be built without lzma and bz2
    _CORRUPT += (import_module("lzma").LZMAError,)
_UNPACK = "unpack it yourself, and import the result"
_CLEANER = "import shutil, sys; sys.stdin.read(); shutil.rmtree(sys.argv[1], ignore_errors=True)"
"""Deletes a folder when its input is closed, which also happens if the import is killed."""


def _head(path: Path) -> bytes:
    with path.open("rb") as file:
        return file.read(16)


def _open(path: Path) -> Any:
    module = _COMPRESSION_MODULES.get(_head(path)[:3])
    try:
        return import_module(module).open(path) if module else path.open("rb")
    except ImportError as error:
        raise SourceError(f"This Python has no {module} module. To import {path}, {_UNPACK}.") from error


def _is_tar(path: Path) -> bool:
    with _open(path) as stream:
        return stream.read(tarfile.BLOCKSIZE)[257:265] in (tarfile.POSIX_MAGIC, tarfile.GNU_MAGIC)


class Allowance:
    """Limits the total size of the files in an archive, including the files in any archives inside it."""

    def __init__(self, archive: Path) -> None:
        self._archive = archive
        self._ratio = MAX_ZIP_RATIO if _head(archive).startswith(_ZIP) else MAX_RATIO
        self._max_bytes = max(ALWAYS_ALLOWED_BYTES, self._ratio * archive.stat().st_size)
        self._size_bytes = self._files = 0

    def take(self, size_bytes: int, files: int) -> None:
        """Count files and bytes that are about to be unpacked. Raise SourceError if they exceed the limit."""
        self._size_bytes += size_bytes
        self._files += files
        if self._files > MAX_FILES:
            raise SourceError(f"{self._archive} exceeds the limit of {MAX_FILES:,} files. If you trust it, {_UNPACK}.")
        if self._size_bytes > self._max_bytes:
            raise SourceError(
                f"{self._archive} expands beyond the limit, which is {ALWAYS_ALLOWED_BYTES // 10**6} MB or "
                f"{self._ratio:,} times its size, whichever is larger. If you trust it, {_UNPACK}."
            )


class Unpacker:
    """Owns the temporary files of one import, and deletes them when it is garbage collected or the process exits."""

    def __init__(self) -> None:
        self._root: Path | None = None
        self._origins: list[tuple[Path, str]] = []

    def unpack(self, archive: Path, allowance: Allowance) -> Path:
        """Return a folder with the contents of an archive, or the only file of an xz or bzip2 stream."""
        if self._root is None:
            self._root = Path(tempfile.mkdtemp(prefix="dsdb-import-", dir=scratch_directory())).resolve()
            command = [sys.executable, "-I", "-S", "-c", _CLEANER, str(self._root)]
            cleaner = subprocess.Popen(command, stdin=subprocess.PIPE, start_new_session=True)  # noqa: S603 - our own code
            weakref.finalize(self, _remove, self._root, cleaner)
        target = self._root / str(len(self._origins)) / (archive.stem.removesuffix(".tar").strip(".") or "archive")
        self._origins.append((target, self.shown(str(archive))))
        try:
            if _head(archive).startswith(_ZIP):
                _unzip(archive, target, allowance)
            elif _is_tar(archive):
                _untar(archive, target, allowance)
            else:
                with _open(archive) as stream:
                    _copy(stream, target, allowance)
        except _CORRUPT as error:
            raise _unreadable(archive, error) from error
        return target

    def shown(self, text: str) -> str:
        """Replace the temporary paths in a message with paths such as ``meters.zip/may.csv``."""
        for number in set(re.findall(rf"{re.escape(str(self._root))}/(\d+)/", text)) if self._root else ():
            target, origin = self._origins[int(number)]
            text = text.replace(str(target), origin)
        return text


def _remove(folder: Path, cleaner: subprocess.Popen[bytes]) -> None:
    """Delete a folder without relying on the cleaner, which a service manager may have stopped."""
    shutil.rmtree(folder, ignore_errors=True)
    with cleaner:
        cleaner.kill()


def _unzip(archive: Path, target: Path, allowance: Allowance) -> None:
    target.mkdir(parents=True)
    with zipfile.ZipFile(archive) as members:
        files = [member for member in members.infolist() if not member.filename.endswith(("/", "\\"))]
        # zipfile never returns more than the declared size of a member.
        allowance.take(sum(member.file_size for member in files), len(files))
        for member in files:
            path = _member_path(target, _zip_name(member), is_file=not stat.S_ISLNK(member.external_attr >> 16))
            try:
                with members.open(member) as content:
                    _copy(content, path)
            except RuntimeError as error:
                cause = "is encrypted" if member.flag_bits & 1 else "uses an unsupported compression method"
                raise SourceError(f"{path} {cause}. To import this archive, {_UNPACK}.") from error
            except _CORRUPT as error:
                raise _unreadable(path, error) from error
        for member in set(members.infolist()).difference(files):
            allowance.take(0, 1)
            _add_folder(target, _zip_name(member))


def _zip_name(member: zipfile.ZipInfo) -> str:
    """Return the name of a member. macOS writes UTF-8 without declaring it, and PowerShell writes backslashes."""
    name = member.filename.replace("\\", "/")
    try:
        return name.encode("cp437").decode()
    except UnicodeError:
        return name


def _untar(archive: Path, target: Path, allowance: Allowance) -> None:
    target.mkdir(parents=True)
    with _open(archive) as stream, tarfile.open(fileobj=stream, mode="r:") as members:
        for member in members:
            allowance.take(member.size, 1)
            if member.isdir():
                _add_folder(target, member.name)
            else:
                path = _member_path(target, member.name, is_file=member.isfile())
                content = members.extractfile(member)
                assert content is not None
                _copy(content, path)
        # tarfile stops without an error at a truncated or corrupt header. Reading the rest also verifies the checksum.
        rest = stream.read(_CHUNK_BYTES)
        if not rest or rest.strip(b"\0"):
            raise tarfile.ReadError("the end-of-archive marker is missing")


def _add_folder(target: Path, name: str) -> None:
    """Create a folder even if it has no files, because an InfluxDB directory that lacks one is incomplete."""
    _inside(target, name).mkdir(parents=True, exist_ok=True)


def _inside(target: Path, name: str) -> Path:
    path = target.joinpath(*(part for part in name.split("/") if part != ".."))
    check_depth(target, path.parent)
    return path


def _member_path(target: Path, name: str, *, is_file: bool) -> Path:
    """Return the path to which a member is unpacked. It is always inside ``target``."""
    path = _inside(target, name)
    if not is_file or path.exists():
        cause = "occurs twice in the archive" if is_file else "is a link or a device"
        raise SourceError(f"{path} {cause}. To import this archive, {_UNPACK}.")
    return path


def _copy(content: IO[bytes], path: Path, allowance: Allowance | None = None) -> None:
    path.parent.mkdir(parents=True, exist_ok=True)
    with path.open("xb") as file:
        while chunk := content.read(_CHUNK_BYTES):
            if allowance is not None:
                allowance.take(len(chunk), 0)
            file.write(chunk)


def _unreadable(path: Path, error: Exception) -> SourceError:
    if isinstance(error, OSError) and error.errno in (errno.ENOSPC, errno.EDQUOT):
        return SourceError(
            f"Not enough space to unpack {path} in {scratch_directory()}. Set TMPDIR to a directory with more space."
        )
    if isinstance(error, OSError) and error.errno:
        return SourceError(f"{path} cannot be unpacked: {error.strerror}. To import this archive, {_UNPACK}.")
    return SourceError(f"{path} is corrupt or incomplete: {error}. Copy or download the archive again.")
