"""WAL replay inserts exactly the records that are neither flushed nor dropped, and reports what it skips."""

import itertools
import threading
import time
from contextlib import closing

import pytest

from dsdbd.model.columns import Batch, Points
from dsdbd.model.encoding.batch_codec import encode_batch
from dsdbd.storage import Record, RecordKind, ShardKey, Store
from dsdbd.storage.blocks.tombstone import Tombstone, encode_tombstones
from dsdbd.storage.recovery import replay_log
from dsdbd.storage.shard.directory import TOMBSTONES_FILE
from dsdbd.storage.unreachable import UnreachableShards
from dsdbd.storage.wal.log import LogWriter
from tests.inprocess.cluster import simulated
from tests.storage.storage_model import KEY, MAX_NS, MIN_NS, make_batch, make_points, open_store, put, scan

DELETE = Record(RecordKind.DELETE, KEY, encode_tombstones([Tombstone("m", None, MIN_NS, MAX_NS, 2)]))
DROP = Record(RecordKind.DROP, KEY, b"")


def write(version, **fields):
    return Record(RecordKind.WRITE, KEY, encode_batch(make_batch(version, [("a", version, fields or {"f": 1.0})])))


def write_log(home, *files):
    (home / "wal").mkdir()
    for number, records in enumerate(files):
        with closing(LogWriter(home / "wal", number, 1 << 30)) as log:
            log.append(records)


def recover(home):
    """Open a store, and return it with its last progress message."""
    store, messages = Store(data_dir=home / "data", wal_dir=home / "wal"), []
    store.open(messages.append)
    return store, messages[-1]


def replay_into_new_store(home, **callbacks):
    with closing(open_store(home / "new")) as store:
        options = {"wait_for_memory": bool, "report": pytest.fail, "progress": bool, **callbacks}
        options["unreachable"] = UnreachableShards()
        return replay_log(home / "wal", lambda key: store.make_replica(key, 0, 99).shard, memory_bytes=0, **options)


@pytest.mark.parametrize(
    ("record", "replayed", "visible", "problems"),
    [
        (write(2), 3, 3, 0),
        (DELETE, 2, 1, 0),
        (DROP, 1, 1, 0),
        (Record(RecordKind.WRITE, KEY, b"not a batch"), 2, 2, 1),
    ],
)
def test_record_between_two_writes(tmp_path, record, replayed, visible, problems):
    write_log(tmp_path, [write(1)], [record, write(3)])
    store, message = recover(tmp_path)
    with closing(store):
        assert message == f"WAL replayed, {replayed} rows from 0 MB"
        assert len(scan(store.shard(1))) == visible
        assert [one.partition(":")[0] for one in store.problems()] == [
            "skipped a record of shard 1 in WAL file 2"
        ] * problems


@pytest.mark.parametrize("is_replayed_first", [False, True])
def test_flushed_records_are_skipped(tmp_path, is_replayed_first):
    store = open_store(tmp_path)
    put(store, 1, [("a", 1, {"f": 1.0})], ShardKey("db", "unflushed", 2))  # keeps the WAL file
    for version in (2, 3):
        put(store, version, [("a", version, {"f": 1.0})])
    if is_replayed_first:
        store.close()
        store = open_store(tmp_path)
    store.flush(1)
    put(store, 4, [("a", 4, {"f": 1.0})])
    store.close()
    store, message = recover(tmp_path)
    with closing(store):
        assert message == "WAL replayed, 2 rows from 0 MB; skipped 2 records that were already flushed"
        assert len(scan(store.shard(1))) == 3


def test_an_empty_log_has_no_newest_file(tmp_path):
    write_log(tmp_path)
    assert replay_into_new_store(tmp_path) == (0, 0, 0)


@pytest.fixture
def tick(monkeypatch):
    """Make the test thread's monotonic clock advance by a fixed step at each reading."""

    def install(step_s):
        readings, real, thread = itertools.count(time.monotonic(), step_s), time.monotonic, threading.get_ident()
        monkeypatch.setattr(time, "monotonic", lambda: next(readings) if threading.get_ident() == thread else real())

    return install


@pytest.mark.parametrize("is_slow", [False, True])
def test_only_a_slow_replay_reports_progress_and_waits_for_memory(tmp_path, tick, is_slow):
    records = [write(version, s="x" * 20_000) for version in range(1, 5)]
    write_log(tmp_path, records[:2], records[2:])
    tick(1.5 if is_slow else 0)
    messages, waits = [], []
    assert replay_into_new_store(tmp_path, progress=messages.append, wait_for_memory=lambda: waits.append(1)) == (
        2,
        4,
        0,
    )
    assert messages[:-1] == [f"replaying the WAL, {25 * n}% done, {n + 1} rows" for n in range(4) if is_slow]
    assert len(waits) == 4 * is_slow


def test_a_failed_replay_stops_reading_ahead(tmp_path):
    write_log(tmp_path, [Record(RecordKind.WRITE, KEY, b"not a batch"), *map(write, range(1, 9))], [write(9)] * 3)
    last = max((tmp_path / "wal").glob("*.wal"))
    last.write_bytes(torn := last.read_bytes()[:-1])
    with pytest.raises(ZeroDivisionError):
        replay_into_new_store(tmp_path, report=lambda _: 1 / 0)
    assert last.read_bytes() == torn, "reading the file would have removed its incomplete record"
    assert "dsdb-replay" not in [thread.name for thread in threading.enumerate()]


def test_an_error_while_reading_ahead_fails_the_replay(tmp_path):
    write_log(tmp_path, [write(1)])
    with pytest.raises(FileNotFoundError):
        replay_log(
            tmp_path / "wal",
            lambda _: (tmp_path / "missing").stat(),
            unreachable=UnreachableShards(),
            wait_for_memory=bool,
            memory_bytes=0,
            report=pytest.fail,
            progress=bool,
        )


@pytest.mark.parametrize(("step_s", "waits", "reports"), [(0.03, 2, 0), (0.5, 4, 1)])
def test_checks_and_reports_keep_their_intervals(tmp_path, monkeypatch, step_s, waits, reports):
    write_log(tmp_path, [Record(RecordKind.WRITE, KEY, b"not a batch")] * 4)
    skipped, waited, messages = [], [], []
    monkeypatch.setattr(time, "monotonic", lambda: 100 + step_s * len(skipped))
    replay_into_new_store(
        tmp_path, report=skipped.append, progress=messages.append, wait_for_memory=lambda: waited.append(1)
    )
    assert (len(waited), len(messages) - 1) == (waits, reports)


def test_a_replayed_delete_frees_the_type_of_a_field_and_is_stored_once(tmp_path):
    integers = make_points([("a", 3, {"i": 1})])
    retyped = Points("m", integers.series, integers.series_index, integers.time_ns, {"f": integers.fields["i"]})
    record = Record(RecordKind.WRITE, KEY, encode_batch(Batch(3, (retyped,))))
    write_log(tmp_path, [write(1), record, DELETE, record])
    inodes = set()
    for is_first in (True, False):
        with closing(open_store(tmp_path)) as store:
            assert [row[1:] for row in scan(store.shard(1))] == [(3, {"f": 1})]
            assert not is_first or "skipped a record" in store.problems()[0]
            inodes.add((store.shard(1).directory / TOMBSTONES_FILE).stat().st_ino)
    assert len(inodes) == 1


@pytest.mark.parametrize(("memory_bytes", "queued"), [(0, 1), (24 << 20, 3), (1 << 30, 16)])
@simulated
def test_memory_limits_how_far_a_replay_reads_ahead(tmp_path, memory_bytes, queued):
    write_log(tmp_path, [Record(RecordKind.WRITE, ShardKey("db", "p", number), b"bad") for number in range(20)])

    def stall(_problem):
        time.sleep(1)
        raise InterruptedError

    with closing(open_store(tmp_path / "new")) as store:
        options = {"wait_for_memory": bool, "report": stall, "progress": bool, "memory_bytes": memory_bytes}
        options["unreachable"] = UnreachableShards()
        with pytest.raises(InterruptedError):
            replay_log(tmp_path / "wal", lambda key: store.make_replica(key, 0, 99).shard, **options)
        assert len(store.shards()) == queued + 2, "each of the two threads holds one more record"


def test_a_dropped_shard_does_not_return_empty(tmp_path):
    write_log(tmp_path, [write(1), DROP])
    with closing(open_store(tmp_path)) as store:
        assert not store.shards()
