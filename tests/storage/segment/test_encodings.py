"""A flush chooses compact encodings, and every encoding is lossless in DSDB and in other readers."""

from __future__ import annotations

from pathlib import Path
from typing import Any

import duckdb
import numpy as np
import polars
import pyarrow as pa
import pyarrow.parquet as pq
import pytest

from dsdbd.model.columns import Column
from dsdbd.storage.blocks.rows import Rows
from dsdbd.storage.catalog.series_catalog import SeriesCatalog
from dsdbd.storage.measurement.column_names import number_columns
from dsdbd.storage.segment.encodings import DELTA, DICTIONARY, PLAIN, SPLIT
from dsdbd.storage.segment.reader import Segment
from dsdbd.storage.segment.shared_segment import SharedSegment
from tests.storage.segment.encoded_files import ROWS, check_reader, write_all_encodings, write_dedicated, write_shared


def typical_columns(count: int) -> dict[str, Any]:
    chance = np.random.default_rng(count)
    walk = 50 + chance.normal(size=count).cumsum()
    return {
        "all digits": walk,
        "two decimals": walk.round(2),
        "two decimals, narrow range": chance.normal(50, 3, count).round(2),
        "two decimals after zeros": np.where(np.arange(count) < count // 2, 0, walk.round(2)),
        "temperature": (walk / 30).round(1),
        "float counter": chance.integers(0, 5_000, count).cumsum().astype(np.float64),
        "counter": chance.integers(0, 1_000, count).cumsum(),
        "constant": np.full(count, 360),
        "time offset": chance.integers(0, 360, count) * 10**10,
        "status": chance.choice([200, 404, 70_000_000], count),
    }


def stored_bytes(source: Any, name: str) -> int:
    footer = pq.read_metadata(source)
    at = footer.schema.names.index(name)
    return sum(footer.row_group(group).column(at).total_compressed_size for group in range(footer.num_row_groups))


def assert_nearly_smallest(path: Path, name: str) -> None:
    """Compare a column's size with the result of writing the whole column in every encoding."""
    with pq.ParquetFile(path) as file:
        table, sizes = file.read([name], use_threads=False), []
    for encoding in (SPLIT if table[name].type == pa.float64() else DELTA, PLAIN, DICTIONARY):
        options = {} if encoding == DICTIONARY else {"use_dictionary": False, "column_encoding": encoding}
        sink = pa.BufferOutputStream()
        pq.write_table(table, sink, pq.read_metadata(path).row_group(0).num_rows, compression="zstd", **options)
        sizes.append(stored_bytes(pa.BufferReader(sink.getvalue()), name))
    assert stored_bytes(path, name) <= 1.15 * min(sizes) + 0.1 * len(table), (name, sizes)


@pytest.mark.slow
@pytest.mark.parametrize("count", [1_000, 5_000, 20_000, pytest.param(100_000, marks=pytest.mark.slow)])
def test_flush_chooses_nearly_the_smallest_encoding(tmp_path: Path, count: int) -> None:
    fields = {key: Column.from_arrow(pa.array(values)) for key, values in typical_columns(count).items()}
    versions = np.resize(10**18 + np.random.default_rng(1).integers(10**7, 10**9, 97).cumsum(), count)
    rows = Rows(np.zeros(count, np.int64), np.arange(count) * 10**10, versions, fields)
    write_dedicated(tmp_path / "dedicated", rows)
    for name in (*fields, "time", "_ns", "_version"):
        assert_nearly_smallest(tmp_path / "dedicated", name)
    for key, column in fields.items():
        write_shared(tmp_path / "shared", rows, [key])
        for name in (column.type.value, "time", "_version"):
            assert_nearly_smallest(tmp_path / "shared", name)


def test_sparse_field_is_sampled_without_its_nulls(tmp_path: Path) -> None:
    positions = np.arange(40_000)
    values = pa.array(typical_columns(len(positions))["two decimals"], mask=positions < 32_000)
    write_dedicated(tmp_path / "file", Rows(positions * 0, positions, positions, {"v": Column.from_arrow(values)}))
    assert_nearly_smallest(tmp_path / "file", "v")


@pytest.mark.slow
def test_dsdb_reads_every_encoding_exactly(tmp_path: Path) -> None:
    for dedicated, shared in write_all_encodings(tmp_path):
        segment = Segment(dedicated, 1, 1)
        for key, column in ROWS.fields.items():
            found = segment.column(key, np.array([0]), np.array([len(ROWS)]))
            assert repr(found.to_arrow().to_pylist()) == repr(column.to_arrow().to_pylist())
        file = SharedSegment(shared, 1, 1)
        file.number_columns(lambda columns: number_columns(columns, SeriesCatalog()))
        values = file.read()
        assert values.words.tobytes() == ROWS.fields["f"].values.tobytes() + ROWS.fields["i"].values.tobytes()
        assert values.version.tolist() == ROWS.version.tolist() * 2
        assert values.time_ns.tolist() == ROWS.time_ns.tolist() * 2


@pytest.mark.slow
def test_duckdb_reads_every_encoding_exactly(tmp_path: Path) -> None:
    with duckdb.connect() as connection:
        check_reader(tmp_path, lambda path: pa.table(connection.read_parquet(str(path))))


@pytest.mark.slow
def test_polars_reads_every_encoding_exactly(tmp_path: Path) -> None:
    check_reader(tmp_path, lambda path: polars.read_parquet(path).to_arrow())
