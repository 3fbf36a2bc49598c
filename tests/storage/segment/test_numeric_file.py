"""The compiled decoder returns what pyarrow returns, and declines damaged files without crashing."""

import contextlib
import random
from functools import partial
from itertools import product

import numpy as np
import pyarrow as pa
import pyarrow.parquet as pq
import pytest
from msgspec.structs import replace

from dsdbd.errors import CorruptData
from dsdbd.model.scan import SeriesSet
from dsdbd.model.series import Series
from dsdbd.storage.segment.column_cache import ColumnCache
from dsdbd.storage.segment.columns import read_outline
from dsdbd.storage.segment.encodings import DELTA, DICTIONARY, PLAIN, SPLIT, writer_options
from dsdbd.storage.segment.format import FIRST_FORMAT, FORMAT, SegmentLayout
from dsdbd.storage.segment.parquet import numeric_file
from dsdbd.storage.segment.parquet.numeric_file import open_file
from dsdbd.storage.segment.reader import Segment
from dsdbd.storage.segment.verification import verify_segment
from dsdbd.storage.segment.writer import write_segment
from tests.helpers.examples import by_profile
from tests.helpers.tools import NOT_COMPILED
from tests.storage.segment.encoded_files import ROWS, write_all_encodings, write_dedicated

pytestmark = pytest.mark.skipif(not numeric_file.IS_COMPILED, reason=NOT_COMPILED)
KINDS = [*product(("int64", "int32"), (PLAIN, DELTA, DICTIONARY)), *product(["float64"], (PLAIN, SPLIT, DICTIONARY))]


def random_column(chance, dtype, rows, nullable):
    bits = 8 * np.dtype(dtype).itemsize
    steps = chance.integers(0, 2**64, rows, np.uint64) >> np.uint64(64 - chance.integers(1, bits + 1))
    steps[chance.random(rows) < chance.choice([0, 0.9, 0.999])] = 0
    values = (steps.cumsum() if chance.random() < 0.7 else steps).astype(f"u{bits // 8}").view(dtype)
    return pa.array(values, mask=chance.random(rows) < chance.choice([0, 0.01, 0.5, 0.99, 1]) if nullable else None)


def write_random(path, chance, rows, **options):
    names = {f"{dtype} {how} {nullable}": (dtype, how, nullable) for (dtype, how), nullable in product(KINDS, (0, 1))}
    arrays = [random_column(chance, dtype, rows, nullable) for dtype, _, nullable in names.values()]
    fields = [pa.field(name, dtype, bool(nullable)) for name, (dtype, _, nullable) in names.items()]
    table = pa.table(arrays, schema=pa.schema(fields, {"dsdb": "entry"}))
    pq.write_table(table, path, **writer_options({name: how for name, (_, how, _) in names.items()}) | options)
    return table


def assert_equal(found, expected, factor=1):
    values, valid = found
    assert (
        values.tobytes()
        == (expected.fill_null(0).to_numpy() * factor if factor > 1 else expected.fill_null(0).to_numpy()).tobytes()
    )
    assert (valid is None) == (expected.null_count == 0)
    assert valid is None or np.array_equal(valid, expected.is_valid().to_numpy())


@pytest.mark.parametrize("seed", range(by_profile(quick=12, full=400)))
def test_all_encodings_widths_and_page_sizes_match_pyarrow(tmp_path, seed):
    chance, path = np.random.default_rng(seed), tmp_path / "file"
    rows = int(chance.choice([1, 2, 33, 129, 258, 2_000]))
    group, page, dictionary_bytes = (int(chance.choice(sizes)) for sizes in ([257, 5_000], [40, 9_999], [64, 1 << 20]))
    options = {"max_rows_per_page": page, "write_batch_size": 20, "dictionary_pagesize_limit": dictionary_bytes}
    write_random(path, chance, rows, row_group_size=group, **options)
    outline, file = open_file(path, b"dsdb")
    assert outline == read_outline(path, ColumnCache(0), 1)
    first = int(chance.integers(len(outline.rows)))
    stop = int(chance.integers(first, len(outline.rows))) + 1
    with pq.ParquetFile(path) as reference:
        table = reference.read_row_groups(range(first, stop))
    factors = {name: 1_000 if name.startswith("int64") and seed % 2 else 1 for name in table.column_names}
    found = file.read(factors | {"unknown": 1}, first, stop)
    assert found.keys() == factors.keys()
    for name, factor in factors.items():
        assert_equal(found[name], table[name], factor)


def everything(path):
    segment = Segment(path, 0, 0)
    groups = list(segment.read_groups())
    segment.close()
    columns = [
        (key, one.type, one.values.tobytes(), one.to_arrow().is_valid())
        for rows in groups
        for key, one in rows.fields.items()
    ]
    return (
        segment.fields,
        segment.nullable_fields,
        [(rows.time_ns.tobytes(), rows.version.tobytes()) for rows in groups],
        columns,
    )


@pytest.mark.parametrize("default_pages", ["1.0", "2.0"])
def test_numeric_segments_of_both_formats_need_no_pyarrow_reader(tmp_path, monkeypatch, default_pages):
    monkeypatch.setattr(pq, "ParquetWriter", partial(pq.ParquetWriter, data_page_version=default_pages))
    paths = [path for path, _ in write_all_encodings(tmp_path)]
    for number in (FIRST_FORMAT, FORMAT):
        paths.append(tmp_path / f"format-{number}")
        write_segment(paths[-1], SeriesSet.of("m", [Series("m", ())]), ROWS, SegmentLayout(number))
    with monkeypatch.context() as patch:
        patch.setattr(numeric_file, "IS_COMPILED", False)
        expected = list(map(everything, paths))
    monkeypatch.delattr(pq, "ParquetFile")
    assert list(map(everything, paths)) == expected


def test_a_field_of_the_first_format_may_have_the_name_of_the_nanosecond_column(tmp_path, monkeypatch):
    rows = replace(ROWS, fields={"_ns": ROWS.fields["i"]})
    monkeypatch.setattr("dsdbd.storage.segment.format.NANOS", "unreserved")
    write_segment(path := tmp_path / "file", SeriesSet.of("m", [Series("m", ())]), rows, SegmentLayout(FIRST_FORMAT))
    assert "_ns" in pq.read_schema(path).names
    (found,) = Segment(path, 0, 0).read_groups()
    assert np.array_equal(found.time_ns, rows.time_ns)
    assert np.array_equal(found.fields["_ns"].values, rows.fields["_ns"].values)


def test_a_replaced_or_foreign_file_is_declined(tmp_path):
    path, chance = tmp_path / "file", np.random.default_rng(1)
    name = write_random(path, chance, 50).column_names[0]
    _, file = open_file(path, b"dsdb")
    (tmp_path / "copy").write_bytes(path.read_bytes())
    (tmp_path / "copy").replace(path)
    assert file.read({name: 1}, 0, 1) == {}
    for options in ({"write_page_checksum": False}, {"data_page_version": "2.0"}):
        write_random(path, chance, 50, **options)
        assert open_file(path, b"dsdb")[1].read({name: 1}, 0, 1) == {}
    write_random(path, chance, 50, compression="snappy")
    assert open_file(path, b"dsdb") is None


@pytest.mark.parametrize("seed", range(by_profile(quick=2, full=100)))
def test_a_flipped_bit_never_changes_a_value(tmp_path, seed):
    path, chance = tmp_path / "file", random.Random(seed)
    table = write_random(path, np.random.default_rng(seed), 140, row_group_size=70, store_schema=True)
    data, declined = path.read_bytes(), 0
    for _ in range(60):
        damaged = bytearray(data)
        damaged[chance.randrange(len(data) - pq.read_metadata(pa.BufferReader(data)).serialized_size - 8)] ^= (
            1 << chance.randrange(8)
        )
        path.write_bytes(damaged)
        _, file = open_file(path, b"dsdb")
        for name in table.column_names:
            if (found := file.read({name: 1}, 0, 2).get(name)) is None:
                declined += 1
            else:
                assert_equal(found, table[name])
    assert declined > 20


@pytest.mark.parametrize("seed", range(by_profile(quick=2, full=100)))
def test_arbitrary_footers_and_decompressed_pages_stay_in_bounds(tmp_path, monkeypatch, seed):
    """Checksums protect neither the footer nor against a faulty writer. Run this with ASan after a change."""
    path, chance, outcomes = tmp_path / "file", random.Random(seed), set()
    table = write_random(path, np.random.default_rng(seed), 300, row_group_size=150)
    data, decompress = path.read_bytes(), numeric_file._decompress

    def damage(intact, first, count):
        damaged = bytearray(intact)
        for _ in range(chance.choice([1, 1, 5])):
            damaged[first + chance.randrange(chance.choice([min(count, 12), count]))] = chance.randrange(256)
        return damaged

    size = int.from_bytes(data[-8:-4], "little")
    for number in range(80):
        path.write_bytes(damage(data, len(data) - 8 - size, size) if number % 2 else data)
        monkeypatch.setattr(numeric_file, "_decompress", lambda frames, size: damage(decompress(frames, size), 0, size))
        with contextlib.suppress(UnicodeDecodeError):
            if opened := open_file(path, b"dsdb"):
                found = [opened[1].read({name: 1}, 0, 2).get(name) for name in table.column_names]
                opened[1].read(dict.fromkeys(table.column_names, 1), 0, 2)
                outcomes.update(one and len(one[0]) for one in found)
    assert outcomes == {None, 300}


def test_verification_finds_damage_that_only_pyarrow_reads(tmp_path):
    write_dedicated(path := tmp_path / "file", ROWS)
    data = bytearray(path.read_bytes())
    at = data.rindex(b"ARROW:schema") + 20
    data[at : at + 40] = bytes(40)
    path.write_bytes(data)
    with pytest.raises(CorruptData):
        list(verify_segment(path))
