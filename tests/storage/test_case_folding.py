"""Names that a file system confuses get distinct paths, and all other names keep their documented paths."""

from __future__ import annotations

from pathlib import Path

import duckdb
import pytest

from dsdbd.model.sized_cache import SizedCache
from dsdbd.storage import Shard
from dsdbd.storage.blocks.tombstone import Tombstone
from dsdbd.storage.cold.cold_shard import ColdShard
from dsdbd.storage.cold.shared_parts import SharedParts
from dsdbd.storage.path_names import with_suffix
from dsdbd.storage.quarantine import Quarantine
from dsdbd.storage.shard.replica import Replica
from tests.storage.storage_model import MAX_NS, make_batch, make_shard

NAMES = [
    *("kWh", "kwh", "KWH", "kwh.", "\N{KELVIN SIGN}wh", "é", "É", "e\N{COMBINING ACUTE ACCENT}", "Power"),
    *("Corrupt", "corrupt", "shard.json", "Shard.json", "tombstones.json", "log-mark.json", "shard.json.TMP"),
]


def reopened(home: Path) -> Shard:
    return make_shard(home, pytest.fail, shared_values=0)


def ignoring_case(home: Path) -> Shard:
    """Return a shard whose file system appears to ignore case."""
    home.mkdir(exist_ok=True)
    (home / "SHARD.JSON").touch()
    return reopened(home)


def write(shard: Shard, name: str, at: int) -> None:
    batch = make_batch(at, [("a", at, {"i": at})], name)
    shard.open_for_writes(batch)
    shard.check_types(batch)
    shard.insert(batch, 1, 0.0)
    shard.flush()


def times(shard: Shard, name: str) -> list[int]:
    return sorted(at for points in Replica(shard, 0, MAX_NS).export(name) for at in points.time_ns.tolist())


def assert_distinct(home: Path) -> None:
    paths = [path.relative_to(home).parts for path in home.rglob("*") if path.name != "SHARD.JSON"]
    assert len({tuple(part.casefold().rstrip(".") for part in parts) for parts in paths}) == len(paths)


@pytest.mark.slow
@pytest.mark.parametrize("is_case_ignored", [False, True])
@pytest.mark.parametrize("first", ["kWh", "Corrupt", "tombstones.json"])
def test_every_measurement_keeps_its_rows(tmp_path: Path, is_case_ignored: bool, first: str) -> None:
    shard = ignoring_case(tmp_path) if is_case_ignored else reopened(tmp_path)
    for start in (100, 200, 300):
        for name in sorted(NAMES, key=first.__ne__):
            write(shard, name, start + NAMES.index(name))
    reopened(tmp_path).delete(*(Tombstone(name, None, 200, 299, 1000) for name in NAMES))
    (shard := reopened(tmp_path)).merge(full=True)
    shard.expire_tombstones(MAX_NS)
    shard = reopened(tmp_path)
    assert sorted(ColdShard(shard, 0, MAX_NS, SizedCache(), SharedParts()).measurements()) == sorted(NAMES)
    assert [times(shard, name) for name in NAMES] == [[100 + at, 300 + at] for at in range(len(NAMES))]
    assert (tmp_path / "Power").is_dir() and (tmp_path / "kWh").is_dir()
    if is_case_ignored:
        assert_distinct(tmp_path)
        assert not (tmp_path / "Corrupt").exists()
    else:
        assert (tmp_path / "kwh").is_dir() and (tmp_path / "Corrupt").is_dir()


def test_files_from_another_replica_stay_distinct(tmp_path: Path) -> None:
    source, target = reopened(tmp_path / "source"), ignoring_case(tmp_path / "target")
    for at, name in enumerate(NAMES, 1):
        write(source, name, at)
    with source.files.pinned_files() as pinned:
        for file in pinned.files:
            Replica(target, 0, MAX_NS).adopt(file.measurement, file.path)
    target.state.directory.inherit_gap("KwH")
    assert [times(target, name) for name in NAMES] == [[at] for at in range(1, len(NAMES) + 1)]
    assert_distinct(tmp_path / "target")


def test_a_gap_belongs_to_the_measurement_of_a_suffixed_directory(tmp_path: Path) -> None:
    (quarantine := Quarantine()).add(tmp_path / with_suffix("kwh") / "corrupt/00000001.parquet", 1)
    assert quarantine.may_lack(1, ["kwh"]) and not quarantine.may_lack(1, ["kWh"])


def test_a_file_in_the_directory_of_a_similar_name_is_not_replaced(tmp_path: Path) -> None:
    write(ignoring_case(tmp_path), "kwh", 1)
    (tmp_path / "kwh").rename(tmp_path / "kWh")  # Version 0.4.0 wrote to the directory that existed first.
    (shard := reopened(tmp_path)).manifest.current()
    write(shard, "kWh", 2)
    shard = reopened(tmp_path)
    shard.manifest.current()
    assert (times(shard, "kwh"), times(shard, "kWh")) == ([1], [2])


def test_the_documented_query_selects_one_spelling(tmp_path: Path) -> None:
    (policy := tmp_path / "data/db/autogen").mkdir(parents=True)
    for number, names in (("1", ["kWh", "kwh"]), ("2", ["kwh", "kWh"])):
        shard = ignoring_case(policy / number)
        for name in names:
            write(shard, name, 1 if name == "kwh" else 2)
    page = (Path(__file__).parents[2] / "docs/format/segment.md").read_text()
    start = page.index("SET VARIABLE files")
    selection = page[start : page.index(";", start)].replace("cpu", "kwh").replace("'data/", f"'{tmp_path}/data/")
    query = f"{selection}; SELECT i FROM read_parquet(getvariable('files'))"
    assert duckdb.connect().execute(query).fetchall() == [(1,), (1,)]
