"""A path in a bucket with backups, by the protocol of S3."""

from __future__ import annotations

import contextlib
import os
import re
import secrets
import tempfile
import threading
from datetime import timedelta
from pathlib import Path
from typing import TYPE_CHECKING, Any

from pyarrow import fs

from dsdb_cli.errors import ShellError
from dsdbd.backup.files.backup_files import BackupFiles

if TYPE_CHECKING:
    from collections.abc import Iterable, Iterator, Mapping
    from typing import BinaryIO

    from dsdbd.text.bucket_address import BucketAddress

_LOCK = "writing."
"""Start of the name of a lock, which goes on with a random number."""
_RENEW_S = 60.0
_LOCK_ENDS = timedelta(minutes=10)
"""A lock that was not renewed for so long, by the clock of the service, belongs to a program that is gone."""
_TIMEOUT_S = 60.0
_PIECE_BYTES = 1 << 20
_AWS_ERROR = re.compile(r"(?>.*?AWS Error )([A-Z_]++)(?>.*? operation: )(.*?)(?: \(Request ID.*)?", re.DOTALL)
_ADVICE = {
    "NO_SUCH_BUCKET": "there is no such bucket: make it, or correct the name",
    "ACCESS_DENIED": "the credentials do not allow it: let them list, read, write and delete there",
    "INVALID_ACCESS_KEY_ID": "the service does not know the access key: check AWS_ACCESS_KEY_ID or ~/.aws/credentials",
    "SIGNATURE_DOES_NOT_MATCH": "the secret key is wrong: check AWS_SECRET_ACCESS_KEY or ~/.aws/credentials",
    "NETWORK_CONNECTION": "the service does not answer: check endpoint_override, scheme and region of the address",
}


class BucketFiles(BackupFiles):
    """The objects below a path of a bucket. The service makes each object appear whole or not at all.

    Credentials and what the address leaves out come from where AWS tools take them: AWS_ACCESS_KEY_ID,
    AWS_SECRET_ACCESS_KEY, AWS_PROFILE, ~/.aws and so on.
    """

    keeps_content = True

    def __init__(self, address: BucketAddress) -> None:
        super().__init__(str(address))
        self._root = f"{address.bucket}/{address.path}".rstrip("/")
        self._lock = ""
        # Without a region the library asks the network for one, which only Amazon's own service needs.
        region = address.region or (os.environ.get("AWS_REGION", "us-east-1") if address.endpoint else None)
        with self._explained():
            self._system = fs.S3FileSystem(
                region=region,
                scheme=address.scheme or None,
                endpoint_override=address.endpoint or None,
                request_timeout=_TIMEOUT_S,
                # What is not sent yet would be held in memory without a limit.
                background_writes=False,
            )

    def names(self) -> list[str]:
        """Names at the top."""
        return [info.base_name for info in self._listed("")]

    def sizes(self) -> dict[str, int]:
        """Size of every file in a directory."""
        files = (info for info in self._listed("", recursive=True) if info.type is fs.FileType.File)
        sizes = {info.path[len(self._root) + 1 :]: info.size for info in files}
        return {path: size_bytes for path, size_bytes in sizes.items() if "/" in path}

    def read(self, path: str) -> bytes:
        """The content of a small file."""
        with self._explained(), self._system.open_input_stream(self._at(path)) as source:
            return bytes(source.read())

    def write(self, path: str, content: bytes) -> None:
        """Write a small file."""
        with self.create(path) as target:
            target.write(content)

    @contextlib.contextmanager
    def create(self, path: str) -> Iterator[BinaryIO]:
        """As for all places. Raises ShellError where another backup has taken the lock."""
        if not self.is_locked():
            raise ShellError(
                f"another backup has begun to write to {self.place}, because this one stood still for more than "
                f"{_LOCK_ENDS.seconds // 60} minutes: run it again"
            )
        with self._explained():
            target: Any = self._system.open_output_stream(self._at(path))
            try:
                yield target
                target.close()
            except BaseException:
                # Closing stores what was written so far, and without it the memory of the process keeps it.
                with contextlib.suppress(OSError):
                    target.close()
                with contextlib.suppress(OSError):
                    self._system.delete_file(self._at(path))
                raise

    def rename(self, path: str, new_path: str) -> None:
        """Rename a file at the top."""
        with self._explained():
            self._system.move(self._at(path), self._at(new_path))

    def remove(self, paths: Iterable[str]) -> None:
        """Remove files and directories that become empty."""
        directories = set()
        with self._explained():
            for path in paths:
                with contextlib.suppress(FileNotFoundError):
                    self._system.delete_file(self._at(path))
                if "/" in path:
                    directories.add(path.split("/", 1)[0])
        for name in sorted(directories):
            if not any(info.type is fs.FileType.File for info in self._listed(name, recursive=True)):
                self.remove_tree(name)

    def remove_tree(self, name: str) -> None:
        """Remove a directory at the top."""
        with self._explained(), contextlib.suppress(FileNotFoundError):
            self._system.delete_dir(self._at(name))

    @contextlib.contextmanager
    def near(self, paths: Iterable[str]) -> Iterator[Mapping[str, Path]]:
        """Copies of the files, for which this machine needs the space."""
        # Not /tmp, which may be memory.
        parent = os.environ.get("TMPDIR") or ("/var/tmp" if Path("/var/tmp").is_dir() else None)  # noqa: S108
        with tempfile.TemporaryDirectory(prefix="dsdb-bucket-", dir=parent) as scratch:
            copies = {path: Path(scratch) / str(number) for number, path in enumerate(paths)}
            for path, copy in copies.items():
                with contextlib.suppress(FileNotFoundError):
                    self._fetch(path, copy)
            yield copies

    def _fetch(self, path: str, copy: Path) -> None:
        with self._explained(), self._system.open_input_stream(self._at(path)) as source, copy.open("wb") as target:
            while piece := source.read(_PIECE_BYTES):
                target.write(piece)

    @contextlib.contextmanager
    def locked(self) -> Iterator[None]:
        """As for all places. Two that begin at the same moment may both be refused, never both admitted.

        Each writes its own lock first and then looks for others, and the service lists what was written before. The
        clock of the service alone decides how old a lock is. Its holder renews it, and looks for it before it writes a
        file, because another may take over from a program that stood still.
        """
        lock = _LOCK + secrets.token_hex(8)
        self._renew(lock)
        stop = threading.Event()
        renewal = threading.Thread(target=self._keep, args=(lock, stop), name="dsdb-backup-lock", daemon=True)
        try:
            now = self._info(lock).mtime
            for info in self._listed(""):
                if info.base_name.startswith(_LOCK) and info.base_name != lock:
                    if now - info.mtime < _LOCK_ENDS:
                        raise ShellError(f"another backup is being written to {self.place}; wait for it to end")
                    self.remove([info.base_name])
            renewal.start()
            self._lock = lock
            yield
        finally:
            self._lock = ""
            stop.set()
            if renewal.ident is not None:
                renewal.join()
            self.remove([lock])

    def is_locked(self) -> bool:
        """Whether no other backup has taken the lock from this one."""
        return not self._lock or self._info(self._lock).type is fs.FileType.File

    def _keep(self, lock: str, stop: threading.Event) -> None:
        while not stop.wait(_RENEW_S):
            # Where it fails it is tried again a minute later.
            with contextlib.suppress(OSError, ShellError):
                self._renew(lock)

    def _renew(self, lock: str) -> None:
        with self.create(lock) as target:
            target.write(b"A backup is being written here.\n")

    # --- the service

    def _at(self, path: str) -> str:
        return f"{self._root}/{path}" if path else self._root

    def _info(self, path: str) -> Any:
        with self._explained():
            return self._system.get_file_info(self._at(path))

    def _listed(self, path: str, *, recursive: bool = False) -> list[Any]:
        selector = fs.FileSelector(self._at(path), allow_not_found=True, recursive=recursive)
        with self._explained():
            return list(self._system.get_file_info(selector))

    @contextlib.contextmanager
    def _explained(self) -> Iterator[None]:
        """Turn errors of the service into sentences that name the place and what to do."""
        try:
            yield
        except OSError as error:
            if error.errno is not None:
                raise
            found = _AWS_ERROR.fullmatch(str(error))
            reason = str(error) if found is None else _ADVICE.get(found[1], f"{found[1]}: {found[2]}")
            raise ShellError(f"{self.place}: {reason}") from error
