"""WAL records survive truncation and bit flips elsewhere in the file."""

from __future__ import annotations

import struct
import zlib
from pathlib import Path

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from dsdbd.errors import CorruptData
from dsdbd.storage.settings import ShardKey
from dsdbd.storage.wal.format import (
    HEADER_BYTES,
    CorruptionReport,
    Record,
    RecordKind,
    encode_header,
    encode_record,
    find_drops,
    read_record,
    read_records,
    shards_of_corrupt_records,
)
from dsdbd.storage.wal.log import LogWriter, last_drops, log_files, remove_before, replay
from tests.helpers.examples import examples

records = st.builds(
    Record,
    st.sampled_from(RecordKind),
    st.builds(ShardKey, st.text(max_size=5), st.text(max_size=5), st.integers(1, 2**63)),
    st.binary(max_size=40),
)


def encoded(items: list[Record]) -> tuple[bytes, list[int]]:
    """Return the content of a WAL file and the start offset of each record."""
    data = encode_header(1)
    offsets = []
    for item in items:
        offsets.append(len(data))
        data += b"".join(encode_record(item))
    return data, offsets


def read(data: bytes, *, last_file: bool = True) -> tuple[list[Record], CorruptionReport]:
    damage = CorruptionReport()
    return [record for _, record in read_records(memoryview(data), damage, last_file=last_file)], damage


def sample(count: int = 3) -> list[Record]:
    return [Record(RecordKind.WRITE, ShardKey("db", "rp", number), b"payload %d" % number) for number in range(count)]


@settings(deadline=None)
@given(st.lists(records, max_size=6))
def test_records_are_read_as_written(items: list[Record]) -> None:
    data, _ = encoded(items)
    assert read(data) == (items, CorruptionReport())
    assert read(data, last_file=False) == (items, CorruptionReport())


@pytest.mark.parametrize("last_file", [True, False])
def test_truncation_loses_only_the_truncated_records(last_file: bool) -> None:
    items = sample()
    data, offsets = encoded(items)
    for size in range(HEADER_BYTES + 1, len(data)):
        whole = sum(1 for end in [*offsets[1:], len(data)] if end <= size)
        found, damage = read(data[:size], last_file=last_file)
        assert found == items[:whole]
        assert not damage.corrupt_at
        assert damage.torn_at == (None if size in offsets else offsets[whole])


def test_truncated_header_is_read_as_empty_file() -> None:
    for size in range(HEADER_BYTES):
        assert read(encode_header(1)[:size]) == ([], CorruptionReport(torn_at=0))
    assert read(bytes(4096)) == ([], CorruptionReport(torn_at=0))


def test_trailing_zeros_are_a_torn_tail() -> None:
    data, _ = encoded(sample())
    assert read(data + bytes(512), last_file=False) == (sample(), CorruptionReport(torn_at=len(data)))


def test_any_flipped_bit_is_detected_and_loses_one_record() -> None:
    items = sample()
    data, offsets = encoded(items)
    for at in range(offsets[0], len(data)):
        for bit in range(8):
            flipped = bytearray(data)
            flipped[at] ^= 1 << bit
            hit = max(number for number, offset in enumerate(offsets) if offset <= at)
            found, damage = read(bytes(flipped), last_file=False)
            assert found == items[:hit] + items[hit + 1 :]
            assert damage.corrupt_at == (offsets[hit],) or (hit == 2 and damage.torn_at == offsets[hit])


def test_corrupt_header_loses_no_record() -> None:
    data, _ = encoded(sample())
    found, damage = read(b"X" + data[1:])
    assert found == sample() and damage.corrupt_at == (0,)


@settings(deadline=None, max_examples=examples(300))
@given(st.binary(max_size=200), st.booleans())
def test_arbitrary_bytes_raise_no_error(tail: bytes, last_file: bool) -> None:
    data, _ = encoded(sample(1))
    found, _ = read(data + tail, last_file=last_file)
    assert found[:1] == sample(1)
    read(tail, last_file=last_file)


@settings(deadline=None)
@given(st.lists(records, max_size=6))
def test_drops_are_found_without_reading_payloads(items: list[Record]) -> None:
    data, offsets = encoded(items)
    drops = [(at, item.key.shard_id) for at, item in zip(offsets, items, strict=True) if item.kind is RecordKind.DROP]
    assert find_drops(memoryview(data)) == drops
    for size in range(len(data)):
        assert find_drops(memoryview(data)[:size]) in (None, [drop for drop in drops if drop[0] < size])


def test_last_drop_is_found_in_intact_torn_and_corrupt_files(tmp_path: Path) -> None:
    def drop(number: int) -> Record:
        return Record(RecordKind.DROP, ShardKey("db", "rp", number), b"")

    first, first_at = encoded([drop(1), drop(2), *sample(2)])
    second, second_at = encoded([*sample(2), drop(1), *sample(1)])
    damaged = bytearray(second)
    damaged[second_at[1]] ^= 1  # corrupt a record length
    (tmp_path / "00000001.wal").write_bytes(first)
    for name, content in {"whole": second, "torn": second[:-1], "damaged": bytes(damaged)}.items():
        (tmp_path / "00000002.wal").write_bytes(content)
        assert last_drops(tmp_path) == {1: (2, second_at[2]), 2: (1, first_at[1])}, name
    (tmp_path / "00000002.wal").write_bytes(b"")
    assert last_drops(tmp_path) == {1: (1, first_at[0]), 2: (1, first_at[1])}


def test_the_writer_rolls_files_and_the_oldest_are_removed_first(tmp_path: Path) -> None:
    writer = LogWriter(tmp_path, 4, segment_bytes=60)
    sequences = [writer.append([item]) for item in sample(4)]
    writer.close()
    assert sequences[0] == 5 and sequences == sorted(sequences) and len(set(sequences)) > 1
    assert [record for _, record in replay(tmp_path, pytest.fail)] == sample(4)
    assert remove_before(tmp_path, sequences[-1]) == len(set(sequences)) - 1
    assert [number for number, _ in log_files(tmp_path)] == [sequences[-1]]


def test_file_with_corrupt_middle_record_is_quarantined_once(tmp_path: Path) -> None:
    data, offsets = encoded(sample())
    damaged = bytearray(data)
    damaged[offsets[1] + 20] ^= 1
    path = tmp_path / "00000001.wal"
    path.write_bytes(damaged)
    notes: list[str] = []
    kept = [sample()[0], sample()[2]]
    assert [record for _, record in replay(tmp_path, notes.append)] == kept
    assert len(notes) == 1 and str(path) in notes[0] and f"byte {offsets[1]}" in notes[0]
    assert (tmp_path / "corrupt" / path.name).read_bytes() == damaged
    assert [record for _, record in replay(tmp_path, notes.append)] == kept
    assert len(notes) == 1


def test_torn_tail_is_truncated_without_error(tmp_path: Path) -> None:
    data, offsets = encoded(sample())
    path = tmp_path / "00000001.wal"
    path.write_bytes(data[:-1])
    assert [record for _, record in replay(tmp_path, pytest.fail)] == sample(2)
    assert path.stat().st_size == offsets[2]


def test_any_flipped_bit_is_attributed_to_the_shard_of_its_record() -> None:
    items = sample(4)
    data, offsets = encoded(items)
    known = {item.key for item in items}
    assert not shards_of_corrupt_records(memoryview(b"X" + data[1:]), known)
    for at in range(offsets[1], offsets[2]):
        for bit in range(8):
            flipped = bytearray(data)
            flipped[at] ^= 1 << bit
            found = shards_of_corrupt_records(memoryview(flipped), known)
            is_in_payload = at >= offsets[2] - len(items[1].payload)
            assert found == {items[1].key} or (found == known and not is_in_payload)


def test_overwritten_files_are_not_mistaken_for_torn_writes(tmp_path: Path) -> None:
    data, offsets = encoded(sample())
    path = tmp_path / "00000001.wal"
    (tmp_path / "00000002.wal").write_bytes(encode_header(2))
    contents = {
        bytes(offsets[1]) + data[offsets[1] :]: sample()[1:],
        bytes(len(data)): [],
        data[: offsets[1]].ljust(len(data), b"U"): sample(1),
    }
    for content, kept in contents.items():
        path.write_bytes(content)
        assert [record for _, record in replay(tmp_path, lambda _: None)] == kept
    assert {one.read_bytes() for one in (tmp_path / "corrupt").iterdir()} == contents.keys()


def framed(body: bytes) -> bytes:
    length = struct.pack("<I", len(body))
    return length + struct.pack("<I", zlib.crc32(length + body)) + body


@pytest.mark.parametrize(
    ("marker", "kind", "names"),
    [(b"\xd5rex", 1, b"dp"), (b"\xd5rec", 9, b"dp"), (b"\xd5rec", 1, b"d"), (b"\xd5rec", 1, b"d\xff")],
)
def test_a_malformed_record_is_corrupt_despite_its_checksum(marker: bytes, kind: int, names: bytes) -> None:
    layout = struct.Struct("<4sBQHH")
    valid = framed(layout.pack(b"\xd5rec", 1, 7, 1, 1) + b"dp")
    assert read_record(valid) == Record(RecordKind.WRITE, ShardKey("d", "p", 7), b"")
    with pytest.raises(CorruptData):
        read_record(framed(layout.pack(marker, kind, 7, 1, 1) + names))


def test_smallest_and_largest_record(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("dsdbd.limits.MAX_INTERNAL_BODY_BYTES", 18)
    items = [Record(RecordKind.WRITE, ShardKey("", "", 1), bytes(size)) for size in range(3)]
    assert read(encoded(items)[0])[0] == items[:2]


def test_adjacent_valid_records_form_one_range() -> None:
    data, offsets = encoded(sample(9))
    damaged = bytearray(data)
    for following in (3, 6, 7):
        damaged[offsets[following] - 1] ^= 1
    _, damage = read(bytes(damaged))
    assert damage.good == [(offsets[0], offsets[2]), (offsets[3], offsets[5]), (offsets[7], len(data))]
    assert damage.corrupt_at == (offsets[2], offsets[5])
    keys = [item.key for item in sample(9)]
    assert shards_of_corrupt_records(memoryview(damaged), keys) == {keys[2], keys[5], keys[6]}
    assert shards_of_corrupt_records(memoryview(data), keys) == keys


def test_records_are_found_in_a_part_of_a_buffer() -> None:
    data, offsets = encoded(sample())
    found = read_records(memoryview(b"paddingX" + data[1:])[7:], CorruptionReport(), last_file=True)
    assert list(found) == list(zip(offsets, sample(), strict=True))


def test_a_frame_without_a_body_is_corrupt_unless_the_body_was_cut_off() -> None:
    for length, corrupt_at in ((0, (HEADER_BYTES,)), (1, ())):
        assert read(encode_header(1) + struct.pack("<II", length, 7), last_file=False)[1].corrupt_at == corrupt_at


def test_a_write_whose_kind_is_damaged_does_not_drop_its_shard() -> None:
    data, offsets = encoded(sample())
    damaged = bytearray(data)
    damaged[offsets[1] + 12] = RecordKind.DROP
    assert find_drops(memoryview(damaged)) == []
    assert find_drops(memoryview(b"X" + data[1:])) is None
