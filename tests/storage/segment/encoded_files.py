"""Writes segments with every combination of column type and encoding, to test Parquet readers."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from functools import partial
from pathlib import Path
from typing import Any

import numpy as np
import pyarrow as pa
import pyarrow.parquet as pq
import pytest

from dsdbd.model.columns import Column
from dsdbd.model.scan import SeriesSet
from dsdbd.model.series import Series
from dsdbd.storage.blocks.rows import Rows
from dsdbd.storage.blocks.value_table import ValueTable
from dsdbd.storage.catalog.series_catalog import SeriesCatalog
from dsdbd.storage.measurement.column_names import name_columns
from dsdbd.storage.segment import encodings, shared_segment, writer
from dsdbd.storage.segment.encodings import DELTA, DICTIONARY, PLAIN, SPLIT


def extreme_rows(count: int) -> Rows:
    """Return rows with both zeros, the limits of each type, and nulls."""
    chance = np.random.default_rng(1)
    floats = chance.choice([0.0, -0.0, 5e-324, -1.7976931348623157e308, 0.1 + 0.2, *chance.normal(size=50)], count)
    integers = chance.choice([0, -(2**63), 2**63 - 1, *chance.integers(-(10**12), 10**12, 50)], count)
    missing = chance.random(count) < 0.3
    arrays = {
        "f": pa.array(floats),
        "i": pa.array(integers),
        "sparse_f": pa.array(floats, mask=missing),
        "sparse_i": pa.array(integers, mask=missing),
        "zeros": pa.array(chance.choice([0.0, -0.0], count)),
    }
    time_ns, versions = 10**18 + chance.integers(1, 10**9, (2, count)).cumsum(axis=1)
    fields = {key: Column.from_arrow(array) for key, array in arrays.items()}
    return Rows(np.zeros(count, np.int64), time_ns, versions, fields)


ROWS = extreme_rows(5_000)


def write_dedicated(path: Path, rows: Rows) -> None:
    writer.write_segment(path, SeriesSet.of("m", [Series("m", ())]), rows)


def write_shared(path: Path, rows: Rows, keys: Sequence[str]) -> None:
    catalog = SeriesCatalog()
    series = np.full(len(rows), catalog.entry("m").number(b"m"))
    fields = {catalog.fields.number("m", key, rows.fields[key].type): rows.fields[key] for key in keys}
    parts = [ValueTable.of_column(field, series, rows.time_ns, rows.version, one) for field, one in fields.items()]
    shared_segment.write_shared_segment(path, parts, lambda columns: name_columns(columns, catalog))


def write_all_encodings(directory: Path) -> list[tuple[Path, Path]]:
    """Write ``ROWS`` in each encoding, and return the pairs of a dedicated and a shared segment."""

    def choose(by_kind: dict[str, str], values: Any, **_: Any) -> str:
        return by_kind[values.dtype.kind]

    pairs = []
    for floats, integers in ((SPLIT, DELTA), (PLAIN, PLAIN), (DICTIONARY, DICTIONARY)):
        pair = directory / f"dedicated-{floats}.parquet", directory / f"shared-{floats}.parquet"
        with pytest.MonkeyPatch.context() as patch:
            for module in (encodings, shared_segment, writer):
                patch.setattr(module, "choose_encoding", partial(choose, {"f": floats, "i": integers}))
            write_dedicated(pair[0], ROWS)
            write_shared(pair[1], ROWS, ["f", "i"])
        expected = {"DOUBLE": floats, "INT64": integers, "INT32": integers}
        for path in pair:
            for column in pq.read_metadata(path).row_group(0).to_dict()["columns"]:
                if column["physical_type"] in expected:
                    assert expected[column["physical_type"]] in column["encodings"]
        pairs.append(pair)
    return pairs


def check_reader(directory: Path, read: Callable[[Path], Any]) -> None:
    """Assert that ``read`` returns an Arrow table with exactly the written values for every encoding."""
    common = {"time": ROWS.time_ns // 1000, "_ns": ROWS.time_ns % 1000, "_version": ROWS.version}
    dedicated = {name: values.tolist() for name, values in common.items()}
    dedicated |= {key: column.to_arrow().to_pylist() for key, column in ROWS.fields.items()}
    nulls = [None] * len(ROWS)
    shared = {name: dedicated[name] * 2 for name in common}
    shared |= {"float": dedicated["f"] + nulls, "integer": nulls + dedicated["i"]}
    for pair in write_all_encodings(directory):
        for path, expected in zip(pair, (dedicated, shared), strict=True):
            table = read(path)
            for name, values in expected.items():
                found = (table[name].cast(pa.int64()) if name == "time" else table[name]).to_pylist()
                # Unlike ==, repr distinguishes negative zero.
                assert list(map(repr, found)) == list(map(repr, values)), (path.name, name)
