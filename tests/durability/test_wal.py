"""WAL files and checkpoints across crashes and failed syncs."""

from __future__ import annotations

import errno
import os
import time
from collections.abc import Iterator
from contextlib import closing
from functools import partial
from pathlib import Path

import pytest

from dsdbd.errors import DiskFull
from dsdbd.storage.wal import checkpoint
from dsdbd.storage.wal.format import HEADER_BYTES, Record, RecordKind, encode_header, encode_record
from dsdbd.storage.wal.log import LogWriter, log_files, remove_before, replay, shards_of_corrupt_file
from dsdbd.system.disk.durable_files import write_atomic
from tests.storage.storage_model import KEY

FIRST = "00000001.wal"


def records(letters: str) -> list[Record]:
    return [Record(RecordKind.WRITE, KEY, letter.encode()) for letter in letters]


RECORD_BYTES = len(b"".join(encode_record(*records("a"))))


def replayed(root: Path, report=pytest.fail, *others) -> str:
    return b"".join(record.payload for _, record in replay(root, report, *others)).decode()


def numbers(root: Path) -> list[int]:
    return [number for number, _ in log_files(root)]


def raising(code: int):
    def call(*_):
        raise OSError(code, os.strerror(code))

    return call


@pytest.fixture
def log(disk) -> Iterator[LogWriter]:
    """A WAL whose files are full after two records."""
    with closing(LogWriter(disk.root, 0, HEADER_BYTES + 2 * RECORD_BYTES)) as log:
        yield log


def test_appends_are_durable_across_rotations(disk, log):
    stored = ""
    for letters, sequence, ends in [("a", 1, [1]), ("b", 1, [2]), ("cde", 2, [1, 2, 3]), ("f", 3, [1])]:
        disk.check(partial(log.append, records(letters)), replayed, stored, stored := stored + letters)
        assert (log.sequence, log.ends) == (sequence, [HEADER_BYTES + end * RECORD_BYTES for end in ends])


def test_a_header_is_durable_before_the_first_record(disk, log):
    """Replay reports records without a header as corruption."""
    for _ in range(2):
        log.roll()
        assert log.fresh and disk.image() == ((FIRST, encode_header(1)),)
    assert log.append(records("a")) == 1 and not log.fresh
    log.roll()
    assert numbers(disk.root) == [1, 2]


def test_short_writes_are_continued(disk, log):
    log.roll()
    pwrite = os.pwrite
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(os, "pwrite", lambda fd, data, offset: pwrite(fd, data[:7], offset))
        disk.check(partial(log.append, records("ab")), replayed, "", "a", "ab")


@pytest.mark.parametrize("stored", ["", "a", "ab"], ids=["empty file", "used file", "new file"])
def test_a_full_disk_stores_nothing_and_the_file_is_not_used_again(disk, log, stored):
    log.append(records(stored))
    with disk.failing(errno.ENOSPC), pytest.raises(DiskFull) as raised:
        log.append(records("x"))
    assert log.problems() == [raised.value.message]
    assert numbers(disk.root) == ([1] if stored else [])
    disk.check(partial(log.append, records("c")), replayed, stored, stored + "c")
    assert log.sequence == 2 and log.problems() == []


@pytest.mark.parametrize("stored", ["a", "ab"], ids=["used file", "new file"])
def test_an_io_error_is_not_mistaken_for_a_full_disk(disk, log, stored):
    log.append(records(stored))
    with disk.failing(errno.EIO), pytest.raises(OSError, match="Input/output"):
        log.append(records("x"))


def test_a_disk_is_full_until_16_mib_are_free(disk, log, monkeypatch):
    with disk.failing(errno.EDQUOT), pytest.raises(DiskFull):
        log.append(records("x"))
    for free, is_full in [((16 << 20) - 1, True), (16 << 20, False)]:
        space = os.statvfs_result((1, 1, 1 << 30, free, free, 10**6, 10**6, 10**6, 0, 255))
        monkeypatch.setattr(os, "statvfs", lambda _, space=space: space)
        log.check_space()
        assert bool(log.problems()) == is_full


def test_a_slow_sync_is_reported_while_it_lasts(disk, log, monkeypatch):
    reported = []

    def stall(_path):
        for now_s in (101.0, 101.1):
            monkeypatch.setattr(time, "monotonic", lambda now_s=now_s: now_s)
            reported.append(len(log.problems()))

    log.roll()
    monkeypatch.setattr(time, "monotonic", lambda: 100.0)
    disk.before_sync = stall
    log.append(records("a"))
    assert reported == [0, 1] and log.problems() == []


def test_no_file_stays_open(tmp_path, monkeypatch):
    with closing(LogWriter(tmp_path, 0, HEADER_BYTES + 1)) as log:
        log.append(records("a"))
        log.append(records("b"))
        log.roll()
        for name in ("fdatasync", "fsync"):
            with monkeypatch.context() as patch, pytest.raises(DiskFull):
                patch.setattr(os, name, raising(errno.ENOSPC))
                log.append(records("x"))
        log.append(records("cd"))
    os.truncate(log_files(tmp_path)[-1][1], log.ends[-1] - 1)
    assert replayed(tmp_path) == "abc"
    assert not [link for link in Path("/proc/self/fd").iterdir() if link.resolve().is_relative_to(tmp_path)]


def test_files_are_removed_oldest_first_and_durably(disk, log):
    for letters in ("ab", "cd", "ef"):
        log.append(records(letters))
    disk.check(lambda: remove_before(disk.root, 3), numbers, [1, 2, 3], [2, 3], [3])


@pytest.mark.parametrize(("size", "left"), [(-1, 1), (HEADER_BYTES + 1, 0), (HEADER_BYTES - 1, None)])
def test_a_torn_end_does_not_return_as_corruption_before_a_newer_file(disk, log, size, left):
    log.append(records("ab"))
    whole = (disk.root / FIRST).read_bytes()
    write_atomic(disk.root / FIRST, whole[:size])
    assert replayed(disk.root) == "a" * (left or 0)
    log.append(records("c"))
    assert dict(disk.image()).get(FIRST) == (None if left is None else whole[: HEADER_BYTES + left * RECORD_BYTES])


def test_a_torn_end_that_cannot_be_removed_is_reported(disk, log):
    log.append(records("ab"))
    os.truncate(disk.root / FIRST, log.ends[0] + 5)
    reports = []
    with disk.failing(errno.EIO):
        assert replayed(disk.root, reports.append) == "a"
    assert len(reports) == 1 and "cannot truncate an incomplete record of 5 bytes" in reports[0]


@pytest.fixture
def damaged(disk, log) -> bytes:
    """The content of a WAL file in which the second of three records is corrupt."""
    log.append(records("abc"))
    data = bytearray((disk.root / FIRST).read_bytes())
    data[log.ends[1] - 1] ^= 1
    write_atomic(disk.root / FIRST, bytes(data))
    return bytes(data)


@pytest.mark.parametrize("has_links", [True, False])
def test_a_corrupt_file_is_kept_and_checkpoints_are_invalidated_before_its_repair(disk, damaged, has_links):
    log_id, reports = checkpoint.renew_log_id(disk.root), []

    def state(root: Path) -> tuple:
        is_repaired = (root / FIRST).read_bytes() != damaged
        assert not is_repaired or checkpoint.open_checkpoints(root, 1, []) != log_id
        assert replayed(root, lambda _: None) == "ac"
        return is_repaired, damaged in [path.read_bytes() for path in root.glob("corrupt/*")]

    with pytest.MonkeyPatch.context() as patch:
        if not has_links:
            patch.setattr(os, "link", raising(errno.EPERM))
        repair = partial(replayed, disk.root, reports.append, lambda: checkpoint.renew_log_id(disk.root))
        disk.check(repair, state, (False, True), (True, True))
    assert len(reports) == 1 and f"at byte {HEADER_BYTES + RECORD_BYTES}: its 2 valid records were kept" in reports[0]


def test_a_corrupt_file_that_cannot_be_quarantined_is_reported_and_unchanged(disk, damaged):
    reports = []
    with disk.failing(errno.ENOSPC):
        assert replayed(disk.root, reports.append) == "ac"
    assert len(reports) == 1 and "could not be quarantined" in reports[0]
    assert reports[0].path.read_bytes() == damaged


RECORD = b"".join(encode_record(*records("a")))


@pytest.mark.parametrize(
    ("content", "is_corrupt"),
    [
        (bytes(HEADER_BYTES), [False, False]),
        (b"x" * HEADER_BYTES, [False, False]),
        (bytes(HEADER_BYTES + 1), [True, True]),
        (b"x" * (HEADER_BYTES + 1), [True, True]),
        (encode_header(1) + RECORD[:-1], [False, False]),
        (encode_header(1) + bytes(50), [False, False]),
        (encode_header(1) + RECORD[:-1] + b"x", [False, True]),
        (encode_header(1) + b"x" * 50, [False, True]),
        (encode_header(1) + b"x" + RECORD, [True, True]),
    ],
    ids=range(9),
)
def test_what_counts_as_corruption_in_the_newest_and_in_an_older_file(disk, content, is_corrupt):
    for expected in is_corrupt:
        reports = []
        (disk.root / FIRST).write_bytes(content)
        assert replayed(disk.root, reports.append) == "a" * content.endswith(RECORD)
        assert len(reports) == expected
        (disk.root / "00000002.wal").write_bytes(encode_header(2))


def test_an_unreadable_file_may_hold_records_of_any_shard(tmp_path):
    assert shards_of_corrupt_file(tmp_path / FIRST, [KEY]) == [KEY]


def test_a_removed_checkpoint_does_not_return(disk):
    checkpoint.store_checkpoint(disk.root, "id", (3, 40))
    path = disk.root / checkpoint.CHECKPOINT_FILE
    assert path.read_bytes() == b'{"format":1,"log":"id","file":3,"offset":40}'
    write_atomic(path, path.read_bytes())  # The kernel may write the file back at any time.
    load = partial(checkpoint.load_checkpoint, log_id="id")
    disk.check(lambda: checkpoint.remove_checkpoint(disk.root), load, (3, 40), None)


def test_a_report_lists_the_first_five_corrupt_offsets(disk):
    (disk.root / FIRST).write_bytes(encode_header(1) + (b"x" + RECORD) * 6)
    reports = []
    assert replayed(disk.root, reports.append) == "a" * 6
    offsets = ", ".join(str(HEADER_BYTES + number * (RECORD_BYTES + 1)) for number in range(5))
    assert f"at byte {offsets}: its 6 valid records" in reports[0]


def test_an_erased_file_is_corrupt_from_its_start_and_is_kept_without_a_copy(disk):
    (disk.root / FIRST).write_bytes(bytes(50))
    inode, reports = (disk.root / FIRST).stat().st_ino, []
    assert replayed(disk.root, reports.append) == ""
    assert "at byte 0: its 0 valid records" in reports[0] and reports[0].path.stat().st_ino == inode


def with_bad_second_page(monkeypatch) -> None:
    pread = os.pread

    def read(fd, size, at):
        return raising(errno.EIO)() if at <= 4096 < at + size else pread(fd, size, at)

    monkeypatch.setattr(os, "pread", read)


def test_an_unreadable_end_is_not_a_torn_write(disk, log, monkeypatch):
    log.append([*records("a"), Record(RecordKind.WRITE, KEY, bytes(5_000))])
    with_bad_second_page(monkeypatch)
    reports = []
    assert replayed(disk.root, reports.append) == "a"
    assert "corrupt at byte 4096:" in reports[0]


def test_two_threads_may_remove_the_same_file(tmp_path, monkeypatch):
    (tmp_path / FIRST).touch()
    unlink = os.unlink
    with monkeypatch.context() as patch:
        patch.setattr(os, "unlink", lambda path: (unlink(path), unlink(path)))
        remove_before(tmp_path, 2)
    assert numbers(tmp_path) == []


def test_other_users_have_no_access(disk, log):
    log.roll()
    assert not (disk.root / FIRST).stat().st_mode & 0o137
