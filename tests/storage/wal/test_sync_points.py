"""Sync points tell the holes that a power failure leaves in deferred records from the corruption of synced ones."""

import random
from contextlib import closing

from dsdbd.storage.wal.format import Record, RecordKind
from dsdbd.storage.wal.log import Durability, LogWriter, last_drops, replay
from tests.storage.storage_model import KEY

_SECTOR = 512


def write(directory, rng):
    """Return the file, its payloads, and the records and bytes that are synced."""
    directory.mkdir()
    payloads, synced = [], (0, 0)
    with closing(LogWriter(directory, 0, 1 << 30, has_sync_points=True)) as log:
        for _ in range(30):
            payloads.append(rng.randbytes(rng.randrange(1, 900)))
            log.append([Record(RecordKind.WRITE, KEY, payloads[-1])], rng.choice(list(Durability)[1:]))
            if rng.random() < 0.1:
                end = log.ends[-1]
                log.sync()
                synced = len(payloads), end
        path = directory / "00000001.wal"
        content = path.read_bytes()
    path.write_bytes(content)
    return path, payloads, *synced


def replayed(directory):
    problems = []
    return [bytes(record.payload) for _, record in replay(directory, problems.append)], problems


def test_unsynced_sectors_may_be_lost_in_any_order(tmp_path):
    for seed in range(60):
        rng = random.Random(seed)
        path, payloads, count, synced_bytes = write(tmp_path / str(seed), rng)
        data = bytearray(path.read_bytes())
        for start in range(0, len(data), _SECTOR):
            lost = slice(max(start, synced_bytes, 41), min(start + _SECTOR, len(data)))
            if rng.random() < 0.3:
                data[lost] = rng.choice((bytes, rng.randbytes))(len(data[lost]))
        path.write_bytes(data)
        found, problems = replayed(path.parent)
        assert (found, problems) == (payloads[: max(len(found), count)], []), seed
        (path.parent / "00000002.wal").touch()
        assert replayed(path.parent) == (found, []), "the next startup must agree"


def test_damage_before_a_sync_point_is_corruption(tmp_path):
    path, payloads, count, _ = write(tmp_path / "wal", random.Random(2))
    assert count > 1
    assert last_drops(path.parent).keys() == {0}, "earlier versions see only drops of a shard that cannot exist"
    path.write_bytes(path.read_bytes().replace(payloads[0], bytes(len(payloads[0]))))
    found, (problem,) = replayed(path.parent)
    assert "is corrupt" in problem
    assert found[: count - 1] == payloads[1:count]
