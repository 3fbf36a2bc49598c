"""The receiving side of file transfer: lists an owner's files, then downloads and verifies each file.

An interrupted download resumes where it stopped. The digest covers the whole file, so corrupt data left by a crash
cannot become part of a shard undetected.
"""

from __future__ import annotations

import asyncio
import contextlib
import os
import socket
import threading
from typing import TYPE_CHECKING

from dsdbd.cluster.rpc.channel import PeerUnreachable
from dsdbd.cluster.rpc.message_codec import decode_response, encode
from dsdbd.errors import CorruptData, DSDBError
from dsdbd.replication.transfer.messages import (
    FileEntry,
    Listing,
    ListRequest,
    Measure,
    SizesRequest,
    SizesResponse,
    new_digest,
)
from dsdbd.storage.segment.file_digest import DIGEST_BYTES, FILE_CHUNK_BYTES

if TYPE_CHECKING:
    from collections.abc import AsyncIterator, Awaitable, Callable, Iterable
    from concurrent.futures import Executor
    from pathlib import Path

    from dsdbd.cluster.rpc.client import PeerClient

_LIST_TIMEOUT_S = 120.0
"""The timeout for listing a shard's files, which is long because the owner first flushes its head."""
_IDLE_TIMEOUT_S = 30.0
"""The idle timeout for a file download. When resuming, the sender first rereads the skipped bytes to hash them."""
_SIZES_TIMEOUT_S = 10.0
_SYNC_BYTES = 16 << 20
"""The number of bytes to download between syncs, so that WAL syncs are not delayed by a large dirty backlog."""


@contextlib.asynccontextmanager
async def listing(peers: PeerClient, address: str, shard_id: int) -> AsyncIterator[Listing]:
    """List a shard's files on an owner, which keeps them from being deleted during the ``with`` block.

    The files lack any rows that the owner cannot flush. Raises PeerUnreachable or the owner's error.
    """
    body = encode(ListRequest(shard_id, must_flush=False))
    raw = await peers.call(address, "POST", "/internal/files", body, timeout_s=_LIST_TIMEOUT_S)
    found = decode_response(raw, Listing, address)
    try:
        yield found
    finally:
        if found.token:
            # If the request fails, the lease expires automatically.
            with contextlib.suppress(DSDBError):
                await peers.call(address, "DELETE", f"/internal/files/{found.token}", timeout_s=_SIZES_TIMEOUT_S)


async def fetch(
    peers: PeerClient,
    address: str,
    token: str,
    index: int,
    entry: FileEntry,
    target: Path,
    pace: Callable[[int], Awaitable[None]],
    threads: Executor | None = None,
) -> bytes:
    """Download a listed file to ``target``, resuming after any existing bytes, and return its digest.

    The end of the file is not yet synced on return. ``pace`` is called with the number of bytes received, and may wait
    to limit the rate. ``threads`` is the executor that receives the data. If the digest does not match, the target is
    removed so that the next attempt starts over, and CorruptData is raised. Also raises PeerUnreachable, OSError or the
    owner's error.
    """
    loop = asyncio.get_running_loop()
    copy = await asyncio.to_thread(_PartialFile, target, entry.size_bytes)
    try:
        left = copy.left_bytes
        path = f"/internal/files/{token}/{index}?offset={copy.size_bytes}"
        # If the owner goes down, pending calls are cancelled. The stream converts the cancellation to an error that
        # identifies the node, but only inside this block.
        async with peers.stream(
            address, "GET", path, timeout_s=_IDLE_TIMEOUT_S, piece_bytes=FILE_CHUNK_BYTES
        ) as stream:
            received, connection = stream.take_over()
            copy.receives_from(address, connection)
            await asyncio.to_thread(copy.take, received)
            left -= len(received)
            while left > 0:
                if connection is None:
                    piece = await anext(stream, b"")
                    if not piece:
                        raise _truncated_error(address)
                    await loop.run_in_executor(threads, copy.take, piece)
                    size_bytes = len(piece)
                else:
                    size_bytes = await loop.run_in_executor(threads, copy.receive, min(left, FILE_CHUNK_BYTES))
                left -= size_bytes
                await pace(size_bytes)
        await pace(len(received))
        whole = await asyncio.to_thread(copy.is_whole)
    finally:
        copy.disconnect()
        # Close the file in a thread, because another thread may still be writing to it after a cancellation.
        _ = loop.run_in_executor(None, copy.close)
    if not whole:
        await asyncio.to_thread(target.unlink, missing_ok=True)
        raise CorruptData(
            f"checksum mismatch in {entry.name} of measurement {entry.measurement!r} received from {address}"
        )
    return copy.digest()


async def sizes_at(
    peers: PeerClient, address: str, shard_ids: Iterable[int] = (), measure: Measure = Measure.EVERYTHING
) -> SizesResponse:
    """Return the sizes of the given shards on a node, or of all its shards if ``shard_ids`` is empty.

    Raises PeerUnreachable or the node's error.
    """
    body = encode(SizesRequest(tuple(shard_ids), measure))
    raw = await peers.call(address, "POST", "/internal/sizes", body, timeout_s=_SIZES_TIMEOUT_S)
    return decode_response(raw, SizesResponse, address)


class _PartialFile:
    """A file being downloaded, with a final size of ``wanted_bytes``.

    Methods that access the file block. The lock prevents a cancelled writer from using a closed file descriptor, which
    may have been reused for a different file.
    """

    def __init__(self, path: Path, wanted_bytes: int) -> None:
        self._file = path.open("ab+", buffering=0)
        self._lock = threading.Lock()
        self._wanted_bytes = wanted_bytes
        self._digest = new_digest()
        self._rest = b""
        self._unsynced_bytes = 0
        self._address = ""
        self._connection: socket.socket | None = None
        self._buffer = memoryview(bytearray(FILE_CHUNK_BYTES))
        self.size_bytes = 0
        if self._file.seek(0, os.SEEK_END) > wanted_bytes:
            self._file.truncate(0)
        while data := os.pread(self._file.fileno(), FILE_CHUNK_BYTES, self.size_bytes):
            self._digest.update(data)
            self.size_bytes += len(data)

    @property
    def left_bytes(self) -> int:
        """The number of bytes still to download, including the digest that follows the file's contents."""
        return self._wanted_bytes - self.size_bytes + DIGEST_BYTES - len(self._rest)

    def receives_from(self, address: str, connection: socket.socket | None) -> None:
        """Set the connection that ``receive`` reads from. The connection is closed together with the file."""
        self._address, self._connection = address, connection
        if connection is not None:
            connection.settimeout(_IDLE_TIMEOUT_S)

    def receive(self, size_bytes: int) -> int:
        """Receive and append ``size_bytes`` bytes, and return the count. Raises PeerUnreachable or OSError."""
        with self._lock:
            received = 0
            while received < size_bytes:
                received += self._receive_some(self._buffer[received:size_bytes])
            self._take(self._buffer[:received])
            return received

    def _receive_some(self, space: memoryview) -> int:
        try:
            received = 0 if self._connection is None else self._connection.recv_into(space)
        except OSError as error:
            raise PeerUnreachable(
                f"the file download from {self._address} failed: {error.strerror or error}", sent=True
            ) from error
        if not received:
            raise _truncated_error(self._address)
        return received

    def take(self, data: bytes) -> None:
        """Append bytes from the stream, which consists of the file contents followed by the digest."""
        with self._lock:
            self._take(memoryview(data))

    def _take(self, data: memoryview) -> None:
        own = data[: self._wanted_bytes - self.size_bytes]
        self._rest += data[len(own) :]
        self._digest.update(own)
        self._write(own)
        if self._unsynced_bytes >= _SYNC_BYTES:
            os.fdatasync(self._file.fileno())
            self._unsynced_bytes = 0

    def _write(self, view: memoryview) -> None:
        """Append to the file. If the file is closed, the resulting ValueError is ignored by the cancelled caller."""
        while view:
            written = self._file.write(view)
            self.size_bytes += written
            self._unsynced_bytes += written
            view = view[written:]

    def is_whole(self) -> bool:
        """Return True if the file is complete and matches the received digest."""
        return self.size_bytes == self._wanted_bytes and self._rest[:DIGEST_BYTES] == self.digest()

    def digest(self) -> bytes:
        """Return the digest of the bytes received so far."""
        return self._digest.digest()

    def disconnect(self) -> None:
        """Shut down the connection to interrupt a blocked ``receive``."""
        if self._connection is not None:
            with contextlib.suppress(OSError):
                self._connection.shutdown(socket.SHUT_RDWR)

    def close(self) -> None:
        with self._lock:
            if self._connection is not None:
                self._connection.close()
            self._file.close()


def _truncated_error(address: str) -> PeerUnreachable:
    return PeerUnreachable(f"the file download from {address} failed: the file stream ended unexpectedly", sent=True)
