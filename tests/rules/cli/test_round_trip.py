"""Every export can be imported into an empty cluster without loss."""

from __future__ import annotations

import os
import random
import re
import shlex
import shutil
import subprocess
import sys
from pathlib import Path
from typing import Any

import pyarrow as pa
import pyarrow.parquet as pq
import pytest

from dsdb_cli.importing.kinds import open_source
from dsdb_cli.importing.options import SourceOptions
from dsdb_cli.importing.source import Points
from dsdb_cli.shell.command_parser import quote_identifier as quoted
from dsdbd.model.timestamps import MAX_TIME_NS, MIN_TIME_NS
from tests.cli.conftest import Run
from tests.helpers.examples import examples
from tests.helpers.line_text import escape, field_text
from tests.inprocess.programs import run_cli
from tests.live.daemons import Cluster, Daemon
from tests.live.released import released_environ

pytestmark = pytest.mark.slow
FORMATS = ("lines", "parquet", "csv")
DAY_NS = 86_400_000_000_000
DATABASES = ("plant", "Plant", " a b ", 'say "x"', '" q"', "größe=1", "_x", "x.csv", "a;b'c")
POLICIES = ("autogen", "archive", "ARCHIVE", "raw ", "day=1", "_dsdb_export.json", "x ON y", '"p"')
MEASUREMENTS = ("cpu", "CPU", "a b", "x,y=z", "a/b", "..", 'say"so"', "a\\b", "=m", "m.csv", "l\u2028s", "é" * 150)
KEYS = ("host", "Host", "host_1", "day", "_ns", "Time", "a b", "=k", "'=k", "x,y", 'q"r', "a\\b", "changed_string")
TAG_VALUES = ("a", "007", "n/a", " x ", "=1+1", "'=1", "-5", "a,b=c", '"', "a\\\nb", "a\\b", "v\x0bw\u2028\x85", "\tx")
VALUES: dict[str, tuple[Any, ...]] = {
    "float": (0.0, -0.0, 1.0, -1.5, 0.1 + 0.2, 5e-324, 1.7976931348623157e308, -2.2250738585072014e-308, 1e22),
    "integer": (0, -1, 7, 2**53 + 1, 2**63 - 1, -(2**63)),
    "string": (*TAG_VALUES, "", "NULL", "NaN", "true", "1.0", "\n", "a\r\nb\r", "\\", '""', "a\0b", "\n# DDL\n", "''@"),
    "boolean": (True, False),
}
TYPES = tuple(VALUES)


@pytest.fixture(scope="module")
def nodes(shared_cluster: Cluster) -> tuple[Daemon, Daemon]:
    return shared_cluster.add().start(), shared_cluster.add().start()


@pytest.fixture
def old(nodes: tuple[Daemon, Daemon]) -> Daemon:
    return emptied(nodes[0])


@pytest.fixture
def new(nodes: tuple[Daemon, Daemon]) -> Daemon:
    return emptied(nodes[1])


def emptied(node: Daemon) -> Daemon:
    for (name,) in node.rows("SHOW DATABASES"):
        execute(node, f"DROP DATABASE {quoted(name)} NOW")
    return node


def execute(node: Daemon, statement: str) -> None:
    assert not any("error" in result for result in node.query(statement)["results"]), statement


def write(node: Daemon, lines: str, database: str, policy: str = "") -> None:
    response = node.write(lines, db=database, rp=policy)
    assert response.status == 204, response.body


def run(*words: object) -> int:
    done = run_cli(*words)
    assert "Retrying" not in done.stderr
    print(done.stderr)
    return done.returncode


def export(node: Daemon, target: Path, output_format: str, *flags: str) -> int:
    return run("export", "-port", node.http_port, "-format", output_format, *flags, target)


def load(node: Daemon, source: Path, *flags: str) -> int:
    return run("import", "-port", node.http_port, *flags, source)


def contents(node: Daemon) -> dict[tuple[str, ...], object]:
    """Return all retention policies and values. ``repr`` distinguishes 0.0 from -0.0 and 1 from True."""
    found: dict[tuple[str, ...], object] = {}
    for (database,) in node.rows("SHOW DATABASES"):
        for policy, *settings in node.rows(f"SHOW RETENTION POLICIES ON {quoted(database)}"):
            source = f"{quoted(database)}.{quoted(policy)}./.*/"
            found[database, policy] = settings
            found[database, policy, "types"] = node.query(f"SHOW FIELD KEYS FROM {source}", db=database)
            for columns in ("*::field", *(f"changed::{name}" for name in TYPES)):
                result = node.query(f"SELECT {columns} FROM {source} GROUP BY *", epoch="ns")["results"][0]
                assert "error" not in result
                for series in result.get("series", ()):
                    found[database, policy, columns, series["name"], repr(series.get("tags"))] = repr(series)
    return found


def random_line(rng: random.Random, measurements: list[str], time_ns: int, changed_type: str) -> str:
    tags = {key: rng.choice(TAG_VALUES) for key in rng.sample(KEYS, rng.randrange(3))}
    fields = {key: rng.choice(VALUES[TYPES[KEYS.index(key) % 4]]) for key in rng.sample(KEYS, rng.randrange(4))}
    if not fields or rng.random() < 0.5:
        fields["changed"] = rng.choice(VALUES[changed_type])
    series = [escape(rng.choice(measurements), ", "), *(f"{escape(key)}={escape(tags[key])}" for key in tags)]
    cells = [f"{escape(key)}={field_text(value)}" for key, value in fields.items()]
    return f"{','.join(series)} {','.join(cells)} {time_ns}"


def fill_policy(node: Daemon, rng: random.Random, database: str, policy: str, *, expires: bool) -> None:
    """Write to several shard groups with different field types, and sometimes change the shard duration in between."""
    measurements = rng.sample(MEASUREMENTS, 2)
    first_day = rng.choice((-3, -20_000, 20_000))
    times = [(first_day + day) * DAY_NS + rng.randrange(DAY_NS - 100) for day in rng.sample(range(9), 4)]
    for time_ns in times if expires else [*times, rng.choice((MIN_TIME_NS, MAX_TIME_NS - 99))]:
        for changed_type in rng.sample(TYPES, 4):  # An existing shard group accepts only one of them.
            probes = [
                f"{escape(name, ', ')} changed={field_text(VALUES[changed_type][0])} {time_ns}" for name in measurements
            ]
            if node.write("\n".join(probes), db=database, rp=policy).status == 204:
                break
        lines = [random_line(rng, measurements, time_ns + rng.choice((0, 1, 99)), changed_type) for _ in range(12)]
        write(node, "\n".join(lines), database, policy)
        if rng.random() < 0.3:
            duration = rng.choice(("1d", "2d", "1w"))
            execute(node, f"ALTER RETENTION POLICY {quoted(policy)} ON {quoted(database)} SHARD DURATION {duration}")


def fill(node: Daemon, rng: random.Random) -> None:
    for number, database in enumerate(rng.sample(DATABASES, 3)):
        for position, policy in enumerate(rng.sample(POLICIES, 3 - number)):
            duration = rng.choice(("INF", "10000w"))
            options = f"DURATION {duration} REPLICATION {rng.choice((1, 2))} SHARD DURATION 1d"
            options += rng.choice(("", "", " CONSISTENCY one"))
            if position:
                execute(node, f"CREATE RETENTION POLICY {quoted(policy)} ON {quoted(database)} {options}")
            else:
                execute(node, f"CREATE DATABASE {quoted(database)} WITH {options} NAME {quoted(policy)}")
            if number + position < 2:  # The last retention policy of each database is empty.
                fill_policy(node, rng, database, policy, expires=duration != "INF")


@pytest.mark.parametrize("seed", range(examples(2)))
def test_export_and_import_preserve_everything(old: Daemon, new: Daemon, tmp_path: Path, seed: int) -> None:
    fill(old, random.Random(seed))
    expected = contents(old)
    for number, flags in enumerate((("lines",), ("parquet",), ("csv", *["-no-escape"] * (seed % 2)))):
        target = tmp_path / f"export{number}"
        assert export(old, target, *flags) == 0
        assert load(emptied(new), target) == 0
        assert contents(new) == expected, flags


@pytest.fixture
def plant(old: Daemon) -> Daemon:
    execute(old, "CREATE DATABASE plant WITH NAME raw")
    execute(old, "CREATE RETENTION POLICY archive ON plant DURATION 10000w REPLICATION 1 SHARD DURATION 2d")
    write(old, f'pump,id=007 flow=1,note="" {DAY_NS}\npump,id=007 flow=2 {3 * DAY_NS}', "plant")
    write(old, f'pump,id=007 flow=3,note="=1" {DAY_NS}', "plant", "archive")
    return old


def policies(node: Daemon, database: str = "plant") -> list[list[Any]]:
    return sorted(node.rows(f"SHOW RETENTION POLICIES ON {database}"))


def test_parquet_export_of_the_previous_release(plant: Daemon, new: Daemon, tmp_path: Path) -> None:
    environ = released_environ("0.2.0")
    target = tmp_path / "out"
    command = [sys.executable, "-m", "dsdb_cli.main", "export", "-port", str(plant.http_port), "-format", "parquet"]
    subprocess.run([*command, target], env=os.environ | environ, timeout=120, check=True)
    assert not list(target.rglob("*.json"))
    assert load(new, target) == 0
    assert contents(new) == contents(plant)
    assert load(emptied(new), target / "plant" / "archive") == 0
    assert new.rows("SELECT flow FROM plant.archive.pump", epoch="ns") == [[DAY_NS, 3]]


@pytest.mark.parametrize("output_format", FORMATS)
def test_export_of_one_policy_creates_its_database(
    plant: Daemon, new: Daemon, tmp_path: Path, output_format: str
) -> None:
    assert export(plant, tmp_path / "out", output_format, "-policy", "archive") == 0
    assert load(new, tmp_path / "out") == 0
    assert policies(new) == policies(plant)
    assert new.rows("SELECT flow FROM plant.archive.pump, plant.raw.pump", epoch="ns") == [[DAY_NS, 3]]


def test_import_of_one_database_from_lines(plant: Daemon, new: Daemon, tmp_path: Path) -> None:
    execute(plant, "CREATE DATABASE other")
    write(plant, "m v=1 1", "other")
    assert export(plant, tmp_path / "out", "lines") == 0
    assert load(new, tmp_path / "out", "-database", "other") == 0
    assert new.rows("SHOW DATABASES") == [["other"]]


@pytest.mark.parametrize("output_format", ["parquet", "csv"])
def test_parts_of_an_export_and_flags(plant: Daemon, new: Daemon, tmp_path: Path, output_format: str) -> None:
    assert export(plant, tmp_path / "out", output_format) == 0
    archive = tmp_path / "out" / "plant" / "archive"
    for source in archive, next(archive.rglob(f"*.{output_format}")):
        assert load(emptied(new), source) == 0
        assert policies(new) == policies(plant)
        assert new.rows("SELECT * FROM plant.archive.pump, plant.raw.pump", epoch="ns") == [[DAY_NS, 3, "007", "=1"]]
    assert load(new, archive.parent, "-database", "copy", "-measurement", "m", "-since", "1970-01-03") == 0
    assert new.rows("SELECT flow FROM copy.raw.m, copy.archive.m", epoch="ns") == [[3 * DAY_NS, 2]]
    assert load(new, archive.with_name("raw"), "-database", "flat", "-policy", "autogen", "-to", "1970-01-03") == 0
    assert new.rows("SELECT * FROM flat.autogen.pump", epoch="ns") == [[DAY_NS, 1, "007", ""]]


@pytest.mark.parametrize("output_format", ["parquet", "csv"])
def test_resuming_reads_exactly_the_remaining_points(plant: Daemon, tmp_path: Path, output_format: str) -> None:
    write(plant, "\n".join(f"many v={number} {number}" for number in range(40_000)), "plant")
    assert export(plant, tmp_path / "out", output_format) == 0
    source = open_source(str(tmp_path / "out"), SourceOptions())
    batches = [item for item in source.read() if isinstance(item, Points)]
    assert sum(batch.count for batch in batches) == 40_003 > max(batch.count for batch in batches) + 3
    for done, batch in enumerate(batches, 1):
        assert [item for item in source.read(batch.position) if isinstance(item, Points)] == batches[done:]


def test_changed_csv_files(plant: Daemon, new: Daemon, tmp_path: Path, dsdb: Run) -> None:
    assert export(plant, tmp_path / "out", "csv") == 0
    raw, archive = (tmp_path / "out" / "plant" / name / "pump.csv" for name in ("raw", "archive"))
    raw.write_text("".join(raw.read_text().splitlines(keepends=True)[:-1]))
    archive.write_text("time,id,flow\n1970-01-02 00:00:00,7,3.5\n")
    result = dsdb("import", "-port", new.http_port, tmp_path / "out")
    output = result.stderr
    assert result.returncode == 1
    assert f"{raw} has 1 point, but the manifest lists 2" in output
    command = re.search(rf"{re.escape(str(archive))}: skipped .* separately: dsdb (.*)", output)
    assert command
    assert run(*shlex.split(command[1]), "-port", new.http_port) == 0
    assert new.rows("SELECT flow, id::tag FROM plant.archive.pump", epoch="ns") == [[DAY_NS, 3.5, "7"]]


def test_changed_parquet_files(plant: Daemon, new: Daemon, tmp_path: Path, dsdb: Run) -> None:
    assert export(plant, tmp_path / "out", "parquet") == 0
    shutil.rmtree(tmp_path / "out/plant/raw/pump/day=1970-01-04")
    pq.write_table(pa.table({"v": [1]}), tmp_path / "out" / "other.parquet")
    result = dsdb("import", "-port", new.http_port, tmp_path / "out")
    output = result.stderr
    assert result.returncode == 1
    assert "raw/pump has 1 point, but the manifest lists 2" in output
    assert "other.parquet: skipped because it was not written by dsdb export" in output


@pytest.mark.parametrize(("form", "name"), [("csv", "pump.csv"), ("parquet", "pump")])
def test_import_of_an_incomplete_export_fails(
    plant: Daemon, new: Daemon, tmp_path: Path, dsdb: Run, form: str, name: str
) -> None:
    assert export(plant, tmp_path / "out", form) == 0
    (tmp_path / "out/plant/raw" / name).rename(tmp_path / "not copied")
    result = dsdb("import", "-port", new.http_port, tmp_path / "out")
    assert (result.returncode, f"raw/{name} has 0 points, but the manifest lists 2" in result.stderr) == (1, True)
    assert new.rows("SELECT * FROM plant.archive.pump")


def test_large_csv_file_with_line_ends_in_strings(old: Daemon, new: Daemon, tmp_path: Path) -> None:
    execute(old, "CREATE DATABASE d")
    text = field_text('\r\n"\r\n\0' * 5000)
    write(old, "\n".join(f"m s={text} {number}" for number in range(100)), "d")
    assert export(old, tmp_path / "out", "csv") == 0
    assert load(new, tmp_path / "out") == 0
    assert new.rows("SELECT s FROM d..m") == old.rows("SELECT s FROM d..m")


@pytest.mark.parametrize("output_format", FORMATS)
def test_names_that_line_protocol_cannot_express_are_reported(
    plant: Daemon, new: Daemon, dsdb: Run, output_format: str
) -> None:
    execute(plant, 'SELECT flow INTO plant.raw."#pump" FROM plant.raw.pump')
    exported = dsdb("export", "-port", plant.http_port, "-format", output_format, "out")
    imported = dsdb("import", "-port", new.http_port, "out")
    assert (exported.returncode, imported.returncode) == (1 if output_format == "lines" else 0, 1)
    assert "line protocol cannot express the measurement name '#pump'" in exported.stderr + imported.stderr
    assert len(new.rows("SELECT flow FROM plant.raw.pump")) == 2


def test_csv_escapes_formulas_unless_disabled(old: Daemon, tmp_path: Path) -> None:
    execute(old, "CREATE DATABASE d")
    write(old, 'm,@t=-a n=-1.5,s="=1+1" 0', "d")
    assert export(old, tmp_path / "safe", "csv") == export(old, tmp_path / "raw", "csv", "-no-escape") == 0
    escaped = '"time","\'@t","n","s"\n"1970-01-01T00:00:00.000000000Z","\'-a",-1.5,"\'=1+1"\n'
    assert (tmp_path / "safe/d/autogen/m.csv").read_text() == escaped
    assert (tmp_path / "raw/d/autogen/m.csv").read_text() == escaped.replace("'", "")


@pytest.mark.parametrize("output_format", FORMATS)
def test_type_changes_in_shorter_shard_groups_and_extreme_timestamps(
    old: Daemon, new: Daemon, tmp_path: Path, output_format: str
) -> None:
    execute(old, 'CREATE DATABASE " d " WITH SHARD DURATION 1d CONSISTENCY one NAME p')
    write(old, f"m changed=1.5 0\nm changed=2i {DAY_NS}", " d ")
    execute(old, 'ALTER RETENTION POLICY p ON " d " SHARD DURATION 1w')
    write(old, f"m changed=true {2 * DAY_NS}\nm v=1 {MIN_TIME_NS}\nm v=2 {MAX_TIME_NS}", " d ")
    assert export(old, tmp_path / "out", output_format) == 0
    assert load(new, tmp_path / "out") == 0
    assert contents(new) == contents(old)
