"""The first DuckDB query of the manual returns each flushed value once, wherever and however often it is stored."""

from __future__ import annotations

import re
import shutil
from contextlib import closing
from pathlib import Path

import duckdb
import pytest

from dsdb_cli.importing.lines import parse_body
from dsdbd.model.columns import Batch
from dsdbd.storage import ShardKey
from tests.storage.storage_model import open_store

ROOT = Path(__file__).parents[2]
SERIES = ("", ",host=a", ",cpu=0,host=a", ",cpu=1,host=a", r",host=b\,c\=d,region=eu\ west", ",Zone=1,host=a")


def write(home: Path, shard_id: int, version: int, text: str, *, is_shared: bool) -> None:
    with closing(open_store(home, shared_values=1_000 * is_shared)) as store:
        batch = Batch(version, tuple(parse_body(f"{text}\nmem,host=a usage_idle=-1 1\n".encode(), "ns")))
        store.submit(ShardKey("db", "autogen", shard_id), batch).result(20)
        store.flush()


def query(home: Path) -> list[tuple]:
    text = re.findall(r"```sql\n(.*?)```", (ROOT / "docs/format/segment.md").read_text(), re.DOTALL)[0]
    with closing(duckdb.connect()) as connection:
        return sorted(connection.sql(text.replace("'data/", f"'{home}/data/")).fetchall(), key=repr)


@pytest.mark.slow
@pytest.mark.parametrize("layouts", [(True, True), (True, False), (False, True), (False, False)])
def test_series_with_any_tags_are_returned_once(tmp_path: Path, layouts: tuple[bool, bool]) -> None:
    for version, times in enumerate(((1, 2), (2, 3)), 1):  # as after the early end of a shard group
        text = "\n".join(f"cpu{tags} usage_idle={version},n=1i {time}" for tags in SERIES for time in times)
        write(tmp_path, version, version, text, is_shared=layouts[version - 1])
    shutil.copytree(tmp_path / "data/db/autogen/1", tmp_path / "data/db/autogen/1.link")
    names = [(None, None), *[("a", None)] * 4, ("b,c=d", "eu west")]
    assert query(tmp_path) == sorted(
        ((*name, *row) for name in names for row in ((1, 1.0), (2, 2.0), (3, 2.0))), key=repr
    )


@pytest.mark.slow
@pytest.mark.parametrize("is_shared", [True, False])
def test_measurement_without_tags(tmp_path: Path, is_shared: bool) -> None:
    write(tmp_path, 1, 1, "cpu usage_idle=1 1", is_shared=is_shared)
    assert query(tmp_path) == [(None, None, 1, 1.0)]


@pytest.mark.slow
@pytest.mark.parametrize("is_shared", [True, False])
@pytest.mark.parametrize(
    ("fields", "reason"),
    [('__native__="AA=="', "histograms=classic"), ("__summary_count_float__usage_idle=2i", "downsampled")],
)
def test_rows_that_stand_for_others_fail(tmp_path: Path, is_shared: bool, fields: str, reason: str) -> None:
    write(tmp_path, 1, 1, f"cpu,le=+Inf usage_idle=1,{fields} 1", is_shared=is_shared)
    with pytest.raises(duckdb.Error, match=reason):
        query(tmp_path)


@pytest.mark.slow
@pytest.mark.parametrize("other", ["Region=Z", "HOST=q", "Series=s", "Time=t", "own=1,parsed=2,tags=3", "host\\=x=1"])
@pytest.mark.parametrize("is_shared", [True, False])
def test_tags_whose_columns_have_other_names(tmp_path: Path, other: str, is_shared: bool) -> None:
    text = f"cpu,{other} usage_idle={{0}} 1\ncpu,host=a,region=x usage_idle={{0}} 1"
    write(tmp_path, 1, 1, text.format(1), is_shared=is_shared)
    write(tmp_path, 2, 2, text.format(2), is_shared=False)
    write(tmp_path, 3, 3, "cpu,host=a,region=x usage_idle=3 1", is_shared=False)
    assert query(tmp_path) == [("a", "x", 1, 3.0), (None, None, 1, 2.0)]


@pytest.mark.slow
@pytest.mark.parametrize("line", ["cpu,Region=x usage_idle=1", 'cpu usage_idle=1,region="x"', "cpu Usage_idle=1"])
def test_different_keys_with_one_column_name_fail(tmp_path: Path, line: str) -> None:
    write(tmp_path, 1, 1, "cpu,region=x usage_idle=1 1", is_shared=False)
    write(tmp_path, 2, 2, f"{line} 2", is_shared=False)
    with pytest.raises(duckdb.Error, match="several spellings or roles"):
        query(tmp_path)


def test_no_other_page_reads_segments_with_duckdb() -> None:
    pages = [ROOT / "README.md", *(ROOT / "docs").rglob("*.md")]
    assert [page.name for page in pages if "read_parquet('" in page.read_text()] == ["segment.md"]
