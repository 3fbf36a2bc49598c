"""DSDB's metadata entry is found in the tail of a file without decoding the Parquet footer."""

from __future__ import annotations

from pathlib import Path

import pyarrow as pa
import pyarrow.parquet as pq
import pytest

from dsdbd.storage.segment.shared_format import SHARED_KEY, find_shared_footer


@pytest.mark.parametrize("size", [0, 1, 127, 128, 200, 20_000])
def test_entry_matches_the_decoded_footer(tmp_path: Path, size: int) -> None:
    path, content = tmp_path / "a.parquet", "x" * size
    # The column statistics, which precede the entry, contain a string that looks like the entry.
    table = pa.table({"text": [SHARED_KEY.decode() + "\x18\x01y"]})
    with pq.ParquetWriter(path, table.schema) as writer:
        writer.write_table(table)
        writer.add_key_value_metadata({SHARED_KEY: content, b"another": b"entry"})
    assert find_shared_footer(path.read_bytes()) == content.encode() == pq.read_metadata(path).metadata[SHARED_KEY]


@pytest.mark.parametrize("end", [b"", b"PAR1", SHARED_KEY, SHARED_KEY + b"\x18", SHARED_KEY + b"\x18\xff\xff"])
def test_missing_or_truncated_entry_is_not_found(end: bytes) -> None:
    assert find_shared_footer(end) is None
