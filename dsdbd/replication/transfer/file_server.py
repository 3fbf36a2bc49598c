"""The sending side of file transfer: lists a shard's segment files, leases them to the reader, and sends them.

Shard moves, re-replication and backups all use this module. A listing protects its files from compaction and removal
until it is closed, its lease expires or the daemon stops.
"""

from __future__ import annotations

import asyncio
import contextlib
import os
import secrets
import threading
from typing import TYPE_CHECKING

import msgspec
import structlog

from dsdbd import limits
from dsdbd.cluster.load.background_threads import low_priority_executor
from dsdbd.cluster.shard_map import key_of
from dsdbd.errors import NotFound, Overloaded, RequestError, ShardUnavailable
from dsdbd.replication.transfer.messages import FileEntry, Listing, Measure, new_digest, wire_sums
from dsdbd.storage import ShardKey
from dsdbd.storage.blocks.tombstone import encode_tombstones
from dsdbd.storage.segment.file_digest import FILE_CHUNK_BYTES
from dsdbd.storage.shard.discards import Discard, stored_discards
from dsdbd.storage.unreachable import Unreachable

if TYPE_CHECKING:
    import io
    from collections.abc import AsyncGenerator, Collection
    from concurrent.futures import Executor
    from pathlib import Path

    from dsdbd.cluster.clocks.version_clock import VersionClock
    from dsdbd.cluster.local_node import LocalNode
    from dsdbd.cluster.local_store import LocalStore
    from dsdbd.storage import Store
    from dsdbd.storage.shard.shard import Shard

log = structlog.get_logger("transfer")
_READERS = 2
"""The number of threads that read file chunks for other nodes."""
_LISTERS = 2
"""The number of threads that flush a shard's head before it is copied. Reads and writes continue during the flush."""
_MAX_LISTED_DIGEST_BYTES = 32 << 20
"""The size limit for the anti-entropy digests that are sent with the list of a shard's files in a transfer.

The receiver computes any digests that do not fit.
"""


class _OpenListing(msgspec.Struct):
    """A list of a shard's files that are protected from deletion while another node copies them.

    Closing ``held`` releases the files.
    """

    held: contextlib.ExitStack
    paths: list[Path]
    entries: tuple[FileEntry, ...]
    tombstones: bytes
    discards: tuple[Discard, ...]
    timer: asyncio.TimerHandle | None = None
    readers: int = 0
    closed: bool = msgspec.field(default=False)


class FileServer:
    """Serves shard files to other nodes and manages their leases. Must be used on the event loop."""

    def __init__(self, node: LocalNode, storage: LocalStore, clock: VersionClock) -> None:
        self._node = node
        self._storage = storage
        self._clock = clock
        self._open: dict[str, _OpenListing] = {}
        self._opening = 0
        self._closing: set[asyncio.Task[None]] = set()
        self._reading = low_priority_executor(_READERS, "dsdb-copy")
        self._listing = low_priority_executor(_LISTERS, "dsdb-copy")

    async def list_files(self, shard_id: int, *, must_flush: bool = True) -> Listing:
        """Flush a shard's head and list its files, which are retained until ``close`` is called.

        The listing is empty if this node owns the shard but has no data for it. Raises ShardUnavailable if this node
        has no replica, Overloaded if too many listings are open, or OSError.
        """
        store, place = self._storage.require(), self._node.shards.get(shard_id)
        if place is None:
            raise ShardUnavailable(
                f"shard {shard_id} is not in this node's metadata: it was either dropped or created very recently"
            )
        if store.shard(shard_id) is None:
            if self._node.data_id not in place.shard.owners:
                raise ShardUnavailable(f"this node has no replica of shard {shard_id}")
            return Listing("", (), encode_tombstones(()))
        if len(self._open) + self._opening >= limits.MAX_FILE_LISTINGS:
            raise Overloaded(f"{limits.MAX_FILE_LISTINGS} shards are already being copied from this node; retry later")
        key = key_of(place)
        self._opening += 1
        try:
            found = await asyncio.get_running_loop().run_in_executor(
                self._listing, _hold_files, store, key, *place.group.digest_range, must_flush
            )
        finally:
            self._opening -= 1
        token = secrets.token_hex(16)
        self._open[token] = found
        self._start_lease(token, found)
        return Listing(token, found.entries, found.tombstones, self._clock.last, found.discards)

    async def read(self, token: str, index: int, offset: int) -> AsyncGenerator[bytes, None]:
        """Yield a file's bytes in chunks from ``offset``, then its digest. Raises NotFound, RequestError or OSError."""
        found = self._open.get(token)
        if found is None or found.closed or not 0 <= index < len(found.entries):
            raise NotFound("the file listing has expired or was closed; request a new listing")
        size = found.entries[index].size_bytes
        if not 0 <= offset <= size:
            raise RequestError(f"offset {offset} is out of range for a file of {size} bytes")
        self._stop_lease(found)
        try:
            async for piece in file_chunks(found.paths[index], size, offset, self._reading):
                yield piece
        except FileNotFoundError:
            raise NotFound("the shard has left this node since its files were listed; request a new listing") from None
        finally:
            found.readers -= 1
            self._start_lease(token, found)

    def size_of(self, token: str, index: int) -> int:
        """Return the size in bytes of a listed file. Raises NotFound."""
        found = self._open.get(token)
        if found is None or not 0 <= index < len(found.entries):
            raise NotFound("the file listing has expired or was closed; request a new listing")
        return found.entries[index].size_bytes

    async def close(self, token: str) -> None:
        """Release the shard files that ``list_files`` retained under ``token``. An unknown token is ignored."""
        found = self._open.pop(token, None)
        if found is None:
            return
        found.closed = True
        if found.timer is not None:
            found.timer.cancel()
        await asyncio.to_thread(found.held.close)

    async def sizes(self, shard_ids: Collection[int], measure: Measure = Measure.EVERYTHING) -> dict[int, int]:
        """Return the size in bytes of the given local shards, or of all if ``shard_ids`` is empty. Raises OSError."""
        store = self._storage.require()
        wanted = [shard for shard in store.shards() if not shard_ids or shard.shard_id in shard_ids]

        def size_of(shard: Shard) -> int:
            if measure is Measure.EVERYTHING:
                return tree_bytes(shard.directory) + shard.head_bytes
            if measure is Measure.NEEDED:
                with contextlib.suppress(Unreachable):  # A shard on a missing disk has the size 0.
                    return store.needed_bytes(shard)
            if measure is Measure.FLUSHED and shard.head_bytes:
                with contextlib.suppress(OSError):  # A full disk is a usual reason for setting a size limit.
                    store.flush(shard.shard_id)
            return shard.sizes(count_series=False).file_bytes

        return await asyncio.to_thread(lambda: {one.shard_id: size_of(one) for one in wanted})

    def _stop_lease(self, found: _OpenListing) -> None:
        found.readers += 1
        if found.timer is not None:
            found.timer.cancel()
            found.timer = None

    def _start_lease(self, token: str, found: _OpenListing) -> None:
        """Start the timer that releases a shard's retained files if the node that copies them disappears.

        The timer is not started while a read is in progress.
        """
        if found.readers or found.closed:
            return
        loop = asyncio.get_running_loop()
        found.timer = loop.call_later(limits.FILE_LISTING_LEASE_S, self._expire, token)

    def _expire(self, token: str) -> None:
        log.info("copy lease expired, segment files released")
        task = asyncio.get_running_loop().create_task(self.close(token))
        self._closing.add(task)
        task.add_done_callback(self._closing.discard)


def _hold_files(store: Store, key: ShardKey, start_ns: int, end_ns: int, must_flush: bool) -> _OpenListing:
    """List and pin the files of a shard. Blocks while the head is flushed."""
    with contextlib.ExitStack() as stack:
        replica = store.make_replica(key, start_ns, end_ns)
        listing = stack.enter_context(replica.files(must_flush=must_flush))
        discards = tuple(stored_discards(replica.shard.state))
        paths = [one.path for one in listing.files]
        entries, left_bytes = [], _MAX_LISTED_DIGEST_BYTES
        for one in listing.files:
            known = None if one.sums is None or left_bytes < 0 else wire_sums(one.sums)
            left_bytes -= 0 if known is None else len(known.places) + len(known.sums)
            written_ns = one.path.stat().st_mtime_ns
            entries.append(FileEntry(one.measurement, one.path.name, one.size_bytes, one.rows, written_ns, known))
        return _OpenListing(stack.pop_all(), paths, tuple(entries), encode_tombstones(listing.tombstones), discards)


class _FileReader:
    """Reads a file from the start to compute its digest, even if only the part after an offset is sent.

    All methods block. The lock prevents the descriptor from being closed while a cancelled read is still using it.
    """

    def __init__(self, path: Path) -> None:
        self._path = path
        self._lock = threading.Lock()
        self._file: io.FileIO | None = None
        self._digest = new_digest()
        self._at = 0
        self._closed = False

    def next(self, end: int) -> bytes:
        """Return the next chunk, reading no further than offset ``end``. Raises OSError."""
        with self._lock:
            if self._closed:
                raise OSError(f"{self._path} is closed")
            if self._file is None:
                self._file = self._path.open("rb", buffering=0)
            data = self._file.read(min(FILE_CHUNK_BYTES, end - self._at))
            if not data:
                raise OSError(f"{self._path} was truncated while it was being read")
            self._at += len(data)
            self._digest.update(data)
            return data

    def skip(self, offset: int) -> None:
        """Read up to ``offset`` only to update the digest. Raises OSError."""
        while self._at < offset:
            self.next(offset)

    def digest(self) -> bytes:
        """Return the digest of the bytes read so far."""
        return self._digest.digest()

    def close(self) -> None:
        """Close the file. Any later read raises an error."""
        with self._lock:
            self._closed = True
            if self._file is not None:
                self._file.close()


async def file_chunks(
    path: Path, size_bytes: int, offset: int, threads: Executor | None = None
) -> AsyncGenerator[bytes, None]:
    """Yield a file in chunks from ``offset``, then its digest. ``threads`` reads one chunk ahead."""
    loop, file = asyncio.get_running_loop(), _FileReader(path)
    reading: asyncio.Future[bytes] | None = None
    try:
        await loop.run_in_executor(threads, file.skip, offset)
        at = offset
        while at < size_bytes:
            data = await (reading or loop.run_in_executor(threads, file.next, size_bytes))
            at += len(data)
            reading = loop.run_in_executor(threads, file.next, size_bytes) if at < size_bytes else None
            yield data
        yield file.digest()
    finally:
        if reading is not None:
            # Retrieve any exception, because the read will never be awaited.
            reading.add_done_callback(lambda done: done.cancelled() or done.exception())
        _ = loop.run_in_executor(None, file.close)


def tree_bytes(directory: Path) -> int:
    """Return the total size of the files under a directory, ignoring files that are deleted concurrently."""
    total = 0
    for parent, _, names in os.walk(directory):
        for name in names:
            with contextlib.suppress(OSError):
                total += os.stat(os.path.join(parent, name)).st_size  # noqa: PTH116,PTH118 - thousands of files
    return total
