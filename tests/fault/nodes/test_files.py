"""The file reader matches the storage engine: it returns the newest versions and omits deleted rows."""

from __future__ import annotations

import json
from pathlib import Path
from typing import Any

import numpy as np
import pyarrow as pa
import pyarrow.parquet as pq
import pytest

from tests.fault.nodes.files import read_content


def store(path: Path, measurement: str, rows: dict[str, list[Any]], roles: list[list[str]]) -> None:
    path.parent.mkdir(parents=True, exist_ok=True)
    about = json.dumps({"format": 2, "measurement": measurement, "columns": roles})
    made = pa.table(rows)
    with pq.ParquetWriter(path, made.schema) as writer:
        writer.write_table(made)
        writer.add_key_value_metadata({"dsdb": json.dumps({"about": about, "crc32": 0})})


@pytest.mark.parametrize("negated", [False, True])
def test_files_are_merged_by_version_without_deleted_rows(tmp_path: Path, negated: bool) -> None:
    roles = [
        ["host", "tag", "host"],
        ["time", "time", "time"],
        ["_version", "version", "_version"],
        ["v", "field", "v"],
    ]
    shard = tmp_path / "d" / "autogen" / "5"
    times = np.array([10, 20, 30], "datetime64[ns]")
    first = {"host": ["a", "a", "b"], "time": times, "_version": [3, 3, 3], "v": [1, None, 3]}
    second = {"host": ["a", "a", "b"], "time": times, "_version": [2, 4, 9], "v": [100, 200, None]}
    store(shard / "m" / "00000001.parquet", "m", first, roles)
    store(shard / "m" / "00000002.parquet", "m", second, roles)
    found = read_content(tmp_path, "d")
    assert found[5, "m", "v"].to_pylist() == [
        {"series": "host=a", "time": 10, "version": 3, "value": 1},
        {"series": "host=a", "time": 20, "version": 4, "value": 200},
        {"series": "host=b", "time": 30, "version": 3, "value": 3},
    ]
    # Delete one host's rows below version 4 with timestamps 10 to 29. The row with version 2 must not reappear.
    marks = {"format": 1, "tombstones": [["m", ["equals", "host", "b" if negated else "a", negated], 10, 29, 4, []]]}
    (shard / "tombstones.json").write_text(json.dumps(marks))
    assert [row["value"] for row in read_content(tmp_path, "d")[5, "m", "v"].to_pylist()] == [200, 3]


def test_shared_file_is_split_by_measurement(tmp_path: Path) -> None:
    made = pa.table(
        {
            "measurement": ["k", "m", "m"],
            "series": ["k", "m,host=a", "m,host=b"],
            "field": ["on", "v", "v"],
            "time": np.array([1, 2, 3], "datetime64[us]"),
            "_ns": [5, 0, 0],
            "float": [None, 1.5, 2.5],
            "integer": pa.array([None] * 3, pa.int64()),
            "string": pa.array([None] * 3, pa.string()),
            "boolean": [True, None, None],
            "_version": [7, 8, 9],
        }
    )
    path = tmp_path / "d" / "autogen" / "5" / "%" / "00000001.parquet"
    path.parent.mkdir(parents=True)
    with pq.ParquetWriter(path, made.schema) as writer:
        writer.write_table(made)
        writer.add_key_value_metadata({"dsdb.shared": "{}"})
    found = read_content(tmp_path, "d")
    assert found[5, "k", "on"].to_pylist() == [{"series": "", "time": 1005, "version": 7, "value": True}]
    assert [(row["series"], row["value"]) for row in found[5, "m", "v"].to_pylist()] == [
        ("host=a", 1.5),
        ("host=b", 2.5),
    ]
