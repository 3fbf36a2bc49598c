"""A backup destination in an S3-compatible bucket."""

from __future__ import annotations

import contextlib
import os
import secrets
import tempfile
from pathlib import Path
from typing import TYPE_CHECKING, Any

from pyarrow import fs

from dsdb_cli.errors import ShellError
from dsdb_cli.scratch import scratch_directory
from dsdb_tools.backup.files import leases
from dsdb_tools.backup.files.aws_settings import resolve_settings
from dsdb_tools.backup.files.backup_files import BackupFiles, name_file_in_errors
from dsdb_tools.backup.files.s3_errors import S3Error, parse_error

if TYPE_CHECKING:
    from collections.abc import Callable, Iterable, Iterator, Mapping
    from contextlib import AbstractContextManager
    from typing import BinaryIO

    from dsdbd.text.bucket_address import BucketAddress

_LOCK = "writing."
"""The name prefix of the lease file that locks the bucket path while a backup runs. A random suffix follows it."""
_TIMEOUT_S = 60.0
_CHUNK_BYTES = 1 << 20
_ERROR_BYTES = 16_384
"""The size of the byte range requested to obtain an S3 error response.

The S3 library reads the error into the buffer of the requested range, so the range must be large enough to hold it.
"""


class BucketFull(ShellError):
    """The S3 service has no space left, or the bucket has reached its quota."""


class BucketFiles(BackupFiles):
    """The objects under a path in an S3 bucket. The service creates each object atomically.

    The S3 library finds the credentials as AWS tools do; ``aws_settings`` resolves the other settings.
    """

    keeps_content = True

    def __init__(self, address: BucketAddress) -> None:
        super().__init__(str(address))
        self._root = f"{address.bucket}/{address.path}".rstrip("/")
        self._lock = ""
        self._settings = settings = resolve_settings(address, os.environ)
        with self._explained():
            self._system = fs.S3FileSystem(
                region=settings.region or None,
                scheme=settings.scheme or None,
                endpoint_override=settings.endpoint or None,
                tls_ca_file_path=settings.ca_bundle or None,
                request_timeout=_TIMEOUT_S,
                # Background writes would buffer unsent data in memory without a limit.
                background_writes=False,
            )

    def names(self) -> list[str]:
        """Return the names of the top-level objects and directories."""
        return [info.base_name for info in self._listed("")]

    def sizes(self) -> dict[str, int]:
        """Return the size of every object in a subdirectory, by path."""
        files = (info for info in self._listed("", recursive=True) if info.type is fs.FileType.File)
        sizes = {info.path[len(self._root) + 1 :]: info.size for info in files}
        return {path: size_bytes for path, size_bytes in sizes.items() if "/" in path}

    def read(self, path: str) -> bytes:
        """Return the contents of a small object."""
        with self._explained(path), self._system.open_input_stream(self._at(path)) as source:
            return bytes(source.read())

    def write(self, path: str, content: bytes) -> None:
        """Upload a small object."""
        with self.create(path) as target:
            target.write(content)

    @contextlib.contextmanager
    def create(self, path: str) -> Iterator[BinaryIO]:
        """Open a new S3 object for writing.

        Raises ShellError if another backup has taken over the destination's lock.
        """
        if not self.is_locked():
            raise ShellError(
                f"this backup stalled for more than {leases.EXPIRY_S / 60:.0f} minutes, so its lock on "
                f"{self.place} expired and another backup has taken over; run the backup again"
            )
        with self._explained():
            target: Any = self._system.open_output_stream(self._at(path))
            try:
                yield target
                target.close()
            except BaseException:
                # Close the stream to free its buffers. Closing uploads the partial object, so delete it afterwards.
                with contextlib.suppress(OSError):
                    target.close()
                with contextlib.suppress(OSError):
                    self._system.delete_file(self._at(path))
                raise

    def rename(self, path: str, new_path: str) -> None:
        """Rename a top-level object by copying it and deleting the original."""
        # Avoid ``move``, which fails if a full bucket rejects the directory marker. ``_deleting`` ignores that failure.
        with self._explained(path):
            self._system.copy_file(self._at(path), self._at(new_path))
        self.remove([path])

    def remove(self, paths: Iterable[str]) -> None:
        """Remove objects, and any directories that become empty."""
        directories = set()
        for path in paths:
            with self._deleting(path):
                self._system.delete_file(self._at(path))
            if "/" in path:
                directories.add(path.split("/", 1)[0])
        for name in sorted(directories):
            if not any(info.type is fs.FileType.File for info in self._listed(name, recursive=True)):
                self.remove_tree(name)

    def remove_tree(self, name: str) -> None:
        """Remove a top-level directory and all objects in it."""
        with self._deleting(name):
            self._system.delete_dir(self._at(name))

    @contextlib.contextmanager
    def _deleting(self, path: str) -> Iterator[None]:
        """Return a context manager that ignores the harmless errors of deleting an S3 object.

        The object may be missing, or a full bucket may reject the empty directory marker that the S3 library writes
        after a deletion.
        """
        with self._explained(path), contextlib.suppress(FileNotFoundError):
            try:
                yield
            except OSError as error:
                failure = parse_error(str(error))
                if not (failure.is_full and failure.operation == "PutObject"):
                    raise

    @contextlib.contextmanager
    def near(self, paths: Iterable[str]) -> Iterator[Mapping[str, Path]]:
        """Download the files to a temporary directory, and yield their local paths. This needs local disk space."""
        # Avoid /tmp, which may be backed by memory.
        parent = os.environ.get("TMPDIR") or ("/var/tmp" if os.access("/var/tmp", os.W_OK) else None)  # noqa: S108
        with tempfile.TemporaryDirectory(prefix="dsdb-bucket-", dir=parent or scratch_directory()) as scratch:
            copies = {path: Path(scratch) / str(number) for number, path in enumerate(paths)}
            for path, copy in copies.items():
                with contextlib.suppress(FileNotFoundError):
                    self._fetch(path, copy)
            yield copies

    def _fetch(self, path: str, copy: Path) -> None:
        with (
            self._explained(path),
            self._system.open_input_stream(self._at(path)) as source,
            name_file_in_errors(copy),
            copy.open("wb") as target,
        ):
            while piece := source.read(_CHUNK_BYTES):
                target.write(piece)

    @contextlib.contextmanager
    def locked(self) -> Iterator[None]:
        """Lock the bucket path against other backups by writing a lease file.

        Two backups that start together may both fail, but never both succeed. Each backup writes its own lease and then
        lists the other leases, relying on read-after-write consistency. Only the S3 service's clock determines a
        lease's age. The holder renews its lease and checks it before writing each file, because another backup may take
        over from a stalled process.
        """
        lock = _LOCK + secrets.token_hex(8)
        with self._lease(lock):
            if self._current_leases(lock, lambda name: name.startswith(_LOCK)):
                raise ShellError(f"another backup is being written to {self.place}; wait for it to finish")
            self._lock = lock
            try:
                yield
            finally:
                self._lock = ""

    def is_locked(self) -> bool:
        """Return True unless another backup has taken over this backup's lock on the bucket path."""
        return not self._lock or self._info(self._lock).type is fs.FileType.File

    @contextlib.contextmanager
    def protect(self, name: str) -> Iterator[str]:
        """Mark a backup file as being read by writing a lease file, which requires write access to the bucket."""
        with contextlib.ExitStack() as stack:
            problem = ""
            try:
                stack.enter_context(self._lease(leases.reader_lease(name)))
            except ShellError as error:
                problem = error.message
            yield problem

    def protected(self, names: Mapping[str, str]) -> set[str]:
        """Return the backup files that are being read, as shown by an unexpired lease file."""
        current = map(leases.parse_reader_lease, self._current_leases(self._lock, leases.parse_reader_lease))
        return {lease[0] for lease in current if lease is not None} & names.keys()

    def is_full(self, error: BaseException) -> bool:
        """Return True if the error means that the S3 service has rejected an object for lack of space."""
        return isinstance(error, BucketFull)

    def _lease(self, name: str) -> AbstractContextManager[None]:
        return leases.held(lambda: self.write(name, b""), lambda: self.remove([name]))

    def _current_leases(self, lock: str, is_wanted: Callable[[str], object]) -> list[str]:
        """Return the names of the bucket's unexpired lease files that ``is_wanted`` selects, and remove expired ones.

        The modification time of this backup's own lease file, ``lock``, serves as the S3 service's current time.
        """
        renewed = {info.base_name: info.mtime for info in self._listed("")}
        if lock not in renewed:
            raise ShellError(f"this backup has lost its lock on {self.place}: run it again")
        wanted = [name for name in renewed if name != lock and is_wanted(name)]
        expired = [name for name in wanted if (renewed[lock] - renewed[name]).total_seconds() >= leases.EXPIRY_S]
        self.remove(expired)
        return [name for name in wanted if name not in expired]

    # --- S3 requests

    def _at(self, path: str) -> str:
        return f"{self._root}/{path}" if path else self._root

    def _info(self, path: str) -> Any:
        with self._explained(path):
            return self._system.get_file_info(self._at(path))

    def _listed(self, path: str, *, recursive: bool = False) -> list[Any]:
        # ``allow_not_found`` would also hide that the bucket does not exist.
        with contextlib.suppress(FileNotFoundError), self._explained():
            return list(self._system.get_file_info(fs.FileSelector(self._at(path), recursive=recursive)))
        return []

    @contextlib.contextmanager
    def _explained(self, path: str = "") -> Iterator[None]:
        """Convert S3 errors to a ShellError that includes the reason. ``path`` is the affected object."""
        try:
            yield
        except OSError as error:
            if error.errno is not None:
                raise
            failure = parse_error(str(error))
            if failure.has_no_reason:
                failure = self._failure_of_listing() or (path and self._failure_of_get(path)) or failure
            kind = BucketFull if failure.is_full else ShellError
            raise kind(f"{self.place}: {failure.explain(self._settings.endpoint)}") from error

    def _failure_of_listing(self) -> S3Error | None:
        """List the destination and return the error, if any.

        This detects wrong credentials or a wrong region or account.
        """
        try:
            self._system.get_file_info(fs.FileSelector(self._root, allow_not_found=True))
        except OSError as error:
            return parse_error(str(error))
        return None

    def _failure_of_get(self, path: str) -> S3Error | None:
        """Retry a failed object request as a GET, because the GET error response includes the reason.

        The S3 library cannot always parse that response, because it pads the response with stale data from its buffer.
        """
        from pyarrow import ArrowInvalid, dataset

        # Opening the object as a Parquet fragment of known size is the only way to make the S3 library send a GET
        # without a HEAD before it.
        fragment = dataset.ParquetFileFormat().make_fragment(self._at(path), self._system, file_size=_ERROR_BYTES)
        try:
            fragment.ensure_complete_metadata()
        except (OSError, ArrowInvalid) as error:
            failure = parse_error(str(error))
            if failure.operation and failure.code != "NoSuchKey" and not failure.has_no_reason:
                return failure
        return None
