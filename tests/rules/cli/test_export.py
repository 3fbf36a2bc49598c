"""Exports from real nodes: a re-import returns the same query results, and Parquet files form one table."""

from __future__ import annotations

import gzip
import itertools
from pathlib import Path
from typing import TYPE_CHECKING, Any

import pyarrow as pa
import pyarrow.dataset as ds
import pytest
from hypothesis import HealthCheck, given, settings
from hypothesis import strategies as st
from pyarrow import csv

from dsdb_cli.main import run
from tests.helpers.examples import examples
from tests.helpers.line_text import escape, field_text
from tests.live import daemons
from tests.live.daemons import Cluster, Daemon, request

if TYPE_CHECKING:
    from tests.cli.conftest import Run

pytestmark = pytest.mark.slow
DAY_NS = 86_400_000_000_000
NAMES = ("cpu", "CPU", "a b", "x,y=z", "größe", "day", "time_", 'say"so"', "a\\b", "..")
TEXTS = st.text(st.characters(exclude_categories=("Cs", "Cc")), min_size=1, max_size=6)
VALUES = {
    "f": st.floats(allow_nan=False, allow_infinity=False),
    "i": st.integers(-(2**63), 2**63 - 1),
    "s": st.text(st.characters(exclude_characters="\0\r", exclude_categories=("Cs",)), max_size=8) | st.just('a\n"b\\'),
    "b": st.booleans(),
}
Point = tuple[str, dict[str, str], dict[str, Any], int]


@st.composite
def points(draw: st.DrawFn) -> Point:
    tags = draw(st.dictionaries(st.sampled_from(("host", "Host", "a b")), TEXTS.filter(lambda text: text[-1] != "\\")))
    names = draw(st.sets(st.sampled_from(("f", "i", "s", "b", "host")), min_size=1))
    fields = {name: draw(VALUES["i" if name == "host" else name]) for name in sorted(names)}
    time_ns = draw(st.integers(-30 * DAY_NS, 30 * DAY_NS))
    # Use a different type on each day, and therefore in each shard group.
    fields["changed"] = draw(VALUES["fisb"[time_ns // DAY_NS % 4]])
    return draw(st.sampled_from(NAMES)), tags, fields, time_ns


def line(point: Point) -> str:
    name, tags, fields, time_ns = point
    head = [escape(name, ", "), *(f"{escape(key)}={escape(value)}" for key, value in sorted(tags.items()))]
    return f"{','.join(head)} {','.join(f'{key}={field_text(value)}' for key, value in fields.items())} {time_ns}"


@pytest.fixture(scope="module")
def nodes(shared_cluster: Cluster) -> tuple[Daemon, Daemon]:
    return shared_cluster.add().start(), shared_cluster.add().start()


numbers = itertools.count()


@pytest.fixture
def node(nodes: tuple[Daemon, Daemon]) -> Daemon:
    return nodes[0]


def export(node: Daemon, target: Path, *words: str) -> int:
    return daemons.timekeeper.run(lambda: run(["export", "-port", str(node.http_port), *words, str(target)]))


@settings(max_examples=examples(60), suppress_health_check=[HealthCheck.function_scoped_fixture], deadline=None)
@given(drawn=st.lists(points(), min_size=1, max_size=30), output_format=st.sampled_from(("lines", "parquet")))
def test_reimported_export_returns_same_results(
    nodes: tuple[Daemon, Daemon], tmp_path: Path, dsdb: Run, drawn: list[Point], output_format: str
) -> None:
    old, new = nodes
    name = f"d{next(numbers)}"
    old.query(f"CREATE DATABASE {name} WITH DURATION INF SHARD DURATION 1d NAME p")
    old.query(f"CREATE RETENTION POLICY q ON {name} DURATION INF REPLICATION 1 SHARD DURATION 1d")
    assert old.write("\n".join(map(line, drawn)), db=name).status == 204
    assert old.write("\n".join(map(line, drawn[:5])), db=name, rp="q").status == 204
    target = tmp_path / f"{name}.gz"
    assert export(old, target, "-database", name, "-format", output_format) == 0
    assert dsdb("import", "-port", new.http_port, target).returncode == 0
    for query in (
        f"SHOW RETENTION POLICIES ON {name}",
        f"SELECT *::field FROM {name}.p./.*/ GROUP BY *",
        f"SELECT *::field FROM {name}.q./.*/ GROUP BY *",
        f"SHOW FIELD KEYS ON {name}",
        *(f"SELECT changed::{one} FROM {name}.p./.*/ GROUP BY *" for one in ("integer", "string", "boolean")),
    ):
        assert new.query(query, epoch="ns") == old.query(query, epoch="ns")
    for node in nodes:
        node.rows(f"DROP DATABASE {name} NOW")


def test_parquet_directory_is_readable_as_one_table(node: Daemon, tmp_path: Path) -> None:
    node.query("CREATE DATABASE weather")
    day = 20_000 * DAY_NS
    big = 2**53 + 1
    lines = [
        f'air,host=a,Host=B host=1i,v={big}i,text="a\nb" {day + 1001}',
        f"air,host=a v=-1i {day + DAY_NS}",
        f"air,day=x v=2i {day + 9 * DAY_NS}",
        f"air,host=a v=3i {day}",
        f"other w=1 {day}",
    ]
    assert node.write("\n".join(lines), db="weather").status == 204
    node.query(f"DELETE FROM air WHERE time = {day + DAY_NS}", db="weather")
    target = tmp_path / "out"
    assert export(node, target, "-format", "parquet", "-database", "weather") == 0
    table = ds.dataset(target / "weather" / "autogen" / "air", partitioning="hive").to_table().sort_by("time")
    assert table.schema.names == ["time", "_ns", "Host", "day_1", "host_1", "host_2", "text", "v", "day"]
    assert table.schema.field("time").type == pa.timestamp("us", "UTC")
    assert table.column("time").cast(pa.int64()).to_pylist() == [
        day // 1000,
        day // 1000 + 1,
        day // 1000 + 9 * DAY_NS // 1000,
    ]
    assert table.column("_ns").to_pylist() == [0, 1, 0]
    assert table.column("v").to_pylist() == [3, big, 2]
    assert table.column("host_1").to_pylist() == ["a", "a", None]
    assert table.column("host_2").to_pylist() == [None, 1, None]
    assert table.column("text").to_pylist() == [None, "a\nb", None]
    assert table.column("day").to_pylist() == ["2024-10-04", "2024-10-04", "2024-10-13"]
    assert table.schema.field("host_1").metadata == {b"dsdb.role": b"tag", b"dsdb.key": b"host"}


def test_csv_has_a_file_for_each_measurement(node: Daemon, tmp_path: Path) -> None:
    node.query("CREATE DATABASE sheets")
    lines = 'a/b,host=x v=1.5,s="say, \\"so" 1000000000\na/b v=2 86400000000000\nc n=1i 5'
    assert node.write(lines, db="sheets").status == 204
    assert export(node, tmp_path / "out", "-format", "csv", "-database", "sheets") == 0
    folder = tmp_path / "out" / "sheets" / "autogen"
    assert sorted(path.name for path in folder.iterdir()) == ["a%2Fb.csv", "c.csv"]
    table = csv.read_csv(folder / "a%2Fb.csv")
    assert table.schema.names == ["time", "host", "s", "v"]
    assert [str(time)[:19] for time in table.column("time").to_pylist()] == [
        "1970-01-01 00:00:01",
        "1970-01-02 00:00:00",
    ]
    assert table.column("v").to_pylist() == [1.5, 2.0]
    assert table.column("s").to_pylist() == ['say, "so', ""]


def test_export_of_time_range_and_retention_policy(
    node: Daemon, tmp_path: Path, capsysbinary: pytest.CaptureFixture[bytes]
) -> None:
    node.query("CREATE DATABASE part")
    node.query("CREATE RETENTION POLICY other ON part DURATION INF REPLICATION 1")
    day = 20_000 * DAY_NS
    assert node.write(f"m v=1 {day - 1}\nm v=2 {day}\nm v=3 {day + DAY_NS}", db="part").status == 204
    assert node.write(f"m v=9 {day}", db="part", rp="other").status == 204
    words = ["-database", "part", "-policy", "autogen", "-from", "2024-10-04", "-to", "2024-10-05"]
    assert run(["export", "-port", str(node.http_port), *words, "-"]) == 0
    text = capsysbinary.readouterr().out.decode()
    assert text.splitlines()[3:] == ["# CONTEXT-DATABASE: part", "# CONTEXT-RETENTION-POLICY: autogen", f"m v=2 {day}"]


def test_failed_export_preserves_target_and_leaves_no_partial_files(
    node: Daemon, tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    node.rows("CREATE DATABASE kept")
    assert node.write("m v=1 1", db="kept").status == 204
    target = tmp_path / "old.lp"
    target.write_text("mine")
    assert export(node, target) == 1
    assert "exists: choose another name, or use -overwrite" in capsys.readouterr().err
    assert export(node, tmp_path, "-format", "parquet") == 1
    assert "is not empty" in capsys.readouterr().err
    assert export(node, target, "-overwrite", "-database", "nowhere") == 1
    assert 'Database "nowhere" does not exist' in capsys.readouterr().err
    assert [path.name for path in tmp_path.iterdir()] == ["old.lp"]
    assert target.read_text() == "mine"
    assert export(node, target, "-overwrite") == 0
    assert target.read_text().startswith("# DDL\nCREATE DATABASE ")
    assert export(node, tmp_path / "new.gz") == 0
    assert gzip.decompress((tmp_path / "new.gz").read_bytes()).startswith(b"# DDL\n")


def test_user_exports_only_readable_databases(
    cluster: Cluster, tmp_path: Path, dsdb: Run, capsys: pytest.CaptureFixture[str]
) -> None:
    node = cluster.add(settings={"http": ["auth-enabled = true"]}).start()
    admin, reader = {"u": "a", "p": "secret word 1"}, ["-username", "r", "-password", "secret word 2"]
    try:
        post(node, "CREATE USER a WITH PASSWORD 'secret word 1' WITH ALL PRIVILEGES")
        post(node, "CREATE DATABASE mine; CREATE DATABASE yours; CREATE USER r WITH PASSWORD 'secret word 2'", **admin)
        post(node, "GRANT READ ON mine TO r", **admin)
        assert node.write(f"m v=1 {DAY_NS}", db="mine", **admin).status == 204
        assert node.write("m v=2 1", db="yours", **admin).status == 204
        assert export(node, Path("-"), *reader) == 0
        assert capsys.readouterr().out.endswith(f"# CONTEXT-RETENTION-POLICY: autogen\nm v=1 {DAY_NS}\n")
        assert export(node, tmp_path / "out", "-format", "parquet", *reader) == 0
        post(node, "GRANT WRITE ON yours TO r", **admin)
        assert dsdb("import", "-port", node.http_port, *reader, "-database", "yours", "out").returncode == 0
        assert node.rows("SELECT count(v) FROM yours..m", **admin)[0][1] == 2
        post(node, "REVOKE WRITE ON yours FROM r", **admin)
        assert node.write(f"m v=1i {100 * DAY_NS}", db="mine", **admin).status == 204
        capsys.readouterr()
        assert export(node, Path("-"), *reader) == 0
        assert capsys.readouterr().out.endswith(f"m v=1 {DAY_NS}\nm v=1i {100 * DAY_NS}\n")
    finally:
        node.kill()


def post(node: Daemon, statement: str, **parameters: str) -> None:
    answer = request("POST", node.url("/query", q=statement, **parameters), b"")
    assert b"error" not in answer.body
