"""A compaction that cannot read its own output fails, instead of retrying or quarantining its inputs."""

from __future__ import annotations

from pathlib import Path
from unittest import mock

import pytest

from dsdbd.storage.segment.corruption import CorruptFile
from tests.storage.storage_model import make_batch, make_shard, scan


@pytest.mark.parametrize(("names", "opening"), [("m", "open_numbered"), ("mn", "open_shared")])
def test_corrupt_output_keeps_the_inputs(tmp_path: Path, names: str, opening: str) -> None:
    shard = make_shard(tmp_path, pytest.fail)
    for version, times in ((1, (1, 2, 3)), (2, (4,))):
        for name in names:
            shard.check_types(batch := make_batch(version, [("a", at, {"f": 1.0}) for at in times], name))
            shard.insert(batch, 1, 0.0)
        shard.flush()
    rows, files = scan(shard), set(tmp_path.rglob("*.parquet"))
    error = CorruptFile("unreadable", tmp_path / "output")
    with mock.patch.object(shard.state.directory, opening, side_effect=[error]), pytest.raises(CorruptFile):
        shard.merge(full=True)
    assert (scan(shard), set(tmp_path.rglob("*.parquet"))) == (rows, files)
