"""Reading several backups of a real InfluxDB server yields the same points as querying the server."""

from __future__ import annotations

import random
import shutil
import time
from collections.abc import Iterator
from pathlib import Path

import pytest

from dsdb_cli.importing.influxdb_files.directory_source import open_source
from dsdb_cli.importing.kinds import Input
from dsdb_cli.importing.options import SourceOptions
from dsdb_cli.importing.source import InputProblem, Item, Note, Points
from dsdbd.model.line_protocol.grammar import read_point
from tests.live.daemons import wait_until
from tests.reference.servers.influxd import Influxd, influxd, needs_influxd

pytestmark = [needs_influxd, pytest.mark.debian, pytest.mark.slow]

SEED = 32
_DATABASES = [f"d{number}" for number in range(6)]
_WEEK_NS = 7 * 86_400 * 10**9
_LAST = 99
_FORMATS = ("portable", "legacy")

Values = dict[tuple[str, str, str, int], object]


def _shown(server: Influxd) -> Values:
    found: Values = {}
    for (database,) in server.result("SHOW DATABASES")["series"][0]["values"]:
        for series in server.result("SELECT v FROM /.*/ GROUP BY *", db=database, epoch="ns").get("series", []):
            found |= {(database, series["name"], series["tags"]["t"], at): value for at, value in series["values"]}
    return found


def _read(path: Path) -> list[Item]:
    return list(open_source(Input(str(path), path), SourceOptions()).read())


def _values(items: list[Item]) -> Values:
    found: Values = {}
    for batch in (item for item in items if isinstance(item, Points)):
        for point in (read_point(line, 1) for line in batch.body.splitlines()):
            assert point.time is not None
            found[batch.database, point.series.measurement, point.series.tag("t"), point.time] = point.cells[0][1]
    return found


def _write(server: Influxd, seed: random.Random, database: str) -> None:
    """Write and overwrite points. No file becomes empty, because no backup could show that it was removed."""
    lines = []
    for week in seed.sample(range(3), 2):
        for series in ("kept,t=a", *seed.sample(["m,t=a", "m,t=b", "n,t=a", "o,t=a"], 2)):
            times = (0, _LAST, *seed.sample(range(_LAST), 20))
            lines += [f"{series} v={seed.randrange(10**6)}i {week * _WEEK_NS + at}" for at in times]
    server.write(database, "\n".join(lines))


def _delete(server: Influxd, seed: random.Random, database: str) -> None:
    start = seed.randrange(3) * _WEEK_NS + seed.randrange(1, 60)
    statements = [f"DELETE WHERE time >= {start} AND time < {start + 30}", "DROP MEASUREMENT n"]
    statement = seed.choice([*statements, statements[0], "DROP SERIES FROM m WHERE t = 'b'"])
    assert "error" not in server.result(statement, db=database)


def _back_up(server: Influxd, directory: Path, *flags: str) -> str:
    """Add a backup in each format, and return a -since timestamp that selects the files changed afterwards."""
    since = time.strftime("%Y-%m-%dT%H:%M:%SZ", time.gmtime(started_s := int(time.time())))
    server.backup(directory / "portable", "-portable", *flags)
    for (database,) in server.result("SHOW DATABASES")["series"][0]["values"]:
        server.backup(directory / "legacy", "-database", database, *flags)
    # Portable backup names have a resolution of one second.
    newest = max(path.name for path in (directory / "portable").iterdir())
    wait_until(lambda: time.strftime("%Y%m%dT%H%M%SZ", time.gmtime()) > newest and time.time() > started_s, "a second")
    return since


@pytest.fixture
def server(tmp_path: Path) -> Iterator[Influxd]:
    (tmp_path / "influxd").mkdir()
    with influxd(tmp_path / "influxd") as running:
        yield running


def test_full_and_incremental_backups(server: Influxd, tmp_path: Path) -> None:
    seed = random.Random(SEED)
    for database in (*_DATABASES, "dropped"):
        server.result(f"CREATE DATABASE {database}")
        _write(server, seed, database)
    since = _back_up(server, tmp_path)
    server.result("DROP DATABASE dropped")
    server.result("DROP SHARD 1")
    for is_full, waits_for_compaction in ((False, False), (False, True), (True, False), (False, False)):
        for database in _DATABASES:
            for change in seed.sample([_write, _write, _delete, _delete], seed.randrange(4)):
                change(server, seed, database)
        if waits_for_compaction:
            wait_until(lambda: not any((tmp_path / "influxd").rglob("*.tombstone")), "compactions")
        since = _back_up(server, tmp_path, *(() if is_full else ("-since", since)))
        expected = _shown(server)
        for kind in _FORMATS:
            items = _read(tmp_path / kind)
            assert [item for item in items if isinstance(item, InputProblem)] == []
            assert _values(items) == expected, kind
            notes = "\n".join(item.text for item in items if isinstance(item, Note))
            assert "of dropped.autogen, dropped or expired" in notes
            assert "shard 1 of d0.autogen, dropped or expired" in notes


def test_incomplete_backups_are_reported(server: Influxd, tmp_path: Path) -> None:
    server.result("CREATE DATABASE d")
    server.write("d", "\n".join(f"m,t=a v=1i {week * _WEEK_NS}" for week in range(3)))
    _back_up(server, tmp_path / "full")
    since = time.strftime("%Y-%m-%dT%H:%M:%SZ", time.gmtime(next_s := int(time.time()) + 1))
    wait_until(lambda: time.time() > next_s + 0.05, "the next second")
    server.write("d", f"m,t=a v=2i {2 * _WEEK_NS + 1}")
    _back_up(server, tmp_path, "-since", since)
    for kind in _FORMATS:
        items = _read(tmp_path / kind)
        assert list(_values(items).values()) == [2]
        empty, gap = (item.cause for item in items if isinstance(item, InputProblem))
        assert empty.startswith("no backup contains files for shards 1, 2 of d.autogen")
        assert gap.startswith("no backup has the files that precede this file")

    shutil.copytree(tmp_path / "full/portable", tmp_path / "portable", dirs_exist_ok=True)
    server.write("d", f"m,t=a v=3i {2 * _WEEK_NS + 2}")
    server.backup(tmp_path / "portable", "-portable", "-start", "1970-01-14T00:00:00Z", "-end", "1971-01-01T00:00:00Z")
    items = _read(tmp_path / "portable")
    assert (_values(items), [item for item in items if isinstance(item, InputProblem)]) == (_shown(server), [])

    (tmp_path / "full/legacy/d.autogen.00002.00").unlink()
    [mistake] = (item for item in _read(tmp_path / "full/legacy") if isinstance(item, InputProblem))
    assert mistake.cause.startswith("the metadata lists shard 2 of d.autogen, but there are no files")
