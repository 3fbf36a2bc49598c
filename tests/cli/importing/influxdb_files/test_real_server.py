"""Reading the files of a real InfluxDB server yields the same points as querying the server."""

from __future__ import annotations

import random
import shutil
from collections.abc import Iterator
from pathlib import Path

import pytest

from dsdb_cli.importing.influxdb_files.directory_source import open_source, recognise
from dsdb_cli.importing.kinds import Input
from dsdb_cli.importing.lines import each_line
from dsdb_cli.importing.options import SourceOptions
from dsdb_cli.importing.source import InputProblem, Points
from dsdbd.model.line_protocol.grammar import read_point
from tests.helpers.line_text import field_text
from tests.reference.servers.influxd import Influxd, influxd, needs_influxd

pytestmark = [needs_influxd, pytest.mark.debian, pytest.mark.slow]

Value = float | int | bool | str
Rows = dict[tuple[str, tuple[tuple[str, str], ...], int], dict[str, Value]]

_START_NS = 1_767_225_600_000_000_000
_SECOND_NS = 1_000_000_000
_TYPES = {"f": float, "i": int, "b": bool, "s": str}
"""The type of each field, by the first letter of its name."""


def _values(seed: random.Random, number: int) -> dict[str, Value]:
    """Return field values that exercise every value encoding."""
    return {
        "f_steady": 21.5,
        "f_rounded": round(seed.gauss(20, 3), 2),
        "f_any": seed.random() * 10 ** seed.randrange(-300, 300),
        "i_steady": -7,
        "i_counter": number * 3,
        "i_small": seed.randrange(-100, 100),
        "i_any": seed.randrange(-(1 << 63), 1 << 63),
        "b_any": seed.random() < 0.3,
        "s_steady": "on",
        "s_a b,=ü": seed.choice(["", 'a "quoted" text', "C:\\path\\", "ü", "x" * 300, "two\nlines"]),
    }


def _lines(seed: random.Random, times: Iterator[int] | range, key: str) -> str:
    lines = []
    for number, time in enumerate(times):
        fields = {
            name: value for name, value in _values(seed, number).items() if seed.random() < 0.9 or "steady" in name
        }
        escaped = {
            name.replace(",", "\\,").replace(" ", "\\ ").replace("=", "\\="): value for name, value in fields.items()
        }
        texts = (f"{name}={field_text(value)}" for name, value in escaped.items())
        lines.append(f"{key} {','.join(texts)} {time}")
    return "\n".join(lines)


def _shown(server: Influxd, database: str, policy: str) -> Rows:
    found: Rows = {}
    result = server.result(f'SELECT * FROM "{database}"."{policy}"./.*/ GROUP BY *', epoch="ns", db=database)
    for series in result.get("series", []):
        tags = tuple((key, value) for key, value in series.get("tags", {}).items() if value)
        for time, *values in series["values"]:
            fields = zip(series["columns"][1:], values, strict=True)
            row = {name: _TYPES[name[0]](value) for name, value in fields if value is not None}
            found[series["name"], tags, time] = row
    return found


def _read(path: Path) -> dict[tuple[str, str], Rows]:
    found: dict[tuple[str, str], Rows] = {}
    source = Input(str(path), path)
    assert recognise(source)
    for item in open_source(source, SourceOptions()).read():
        assert not isinstance(item, InputProblem), item
        if isinstance(item, Points):
            rows = found.setdefault((item.database, item.retention_policy), {})
            before = len(rows)
            for line in each_line(item.body):
                point = read_point(line.text, 1)
                assert point.time is not None
                rows[point.series.measurement, point.series.tags, point.time] = dict(point.cells)
            assert len(rows) - before == item.count
    return found


@pytest.fixture(scope="module")
def written(tmp_path_factory: pytest.TempPathFactory) -> Iterator[tuple[Influxd, Path]]:
    """Start a server with multi-file shards, deletes, overwrites, and points that exist only in its WAL."""
    directory = tmp_path_factory.mktemp("influxd")
    seed = random.Random(7)
    with influxd(directory) as server:
        # Timestamps more than 36 years apart use a different encoding.
        server.result('CREATE DATABASE home WITH SHARD DURATION 5000w NAME "a century"')
        server.write("home", _lines(seed, range(_SECOND_NS, 2 * _START_NS, _START_NS), "old"))
        server.result("CREATE RETENTION POLICY autogen ON home DURATION INF REPLICATION 1 DEFAULT")
        regular = range(_START_NS, _START_NS + 2500 * _SECOND_NS, _SECOND_NS)
        irregular = sorted(_START_NS + seed.randrange(10**14) for _ in range(2500))
        server.write("home", _lines(seed, regular, "m,room=a\\ b"))
        server.write("home", _lines(seed, iter(irregular), "m,room=c\\,d\\=e,floor=1"))
        server.backup(directory / "first", "-portable")
        server.write("home", _lines(seed, regular[1000:1500], "m,room=a\\ b"))
        server.write("home", _lines(seed, regular[:700], "a\\ measurement\\,ü"))
        server.result(f"DELETE FROM m WHERE time < {regular[300]}", db="home")
        server.backup(directory / "second", "-portable")
        server.write("home", _lines(seed, regular[2000:2600], "m,room=a\\ b"))
        server.result(f"DELETE WHERE time >= {regular[2100]} AND time < {regular[2200]}", db="home")
        server.write("home", _lines(seed, regular[2150:2160], "m,room=a\\ b"))
        yield server, directory


def _all_shown(server: Influxd) -> dict[tuple[str, str], Rows]:
    found = {("home", policy): _shown(server, "home", policy) for policy in ("autogen", "a century")}
    assert len(found["home", "autogen"]) > 5000
    assert len(found["home", "a century"]) == 2
    return found


def test_data_directory_matches_server(written: tuple[Influxd, Path], tmp_path: Path) -> None:
    server, directory = written
    for part in ("meta", "data", "wal"):
        shutil.copytree(directory / part, tmp_path / part)
    assert any(path.stat().st_size for path in tmp_path.rglob("*.wal")), "the log has the last points"
    assert _read(tmp_path) == _all_shown(server)


def test_portable_backup_matches_server(written: tuple[Influxd, Path], tmp_path: Path) -> None:
    server, _ = written
    server.backup(tmp_path, "-portable")
    assert _read(tmp_path) == _all_shown(server)


def test_legacy_backup_matches_server(written: tuple[Influxd, Path], tmp_path: Path) -> None:
    server, _ = written
    server.backup(tmp_path, "-database", "home")
    assert _read(tmp_path) == _all_shown(server)
