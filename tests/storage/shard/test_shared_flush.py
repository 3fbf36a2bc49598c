"""A measurement gets dedicated files only if the wide layout suits its rows."""

from __future__ import annotations

from pathlib import Path

import numpy as np
import pyarrow as pa
import pytest

from dsdbd.model.columns import Batch, Column, Points
from dsdbd.model.field_type import FieldType
from dsdbd.storage import Store
from tests.storage.storage_model import KEY, open_store, scan


@pytest.mark.slow
@pytest.mark.parametrize(("tag_keys", "fields"), [(1, 1_500), (1_500, 1)])
def test_rows_with_thousands_of_columns_share_a_file(tmp_path: Path, tag_keys: int, fields: int) -> None:
    store = open_store(tmp_path)
    index = np.arange(tag_keys)
    columns = {f"f{place}": Column(FieldType.FLOAT, index + 0.5) for place in range(fields)}
    keys = tuple(b"m,k%d=v" % number for number in index.tolist())
    store.submit(KEY, Batch(1, (Points("m", keys, index.astype(np.int32), index, columns),))).result(20)
    (shard,) = store.shards()
    before = scan(shard, fields=["f0"])
    assert len(before) == tag_keys
    shard.flush()
    (file,) = (tmp_path / "data").rglob("*.parquet")
    assert file.parent.name == "%"  # no measurement has a directory of this name
    assert scan(shard, fields=["f0"]) == before
    store.close()


def write_measurements(tmp_path: Path, column: Column) -> Store:
    store, times = open_store(tmp_path), np.arange(len(column))
    first = np.zeros(len(column), np.int32)
    points = tuple(Points(f"m{at}", (b"m%d" % at,), first, times, {"f": column}) for at in range(5))
    store.submit(KEY, Batch(1, points)).result(20)
    store.flush()
    return store


def test_rows_of_one_measurement_do_not_pin_their_row_group(tmp_path: Path) -> None:
    store = write_measurements(tmp_path, Column(FieldType.FLOAT, np.arange(100.0)))
    (file,) = store.shards()[0].state.shared
    values = file.read(100, 200)
    assert values.time_ns.tolist() == list(range(100))
    assert all(array.base is None for array in (values.time_ns, values.version, values.words))
    store.close()


@pytest.mark.parametrize(("length", "files"), [(10, 1), (1_000, 5)])
def test_long_strings_get_dedicated_files(tmp_path: Path, length: int, files: int) -> None:
    store = write_measurements(tmp_path, Column(FieldType.STRING, pa.array([f"{at:0{length}}" for at in range(100)])))
    assert len(list((tmp_path / "data").rglob("*.parquet"))) == files
    store.close()
