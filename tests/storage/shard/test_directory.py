"""ShardDirectory opens a shard's files, and removes a file only if it has definitely been superseded."""

from __future__ import annotations

from pathlib import Path

from dsdbd.storage.segment.file_name import segment_name
from dsdbd.storage.segment.shared_format import SHARED_KEY
from tests.storage.storage_model import make_batch, make_shard, scan


def test_compacted_file_with_corrupt_footer_supersedes_nothing(tmp_path: Path) -> None:
    shard = make_shard(tmp_path / "1", lambda _: None)
    for name in ("m", "n"):
        shard.insert(make_batch(1, [("a", 1, {"f": 1.0})], name), 1, 0.0)
    shard.flush()
    rows = scan(shard)
    (file,) = (tmp_path / "1").rglob("*.parquet")
    content = file.read_bytes()
    # Leave the column table, and the metadata entry that points to it, intact.
    footer_at = len(content) - 8 - int.from_bytes(content[-8:-4], "little")
    assert footer_at + 100 < content.rindex(SHARED_KEY)
    merged = file.with_name(segment_name(1, 2))
    merged.write_bytes(content[:footer_at] + b"\xff" * 100 + content[footer_at + 100 :])

    problems: list[str] = []
    assert scan(make_shard(tmp_path / "1", problems.append)) == rows != []
    assert len(problems) == 1 and str(merged) in problems[0]
    assert file.exists() and not merged.exists()
