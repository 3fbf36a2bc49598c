"""Segment files: full and partial reads return the written rows, and corruption is detected."""

from __future__ import annotations

import errno
import itertools
from collections.abc import Callable
from pathlib import Path

import numpy as np
import pyarrow as pa
import pyarrow.parquet as pq
import pytest
from hypothesis import given
from hypothesis import strategies as st

from dsdbd.errors import CorruptData
from dsdbd.model.columns import Column, Int64s
from dsdbd.model.field_type import FieldType
from dsdbd.model.scan import SeriesSet
from dsdbd.model.series import Series
from dsdbd.storage.blocks.block import Block
from dsdbd.storage.blocks.rows import Rows
from dsdbd.storage.segment import columns as segment_columns
from dsdbd.storage.segment import format as segment_format
from dsdbd.storage.segment.column_cache import ColumnCache
from dsdbd.storage.segment.format import FIRST_FORMAT, FORMAT, ROW_GROUP_ROWS, SegmentLayout, column_names, group_end
from dsdbd.storage.segment.parquet import numeric_file
from dsdbd.storage.segment.reader import Segment
from dsdbd.storage.segment.writer import SegmentWriter, write_segment


def test_clashing_names_get_distinct_columns() -> None:
    assert column_names(["a", "time"], ["_version", "a", "a_1", "b"]) == (
        {"a": "a", "time": "time_1"},
        {"_version": "_version_1", "a": "a_2", "a_1": "a_1", "b": "b"},
    )


def test_keys_differing_only_in_case_get_stable_column_names() -> None:
    assert column_names([], ["Value", "value"])[1] == {"Value": "Value_2", "value": "value_1"}
    assert column_names([], ["VALUE", "Value", "other", "value"])[1] == {
        "VALUE": "VALUE_32", "Value": "Value_2", "other": "other", "value": "value_1",
    }  # fmt: skip
    assert column_names([], ["value"], {"Value", "other"})[1] == {"value": "value_1"}
    assert column_names([], ["v", "v\rinteger", "w\rfloat"])[1] == {
        "v": "v",
        "v\rinteger": "v_integer",
        "w\rfloat": "w_float",
    }
    assert len(set(column_names([], ["v\rinteger", "v_integer"])[1].values())) == 2
    assert column_names(["host"], ["Host", "Time"]) == ({"host": "host"}, {"Host": "Host_2", "Time": "Time_2"})


KEYS = st.lists(st.text("aAbÄä_1", max_size=4) | st.sampled_from(["time", "Time", "_NS", "_version"]), unique=True)


@given(KEYS, KEYS)
def test_columns_are_distinct_for_readers_that_ignore_case(tag_keys: list[str], field_keys: list[str]) -> None:
    tag_columns, field_columns = column_names(tag_keys, field_keys)
    names = [*tag_columns.values(), *field_columns.values(), "time", "_ns", "_version"]
    assert len({name.lower() for name in names}) == len(names) == len(tag_keys) + len(field_keys) + 3


@given(st.lists(st.integers(1, 3 * ROW_GROUP_ROWS), min_size=1, max_size=30))
def test_row_groups_cover_all_rows_and_align_with_series(lengths: list[int]) -> None:
    starts = np.concatenate([[0], np.cumsum(lengths)[:-1]]).astype(np.int64)
    rows = sum(lengths)
    bounds = [0]
    while bounds[-1] < rows:
        end = group_end(starts, bounds[-1], rows, final=True)
        assert end is not None and bounds[-1] < end <= min(rows, bounds[-1] + 2 * ROW_GROUP_ROWS)
        # With only a prefix of the rows, the boundary is either deferred or the same as with all rows.
        for known in (end, end + 1, end + ROW_GROUP_ROWS):
            early = group_end(starts[starts < known], bounds[-1], min(known, rows), final=False)
            assert early in (None, end)
        bounds.append(end)
    for start, length in zip(starts.tolist(), lengths, strict=True):
        touched = sum(1 for low, high in itertools.pairwise(bounds) if low < start + length and start < high)
        assert touched <= 2 + length // ROW_GROUP_ROWS


def sample_rows(series: int, each: int) -> Rows:
    count = series * each
    return Rows(
        np.repeat(np.arange(series, dtype=np.int64), each),
        np.tile(np.arange(each, dtype=np.int64) * 1_000_000_007, series),
        np.full(count, 5, dtype=np.int64),
        {
            "usage.idle": Column(FieldType.FLOAT, np.arange(count) / 3, np.arange(count) % 7 != 0),
            "hits": Column(FieldType.INTEGER, np.arange(count) - (1 << 62)),
            "host": Column(FieldType.STRING, pa.array([f"s{row % 5}" for row in range(count)])),
            "up": Column(FieldType.BOOLEAN, np.arange(count) % 2 == 0),
        },
    )


def sample_series(series: int) -> SeriesSet:
    names = [Series("m/ü", (("host", f"h{n:02d}"), ("only", "1")) if n else (("host", "h00"),)) for n in range(series)]
    return SeriesSet.of("m/ü", names)


def write_sample(path: Path, series: int = 3, each: int = 50_000) -> Rows:
    rows = sample_rows(series, each)
    write_segment(path, sample_series(series), rows)
    return rows


def series_of_runs(segment: Segment) -> list[Series]:
    """The series of each run, in row order."""
    columns = [[(key, text) for text in column.to_arrow().to_pylist()] for key, column in segment.read_tags().items()]
    rows = zip(*columns, strict=True) if columns else [()] * len(segment.run_starts)
    return [Series(segment.measurement, tuple(tag for tag in row if tag[1] is not None)) for row in rows]


def open_sample(path: Path, cache_bytes: int = 64 << 20) -> Segment:
    """Open the segment and assign series IDs 0, 1, 2, … in row order."""
    segment = Segment(path, 1, 1, ColumnCache(cache_bytes))
    segment.number_series(np.arange(len(series_of_runs(segment)), dtype=np.int64))
    return segment


def ranges(*pairs: tuple[int, int]) -> tuple[Int64s, Int64s]:
    starts, stops = np.array(pairs, dtype=np.int64).reshape(-1, 2).T
    return starts, stops


def assert_equal_columns(one: Column, other: Column) -> None:
    assert one.type is other.type
    assert one.to_arrow().equals(other.to_arrow())


@pytest.mark.slow
def test_a_segment_is_plain_parquet(tmp_path: Path) -> None:
    path = tmp_path / "00000001.parquet"
    rows = write_sample(path)
    table = pq.read_table(path)
    assert table.column_names == ["host", "only", "time", "_ns", "hits", "host_1", "up", "usage.idle", "_version"]
    assert table.schema.field("time").type == pa.timestamp("us", tz="UTC")
    assert pa.types.is_dictionary(table.schema.field("host").type)
    assert table.column("only").null_count == 50_000
    assert table.column("host").slice(50_000, 1).to_pylist() == ["h01"]
    assert table.column("hits").to_pylist() == rows.fields["hits"].values.tolist()
    assert table.column("usage.idle").to_pylist() == rows.fields["usage.idle"].to_arrow().to_pylist()
    micros, nanos = table.column("time").cast(pa.int64()).to_numpy(), table.column("_ns").to_numpy()
    assert (micros * 1000 + nanos == rows.time_ns).all() and 0 <= nanos.min() < nanos.max() < 1000
    assert table.schema.field("host_1").metadata == {b"dsdb.role": b"field", b"dsdb.key": b"host"}
    assert [table.schema.field(name).nullable for name in ("usage.idle", "hits", "time")] == [True, False, False]
    about = pq.read_metadata(path).row_group(0)
    by_name = {about.column(n).path_in_schema: about.column(n) for n in range(about.num_columns)}
    assert "BYTE_STREAM_SPLIT" in by_name["usage.idle"].encodings
    assert "DELTA_BINARY_PACKED" in by_name["time"].encodings
    assert by_name["time"].compression == "ZSTD"


@pytest.mark.parametrize("file_format", [FIRST_FORMAT, FORMAT])
@pytest.mark.parametrize("whole", [False, True], ids=["nanoseconds", "microseconds"])
def test_timestamps_round_trip_in_both_formats(tmp_path: Path, file_format: int, whole: bool) -> None:
    """Cover the full int64 range, including timestamps that overflow when rounded down to microseconds."""
    most = (1 << 63) - 1
    time_ns = np.array([-most - 1, -most, -1001, -1, 0, 999, 1000, most - 1, most])
    if whole:
        time_ns = np.arange(-4000, 4000, 1000)
    values = Column(FieldType.INTEGER, np.arange(len(time_ns)))
    rows = Rows(np.zeros(len(time_ns), dtype=np.int64), time_ns, np.ones(len(time_ns), dtype=np.int64), {"v": values})
    write_segment(tmp_path / "1.parquet", sample_series(1), rows, SegmentLayout(file_format))
    segment = open_sample(tmp_path / "1.parquet")
    assert segment.times(*ranges((0, len(rows)))).tolist() == time_ns.tolist()
    assert segment.read_group(0, np.arange(1)).time_ns.tolist() == time_ns.tolist()
    unit = "ns" if file_format == FIRST_FORMAT else "us"
    assert pq.read_schema(tmp_path / "1.parquet").field("time").type.unit == unit


def test_a_segment_has_its_runs_and_tags(tmp_path: Path) -> None:
    path = tmp_path / "00000001.parquet"
    rows = write_sample(path)
    segment = Segment(path, 1, 1, ColumnCache(1 << 20))
    series, starts = series_of_runs(segment), segment.run_starts
    assert [one.tag("host") for one in series] == ["h00", "h01", "h02"] and starts.tolist() == [0, 50_000, 100_000]
    assert series[0].tags == (("host", "h00"),) and segment.measurement == "m/ü" and segment.rows == 150_000
    tags = segment.read_tags()
    assert tags["only"].codes.tolist() == [-1, 0, 0] and list(tags["host"].values) == ["h00", "h01", "h02"]
    segment.number_series(np.array([7, 0, 3]))
    runs = segment.runs()
    assert runs.series.tolist() == [7, 0, 3] and runs.starts.tolist() == starts.tolist()
    assert runs.lengths.tolist() == [50_000] * 3 and runs.first_ns.tolist() == [0] * 3
    assert runs.last_ns.tolist() == [int(rows.time_ns[49_999])] * 3
    assert segment.unique and segment.nullable_fields == {"usage.idle"}
    block: Block = segment
    assert block.rows == 150_000


@pytest.mark.slow
@pytest.mark.parametrize("few_ranges", [0, 32])
def test_ranges_of_rows_read_back(tmp_path: Path, monkeypatch: pytest.MonkeyPatch, few_ranges: int) -> None:
    monkeypatch.setattr(segment_columns, "_MAX_RANGES_FOR_PYTHON_LOOP", few_ranges)
    path = tmp_path / "00000001.parquet"
    rows = write_sample(path)
    scattered = [(at, at + 3) for at in range(5, 150_000 - 3, 611)]
    shapes = [
        [(0, 150_000)],
        [(100, 101)],
        [(40_000, 70_000), (70_000, 99_000), (149_000, 150_000)],
        scattered,
        scattered[::9],
        [],
    ]
    for cache_bytes in (0, 1 << 20, 256 << 20):
        segment = open_sample(path, cache_bytes)
        for shape in shapes:
            starts, stops = ranges(*shape)
            wanted = np.concatenate([np.arange(a, b) for a, b in shape] or [np.empty(0, dtype=np.int64)])
            expected = rows.take(wanted)
            segment.prepare(starts, stops, ["hits", "host"])
            assert np.array_equal(segment.times(starts, stops), expected.time_ns)
            assert np.array_equal(segment.versions(starts, stops), expected.version)
            for row in wanted[:: max(len(wanted) // 5, 1)].tolist():
                if (decoded := segment.decoded(None, row)) is not None:
                    assert decoded[1][row - decoded[0]] == rows.time_ns[row]
            for key in rows.fields:
                assert_equal_columns(segment.column(key, starts, stops), expected.fields[key])


@pytest.mark.slow
def test_whole_row_groups_are_views_and_reads_are_shared(tmp_path: Path) -> None:
    path = tmp_path / "00000001.parquet"
    write_sample(path)
    cache = ColumnCache(64 << 20)
    segment = Segment(path, 1, 1, cache)
    everything = ranges((0, 150_000))
    segment.prepare(*everything, ["hits"])
    misses = cache.stats()["cache_misses"]
    one, other = (segment.column("hits", *everything).values for _ in range(2))
    assert np.shares_memory(one, other) and np.shares_memory(one, segment.column("hits", *ranges((7, 9))).values)
    assert cache.stats()["cache_misses"] == misses and cache.stats()["cache_bytes"] == 2 * 8 * 150_000
    assert len(cache.files) == (0 if numeric_file.IS_COMPILED else 1)
    segment.newest_version()
    assert len(cache.files) == 1
    segment.close()
    assert cache.stats()["cache_bytes"] == 0 and len(cache.files) == 0
    assert segment.times(*ranges((0, 2))).tolist() == [0, 1_000_000_007]


@pytest.mark.slow
def test_separately_decoded_row_groups_are_concatenated_once(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("dsdbd.storage.segment.format.ROW_GROUP_ROWS", 30_000)  # each series is a row group
    path = tmp_path / "00000001.parquet"
    rows = write_sample(path)
    cache = ColumnCache(64 << 20)
    segment = Segment(path, 1, 1, cache)
    for key, column in rows.fields.items():
        for place in (140_000, 7, 70_000):
            segment.column(key, *ranges((place, place + 2)))
        parts = cache.stats()["cache_extents"]
        across = segment.run_starts[1:2]
        assert_equal_columns(segment.column(key, across - 5, across + 5), column.take(np.arange(49_995, 50_005)))
        assert cache.stats()["cache_extents"] == parts
        for _ in range(2):
            assert_equal_columns(segment.column(key, *ranges((1, 149_999))), column.take(np.arange(1, 149_999)))
        assert cache.stats()["cache_extents"] == parts - 2
    one, other = (segment.column("hits", *ranges((0, 150_000))).values for _ in range(2))
    assert np.shares_memory(one, other)


def rows_of_length(starts: list[tuple[int, int, int]]) -> Rows:
    """Build rows from (series, first timestamp, count) tuples."""
    series = np.concatenate([np.full(count, one, dtype=np.int64) for one, _, count in starts])
    time_ns = np.concatenate([np.arange(first, first + count, dtype=np.int64) for _, first, count in starts])
    values = Column(FieldType.INTEGER, time_ns * 3)
    return Rows(series, time_ns, np.ones(len(series), dtype=np.int64), {"v": values})


@pytest.mark.slow
def test_file_is_independent_of_append_batch_size(tmp_path: Path) -> None:
    rows = rows_of_length([(0, 0, 70_000), (1, 5, 10), (2, -9, 40_000)])
    files = []
    for pieces in (1, 7, 1000):
        path = tmp_path / f"{pieces}.parquet"
        bounds = np.linspace(0, len(rows), pieces + 1).astype(np.int64)
        with SegmentWriter(path, sample_series(3), {"v": FieldType.INTEGER}, set()) as writer:
            for low, high in itertools.pairwise(bounds):
                writer.append(rows.take(np.arange(low, high)))
            writer.finish()
        files.append(path.read_bytes())
    assert files[0] == files[1] == files[2]
    segment = open_sample(tmp_path / "1.parquet")
    assert segment.runs().lengths.tolist() == [70_000, 10, 40_000] and segment.unique
    assert segment.runs().first_ns.tolist() == [0, 5, -9]


@pytest.mark.parametrize("split", [1, 2, 3])
def test_duplicate_timestamps_are_detected_across_appends(tmp_path: Path, split: int) -> None:
    rows = Rows(
        np.array([0, 0, 0, 1]), np.array([1, 2, 2, 2]), np.array([1, 1, 2, 1]),
        {"v": Column(FieldType.INTEGER, np.arange(4))},
    )  # fmt: skip
    path = tmp_path / "1.parquet"
    with SegmentWriter(path, sample_series(2), {"v": FieldType.INTEGER}, set()) as writer:
        writer.append(rows.take(np.arange(split)))
        writer.append(rows.take(np.arange(split, 4)))
        writer.finish()
    segment = open_sample(path)
    assert not segment.unique and segment.runs().lengths.tolist() == [3, 1]


def test_long_strings_produce_small_row_groups(tmp_path: Path) -> None:
    texts = Column(FieldType.STRING, pa.array(["x" * 3_000] * 20 + ["y" * 30_000] + ["z"] * 20))
    rows = Rows(np.zeros(41, dtype=np.int64), np.arange(41), np.ones(41, dtype=np.int64), {"s": texts})
    write_segment(tmp_path / "1.parquet", sample_series(1), rows, SegmentLayout(row_group_bytes=10_000))
    groups = pq.read_metadata(tmp_path / "1.parquet")
    assert groups.num_row_groups > 7
    assert_equal_columns(open_sample(tmp_path / "1.parquet").column("s", *ranges((0, 41))), texts)


@pytest.mark.slow
def test_series_without_tags_and_many_short_runs(tmp_path: Path) -> None:
    write_segment(tmp_path / "1.parquet", SeriesSet.of("m", [Series("m", ())]), sample_rows(1, 10))
    segment = open_sample(tmp_path / "1.parquet")
    assert series_of_runs(segment) == [Series("m", ())] and segment.tags == {}
    count = 2 * ROW_GROUP_ROWS + 5_000
    names = [Series("m", (("id", f"{number:06d}"),)) for number in range(count)]
    write_segment(tmp_path / "2.parquet", SeriesSet.of("m", names), sample_rows(count, 1))
    segment = open_sample(tmp_path / "2.parquet")
    assert series_of_runs(segment) == names and segment.runs().lengths.tolist() == [1] * count
    # A row group's dictionary holds only the strings of that row group.
    groups = pq.read_metadata(tmp_path / "2.parquet")
    sizes = [groups.row_group(at).column(0).total_uncompressed_size for at in range(groups.num_row_groups)]
    assert len(sizes) == 3 and max(sizes[:2]) < 1.5 * min(sizes[:2]) and max(sizes) < 20 * ROW_GROUP_ROWS


# --- corruption


@pytest.mark.slow
def test_flipped_byte_is_never_read_as_valid_data(tmp_path: Path) -> None:
    """Corruption either raises CorruptData or has no effect; it never changes a returned value."""
    path = tmp_path / "00000001.parquet"
    rows = write_sample(path, 3, 40)
    data = path.read_bytes()
    everything = ranges((0, 120))
    caught = 0
    for at in (*range(0, len(data), 7), data.index(b"\x03_ns") + 1):
        damaged = bytearray(data)
        damaged[at] ^= 0x10
        path.write_bytes(damaged)
        try:
            segment = open_sample(path)
            assert series_of_runs(segment) == sample_series(3).parsed()
            for key in segment.fields:
                assert segment.column(key, *everything).to_arrow().equals(rows.fields[key].to_arrow())
            assert segment.times(*everything).tolist() == rows.time_ns.tolist()
        except CorruptData as error:
            assert str(path) in error.message
            caught += 1
    assert caught > len(data) / 7 * 0.3


@pytest.mark.parametrize("error", [pa.ArrowMemoryError("malloc of size 4096 failed"), MemoryError()])
def test_out_of_memory_is_not_treated_as_corruption(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, error: MemoryError
) -> None:
    path = tmp_path / "00000001.parquet"
    rows = write_sample(path, 3, 40)
    segment = open_sample(path, 0)
    with monkeypatch.context() as patch:
        patch.setattr(pq.ParquetFile, "read_row_groups", raising(error))
        with pytest.raises(OSError, match="not enough memory") as caught:
            segment.read_group(0, segment.runs().series)
        assert caught.value.errno == errno.ENOMEM and caught.value.filename == str(path)
        # No read needs this much memory, so a length field must be corrupt.
        patch.setattr(
            pq.ParquetFile, "read_row_groups", raising(pa.ArrowMemoryError(f"malloc of size {1 << 50} failed"))
        )
        with pytest.raises(CorruptData, match="malloc"):
            segment.read_group(0, segment.runs().series)
    assert len(segment.read_group(0, segment.runs().series)) == len(rows)
    segment.close()


def raising(error: BaseException) -> Callable[..., None]:
    def call(*arguments: object, **options: object) -> None:
        raise error

    return call


@pytest.mark.slow
def test_corrupt_run_table_is_detected(tmp_path: Path) -> None:
    path = tmp_path / "00000001.parquet"
    write_sample(path, 3, 40)
    at = Segment(path, 1, 1)._runs_at
    data = bytearray(path.read_bytes())
    for offset in range(at.offset, at.offset + at.size_bytes, 5):
        data[offset] ^= 1
        path.write_bytes(data)
        with pytest.raises(
            CorruptData, match=r"00000001\.parquet cannot be read: checksum mismatch in the series run table"
        ):
            Segment(path, 1, 1).read_tags()
        data[offset] ^= 1


@pytest.mark.parametrize("content", [b"", b"PAR1", b"x" * 100, b"PAR1" + b"\xff" * 100 + b"PAR1"])
def test_non_parquet_files_are_rejected(tmp_path: Path, content: bytes) -> None:
    path = tmp_path / "00000001.parquet"
    path.write_bytes(content)
    with pytest.raises(CorruptData):
        Segment(path, 1, 1)


def test_third_party_parquet_files_are_rejected(tmp_path: Path) -> None:
    path = tmp_path / "00000001.parquet"
    pq.write_table(pa.table({"a": [1]}), path)
    with pytest.raises(CorruptData):
        Segment(path, 1, 1)


def test_unsupported_format_version_is_rejected(tmp_path: Path) -> None:
    path = tmp_path / "00000001.parquet"
    old = b'{"about": {"format": 1, "measurement": "m", "columns": [], "row_group_times": []}, "crc32": 1}'
    pq.write_table(pa.table({"a": [1]}).replace_schema_metadata({b"dsdb": old}), path)
    with pytest.raises(CorruptData, match="unsupported file format; this version reads formats 2"):
        Segment(path, 1, 1)


def test_run_table_is_stored_before_the_footer(tmp_path: Path) -> None:
    path = tmp_path / "00000001.parquet"
    write_sample(path, 3, 40)
    at = Segment(path, 1, 1)._runs_at
    footer_bytes = pq.read_metadata(path).serialized_size
    assert at.offset + at.size_bytes <= path.stat().st_size - footer_bytes - 8
    with path.open("rb") as file:
        file.seek(at.offset)
        table = segment_format.decode_runs(file.read(at.size_bytes))
    assert table.lengths.tolist() == [40] * 3
