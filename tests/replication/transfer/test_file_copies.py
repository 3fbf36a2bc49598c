"""File transfers between nodes: complete, resumed and corrupt transfers, and the record of copied files."""

from __future__ import annotations

import asyncio
import contextlib
import os
import random
import threading
from concurrent.futures import ThreadPoolExecutor
from typing import TYPE_CHECKING

import msgspec
import numpy as np
import pytest
from aiohttp import web

from dsdbd.cluster.load.background_threads import low_priority_executor
from dsdbd.cluster.rpc.channel import PeerUnreachable
from dsdbd.cluster.rpc.client import PeerClient
from dsdbd.cluster.rpc.message_codec import decode_request, encode
from dsdbd.errors import CorruptData
from dsdbd.model.digest import CELLS, Grid, TimeRanges
from dsdbd.replication.transfer import file_client
from dsdbd.replication.transfer.file_server import file_chunks
from dsdbd.replication.transfer.messages import FileEntry, new_digest, sums_of, wire_sums
from dsdbd.replication.transfer.receiver import _adopt as adopt_file
from dsdbd.replication.transfer.workspace import WORK_DIR, Workspace, remove_leftovers
from dsdbd.storage.segment.file_digest import DIGEST_BYTES, FILE_CHUNK_BYTES, FileSums, digest_of_file
from dsdbd.system.tls.link_security import LinkSecurity
from tests.storage.storage_model import KEY, open_store, put

if TYPE_CHECKING:
    from collections.abc import AsyncIterator
    from pathlib import Path

SIZE = 2 * FILE_CHUNK_BYTES + 12_345
ENTRY = FileEntry("cpu", "00000001.parquet", SIZE, 1)


@pytest.fixture
def original(tmp_path: Path) -> Path:
    path = tmp_path / "original"
    path.write_bytes(random.Random(3).randbytes(SIZE))
    return path


class Owner:
    """Serves one file like an owner, and truncates the first response after ``breaks_after`` chunks."""

    def __init__(self, path: Path, breaks_after: int | None = None) -> None:
        self._path = path
        self._breaks_after = breaks_after
        self.offsets: list[int] = []

    async def answer(self, request: web.Request) -> web.StreamResponse:
        offset = int(request.query["offset"])
        self.offsets.append(offset)
        response = web.StreamResponse()
        response.content_length = SIZE - offset + DIGEST_BYTES
        await response.prepare(request)
        left, self._breaks_after = self._breaks_after, None
        async with contextlib.aclosing(file_chunks(self._path, SIZE, offset)) as pieces:
            async for piece in pieces:
                if left == 0:
                    assert request.transport is not None
                    request.transport.close()
                    break
                left = None if left is None else left - 1
                await response.write(piece)
        return response


@contextlib.asynccontextmanager
async def serving(owner: Owner | Silent) -> AsyncIterator[tuple[PeerClient, str]]:
    app = web.Application()
    app.router.add_get("/internal/files/token/0", owner.answer)
    runner = web.AppRunner(app, handle_signals=False)
    await runner.setup()
    site = web.TCPSite(runner, "127.0.0.1", 0)
    await site.start()
    peers = PeerClient(LinkSecurity(b"secret"), lambda: ("cluster", "uuid"))
    try:
        yield peers, "127.0.0.1:" + str(runner.addresses[0][1])
    finally:
        await peers.close()
        await runner.cleanup()


async def copy(owner: Owner, target: Path) -> int:
    """Fetch the file and return the number of bytes received. Raises the errors of ``fetch``."""
    came = 0

    async def pace(size_bytes: int) -> None:
        nonlocal came
        came += size_bytes

    async with serving(owner) as (peers, address):
        await file_client.fetch(peers, address, "token", 0, ENTRY, target, pace)
    return came


def test_a_copy_equals_the_owners_file(original: Path, tmp_path: Path) -> None:
    target = tmp_path / "copy.part"
    assert asyncio.run(copy(Owner(original), target)) == SIZE + DIGEST_BYTES
    assert target.read_bytes() == original.read_bytes()


def test_interrupted_copy_resumes_at_offset(original: Path, tmp_path: Path) -> None:
    target, owner = tmp_path / "copy.part", Owner(original, breaks_after=2)
    with pytest.raises(PeerUnreachable):
        asyncio.run(copy(owner, target))
    had = target.stat().st_size
    assert had >= FILE_CHUNK_BYTES
    assert asyncio.run(copy(owner, target)) == SIZE - had + DIGEST_BYTES
    assert owner.offsets == [0, had]
    assert target.read_bytes() == original.read_bytes()


def test_throttled_copy_is_cancelled_when_owner_goes_down(original: Path, tmp_path: Path) -> None:
    async def act() -> None:
        async with serving(Owner(original)) as (peers, address):

            async def pace(_: int) -> None:
                peers.set_down(address, "it is unreachable")
                await asyncio.Event().wait()

            with pytest.raises(PeerUnreachable, match=f"{address} is unreachable"):
                await file_client.fetch(peers, address, "token", 0, ENTRY, tmp_path / "copy.part", pace)

    asyncio.run(act())


@pytest.mark.parametrize("left", [b"not what was there", b"\0" * SIZE, b"longer than the file" * SIZE])
def test_corrupt_partial_file_is_discarded(original: Path, tmp_path: Path, left: bytes) -> None:
    target = tmp_path / "copy.part"
    target.write_bytes(left)
    with contextlib.suppress(CorruptData):
        # An oversized partial file is restarted immediately. Any other corrupt file fails the checksum and is removed.
        asyncio.run(copy(Owner(original), target))
        assert len(left) > SIZE
    if len(left) <= SIZE:
        assert not target.exists()
        asyncio.run(copy(Owner(original), target))
    assert target.read_bytes() == original.read_bytes()


def test_a_complete_partial_file_needs_only_the_digest(original: Path, tmp_path: Path) -> None:
    target = tmp_path / "copy.part"
    target.write_bytes(original.read_bytes())
    assert asyncio.run(copy(Owner(original), target)) == DIGEST_BYTES


def test_the_list_of_copied_files_survives_a_crash(tmp_path: Path) -> None:
    work = Workspace(tmp_path)
    work.open()
    other = FileEntry("cpu", "00000002.parquet", 5, 1)
    assert not work.is_adopted(2, ENTRY)
    work.mark_adopted(2, ENTRY)
    again = Workspace(tmp_path)
    again.open()
    assert again.is_adopted(2, ENTRY)
    assert not again.is_adopted(4, ENTRY), "another node's file of that name is another file"
    assert not again.is_adopted(2, other)
    for entry in (ENTRY, other):
        again.partial_path(2, entry).write_bytes(b"x")
    again.remove_other_parts(2, [other])
    assert list(again.directory.glob("*.part")) == [again.partial_path(2, other)]
    (again.directory / "taken.json").write_bytes(b"\xff torn")
    damaged = Workspace(tmp_path)
    damaged.open()
    assert not damaged.is_adopted(2, ENTRY), "it is copied once more"


def test_file_digest_depends_on_content_not_chunking(original: Path) -> None:
    whole, choose = original.read_bytes(), random.Random(4)

    def digest_of(data: bytes, most: int) -> bytes:
        digest, at = new_digest(), 0
        while at < len(data):
            step = choose.randrange(1, most)
            digest.update(data[at : at + step])
            at += step
        return digest.digest()

    wanted = digest_of(whole, 3 * FILE_CHUNK_BYTES)
    assert len(wanted) == DIGEST_BYTES
    assert {digest_of(whole, most) for most in (5_000, FILE_CHUNK_BYTES, 3 * FILE_CHUNK_BYTES)} == {wanted}
    swapped = whole[FILE_CHUNK_BYTES : 2 * FILE_CHUNK_BYTES] + whole[:FILE_CHUNK_BYTES] + whole[2 * FILE_CHUNK_BYTES :]
    others = [swapped, whole[:-1], whole + b"\0", whole[: 2 * FILE_CHUNK_BYTES], whole[:99] + b"\0" + whole[100:], b""]
    found = {digest_of(other, FILE_CHUNK_BYTES) for other in others}
    assert len(found) == len(others) and wanted not in found
    assert digest_of(b"\0" * FILE_CHUNK_BYTES, 9_000) != digest_of(b"\0" * (FILE_CHUNK_BYTES + 1), 9_000)


def test_only_partial_files_of_unwanted_copies_are_removed(tmp_path: Path) -> None:
    for shard_id, name in ((7, "whole.parquet"), (8, ""), (9, "")):
        shard = tmp_path / "d" / "rp" / str(shard_id)
        (shard / WORK_DIR).mkdir(parents=True)
        (shard / WORK_DIR / "a.part").write_bytes(b"x")
        if name:
            (shard / name).write_bytes(b"x")
    assert remove_leftovers(tmp_path, {9}.__contains__) == 2
    left = sorted(str(path.relative_to(tmp_path / "d" / "rp")) for path in tmp_path.rglob("*") if path.is_file())
    assert left == ["7/whole.parquet", f"9/{WORK_DIR}/a.part"]
    assert not (tmp_path / "d" / "rp" / "8").exists(), "a shard that was never made"


def test_owner_digests_are_reused_only_for_identical_file() -> None:
    cells = np.zeros(CELLS, dtype=np.uint64)
    cells[[3, 700]] = (1 << 63) + 5, 7
    digest = random.Random(5).randbytes(DIGEST_BYTES)
    known = wire_sums(FileSums(digest, TimeRanges(-5, 1 << 60), Grid.of("cpu", cells)))
    entry = decode_request(encode(FileEntry("cpu", "00000001.parquet", SIZE, 1, 2, known)), FileEntry)
    found = sums_of(entry, digest)
    assert found is not None and found.file_digest == digest and found.ranges == TimeRanges(-5, 1 << 60)
    assert (found.grid.cells == cells).all() and found.grid.total == Grid.of("cpu", cells).total
    assert sums_of(entry, digest[::-1]) is None and sums_of(ENTRY, digest) is None
    for wrong in (
        {"format": 99},
        {"sums": known.sums[:-8]},
        {"places": known.places[:-1]},
        {"places": b"\xff\xff\0\0"},
        {"sums": known.sums[:-1]},
    ):
        other = msgspec.structs.replace(known, **wrong)
        assert sums_of(msgspec.structs.replace(entry, known=other), digest) is None


class Silent:
    """Sends the start of a file, sets ``asked``, and then stalls."""

    def __init__(self) -> None:
        self.asked = asyncio.Event()
        self.over = asyncio.Event()

    async def answer(self, request: web.Request) -> web.StreamResponse:
        response = web.StreamResponse()
        response.content_length = SIZE + DIGEST_BYTES
        await response.prepare(request)
        await response.write(b"x" * 100_000)
        self.asked.set()
        await self.over.wait()
        return response


def test_a_cancelled_copy_leaves_no_thread_waiting_for_its_owner(tmp_path: Path) -> None:
    threads = ThreadPoolExecutor(1)

    async def act() -> None:
        owner = Silent()
        async with serving(owner) as (peers, address):
            target = tmp_path / "copy.part"
            copying = asyncio.create_task(file_client.fetch(peers, address, "token", 0, ENTRY, target, never, threads))
            await owner.asked.wait()
            while not threads._threads:
                await asyncio.sleep(0.01)
            copying.cancel()
            with pytest.raises(asyncio.CancelledError):
                await copying
            owner.over.set()
            # A blocked thread would wait for 30 seconds.
            async with asyncio.timeout(25):
                await asyncio.to_thread(threads.shutdown)

    async def never(_: int) -> None:
        raise AssertionError("a whole piece came")

    asyncio.run(act())


def test_stalled_owner_is_treated_as_unreachable(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(file_client, "_IDLE_TIMEOUT_S", 0.2)

    async def act() -> None:
        owner = Silent()
        async with serving(owner) as (peers, address):
            with pytest.raises(PeerUnreachable, match="timed out"):
                await file_client.fetch(peers, address, "token", 0, ENTRY, tmp_path / "copy.part", ignored)
            owner.over.set()

    async def ignored(_: int) -> None:
        pass

    asyncio.run(act())


def test_threads_for_copies_have_low_priority() -> None:
    with low_priority_executor(1, "some") as threads:
        theirs, name = threads.submit(
            lambda: (os.getpriority(os.PRIO_PROCESS, threading.get_native_id()), threading.current_thread().name)
        ).result()
    assert theirs == min(19, os.getpriority(os.PRIO_PROCESS, threading.get_native_id()) + 5)
    assert name.startswith("some")


@pytest.mark.parametrize("damaged", [False, True])
def test_file_corrupted_after_digest_computation_is_rejected(tmp_path: Path, damaged: bool) -> None:
    source, target = open_store(tmp_path / "a"), open_store(tmp_path / "b")
    put(source, 1, [("h1", time_ns, {"f": time_ns / 3, "s": "text" * 9}) for time_ns in range(200)])
    replica, theirs = (store.make_replica(KEY, 0, 1_000) for store in (target, source))
    # Once a shard has been compared, its digests are computed when files are written.
    theirs.digests()
    work = Workspace(replica.shard.directory)
    work.open()
    with theirs.files() as held:
        (one,) = held.files
        assert one.sums is not None
        known = wire_sums(one.sums)
        entry = FileEntry(one.measurement, one.path.name, one.size_bytes, one.rows, 0, known)
        part = work.partial_path(1, entry)
        content = bytearray(one.path.read_bytes())
    if damaged:
        content[len(content) // 3] ^= 0xFF
    part.write_bytes(content)
    digest = digest_of_file(part)
    assert (sums_of(entry, digest) is None) == damaged
    adopt_file(replica, work, 1, entry, part, digest)
    assert work.is_adopted(1, entry) and not part.exists()
    found = [(name, grid.total) for name, grid in replica.digests().items()]
    assert found == ([] if damaged else [(name, grid.total) for name, grid in theirs.digests().items()])
    source.close()
    target.close()
