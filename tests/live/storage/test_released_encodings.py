"""The previous release reads every encoding, because it can receive segments from upgraded nodes."""

from __future__ import annotations

import json
import shutil
from typing import TYPE_CHECKING

import pyarrow as pa
import pytest

from tests.live.released import released_environ
from tests.storage.segment.encoded_files import ROWS, write_all_encodings

if TYPE_CHECKING:
    from pathlib import Path

    from tests.live.daemons import Cluster

pytestmark = pytest.mark.slow


def test_previous_release_reads_every_encoding_exactly(cluster: Cluster, tmp_path: Path) -> None:
    files = [path for pair in write_all_encodings(tmp_path) for path in pair]
    node = cluster.add(environ=released_environ("0.2.0")).start()
    for path in files:
        node.query(f'CREATE DATABASE "{path.stem}"')
        # Two small measurements are flushed to a shared segment, but a single one gets a dedicated segment.
        names = "mn" if path.stem.startswith("shared") else "m"
        lines = [f"{name} f=1,i=1i,sparse_f=1,sparse_i=1i,zeros=1 {ROWS.time_ns[0]}" for name in names]
        assert node.write("\n".join(lines), db=path.stem).status == 204
    assert node.stop() == 0
    for path in files:
        (flushed,) = (node.root / "data" / path.stem).rglob("*.parquet")
        shutil.copyfile(path, flushed)
    node.start()
    for path in files:
        keys = ["f", "i"] if path.stem.startswith("shared") else list(ROWS.fields)
        response = node.get("/query", q=f"SELECT {', '.join(keys)} FROM m", db=path.stem, epoch="ns")
        document = json.loads(response.body, parse_int=lambda text: -0.0 if text == "-0" else int(text))
        times, *columns = zip(*document["results"][0]["series"][0]["values"], strict=True)
        assert list(times) == ROWS.time_ns.tolist()
        for key, found in zip(keys, columns, strict=True):
            expected = ROWS.fields[key].to_arrow()
            assert list(map(repr, pa.array(found, expected.type).to_pylist())) == list(map(repr, expected.to_pylist()))
