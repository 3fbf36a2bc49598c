"""Every kind of InfluxDB source is imported with its names and types intact, and omissions are reported."""

from __future__ import annotations

import shutil
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest

from dsdb_cli.importing.kinds import open_source
from dsdb_cli.importing.options import SourceOptions
from dsdb_cli.importing.source import Definition, Points
from tests.live.daemons import Daemon
from tests.reference.servers.influxd import Influxd
from tests.reference.servers.influxd import influxd as running_influxd

pytestmark = [pytest.mark.slow, pytest.mark.debian]

_DAY_NS = 86_400 * 10**9
_START_NS = 19_723 * _DAY_NS
_NAMES = r"""
disk\io\ a\,b,pa\th=C:\Temp\\x,k\\,2=v\\ w\=" disk\reads=1,two\\slashes=2,q\"uote=3,odd\\\,one=4,a\ b\=c=5 1
quo\"te\=d,t=#1 v="C:\\dir\\" 1
""".strip()
_CHANGING = ["1.5", '"off"', "9007199254740993i", "true", "2.5"]


@pytest.fixture(scope="module")
def old(tmp_path_factory: pytest.TempPathFactory) -> Iterator[tuple[Influxd, Path]]:
    """Start a server with low query limits, unusual names, and field types that vary between shards."""
    directory = tmp_path_factory.mktemp("old")
    limits = "[coordinator]\nmax-select-series = 2\nmax-select-buckets = 1\nmax-concurrent-queries = 2"
    with running_influxd(directory, http=["max-row-limit = 1"], sections=limits) as server:

        def run(statement: str) -> None:
            assert "error" not in server.result(statement, db="home")

        run("CREATE DATABASE first")
        run("CREATE DATABASE home WITH SHARD DURATION 1d")
        run("CREATE RETENTION POLICY copies ON home DURATION INF REPLICATION 2")
        run("CREATE SUBSCRIPTION alerts ON home.copies DESTINATIONS ALL 'udp://127.0.0.1:9'")
        for name in ("ann", "bob"):
            run(f"CREATE USER {name} WITH PASSWORD 'secret'")
            run(f"CREATE CONTINUOUS QUERY {name} ON home BEGIN SELECT max(v) INTO o FROM m GROUP BY time(1w) END")
        server.write("first", _NAMES)
        server.write("first", "\n".join(f"wide,a={n % 5},b=x/{n % 3} v={n}i {n}\nwide v={n}i {n}" for n in range(30)))
        for day, value in enumerate(_CHANGING):
            server.write("home", f"mode v={value},w={day}i {_START_NS + day * _DAY_NS}")
        server.write("home", f"level v=20 {_START_NS}")
        run("ALTER RETENTION POLICY autogen ON home SHARD DURATION 52w")
        for day in (-30, 30):
            server.write("home", f"mode v=3.5 {_START_NS + day * _DAY_NS}\nlevel v=7i {_START_NS + day * _DAY_NS}")
        for part in ("meta", "data", "wal"):
            shutil.copytree(directory / part, directory / "stopped" / part)
        server.backup(directory / "backup", "-portable")
        yield server, directory


@pytest.mark.parametrize("kind", ["server", "backup", "stopped"])
def test_all_data_and_definitions_are_migrated(
    old: tuple[Influxd, Path], kind: str, dsdb: Any, cluster: Daemon
) -> None:
    server, directory = old
    cluster.query("DROP DATABASE first; DROP DATABASE home; DROP USER ann; DROP USER bob")
    done = dsdb(
        "import", f"http://{server.address}" if kind == "server" else directory / kind, "-host", cluster.address
    )
    assert done.returncode == 0, done.stdout + done.stderr
    assert "72 points written" in done.stderr

    def stored(statement: str, database: str) -> Any:
        return cluster.query(statement, db=database, epoch="ns")["results"][0]["series"]

    [disk] = stored("SELECT * FROM /^disk/ GROUP BY *", "first")
    assert (disk["name"], disk["tags"]) == (r"disk\io a,b", {r"pa\th": r"C:\Temp\\x", r"k\,2": r'v\ w="'})
    fields = {r"disk\reads": 1, r"two\\slashes": 2, 'q"uote': 3, r"odd\\,one": 4, "a b=c": 5}
    assert dict(zip(disk["columns"], disk["values"][0], strict=True)) == {"time": 1, **fields}
    [quoted] = stored("SELECT * FROM /^quo/", "first")
    assert (quoted["name"], quoted["values"]) == ('quo"te=d', [[1, "#1", "C:\\dir\\"]])
    assert cluster.rows("SELECT count(v), sum(v) FROM first..wide", epoch="ns") == [[0, 60, 870]]

    for day, value in enumerate([1.5, "off", 9007199254740993, True, 2.5]):
        rows = cluster.rows(f"SELECT v, w FROM home..mode WHERE time = {_START_NS + day * _DAY_NS}")
        assert [(type(v), v, w) for _, v, w in rows] == [(type(value), value, day)]
    assert cluster.rows("SHOW FIELD KEYS ON home FROM level") == [["v", "float"], ["v", "integer"]]
    assert ["autogen", "0s", "8736h0m0s"] in [row[:3] for row in cluster.rows("SHOW RETENTION POLICIES ON home")]
    assert [row[0] for row in cluster.rows("SHOW USERS")] == ["ann", "bob"]
    assert [row[0] for series in stored("SHOW CONTINUOUS QUERIES", "") for row in series.get("values", [])] == [
        "ann",
        "bob",
    ]
    for omission in ('the subscription "alerts" on home.copies', "replication factors"):
        assert f"Not copied: {omission}" in done.stderr
    assert kind != "server" or "Not copied: passwords" in done.stderr
    assert "home.copies had replication factor 2." in done.stderr


@pytest.mark.parametrize("kind", ["server", "backup"])
def test_resuming_keeps_the_shard_durations(
    old: tuple[Influxd, Path], kind: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    def read(after: str = "") -> list[tuple[str, Points]]:
        """Return each batch with the statement that set the shard duration for it."""
        found, statement = [], ""
        for item in source.read(after):
            if isinstance(item, Points):
                found.append((statement, item))
            elif isinstance(item, Definition) and item.statement.startswith("ALTER"):
                statement = item.statement
        assert statement.endswith(f"SHARD DURATION {52 * 7 * 86_400}s")
        return found

    def lines(batches: list[tuple[str, Points]]) -> set[tuple[str, bytes]]:
        return {(statement, line) for statement, batch in batches for line in batch.body.splitlines()}

    monkeypatch.setattr("dsdb_cli.importing.running_server.plan.STATEMENTS_PER_REQUEST", 1)
    monkeypatch.setattr("dsdb_cli.importing.running_server.source.MAX_CONCURRENT_REQUESTS", 1)
    location = f"http://{old[0].address}" if kind == "server" else str(old[1] / kind)
    source = open_source(location, SourceOptions(database="home"))
    whole = read()
    resumable = [number for number, (_, batch) in enumerate(whole) if batch.position]
    assert len(resumable) > 3
    for number in resumable[::2]:
        rest = read(whole[number][1].position)
        assert lines(whole[: number + 1] + rest) == lines(whole)
        assert len(rest) <= len(whole) - number


def test_a_name_that_cannot_be_written_is_reported(influxd: Influxd, database: str, dsdb: Any, cluster: Daemon) -> None:
    influxd.write(database, "m v=1 1")
    for target in (r'v AS "a\\,b", v AS ok INTO n', 'v INTO "#comment"'):
        assert "error" not in influxd.result(f"SELECT {target} FROM m", db=database)
    done = dsdb("import", f"http://{influxd.address}", "-database", database, "-host", cluster.address)
    assert done.returncode == 1
    assert r'the field key "a\,b" cannot be written as line protocol' in done.stderr
    assert 'the measurement name "#comment" cannot be written as line protocol' in done.stderr
    assert rf'{database}.autogen.n: the cluster is missing 1 value (1 of "a\,b")' in done.stdout
    assert cluster.rows(f"SHOW FIELD KEYS ON {database} FROM n") == [["ok", "float"]]


def test_servers_that_limit_the_points_of_a_query(dsdb: Any, cluster: Daemon, tmp_path: Path) -> None:
    limits = {"coordinator": ["max-select-point = 40", "max-select-series = 3"], "http": ["max-row-limit = 1"]}
    limited = Daemon(tmp_path / "limited", settings=limits).start()
    try:
        limited.query("CREATE DATABASE limited")
        lines = (f"m{n % 2},t=x/{n % 7}. a={n},b={n}i {_START_NS + n * _DAY_NS // 4}" for n in range(200))
        limited.write("\n".join(lines), db="limited")
        done = dsdb("import", f"http://{limited.address}", "-host", cluster.address)
        assert done.returncode == 0, done.stdout + done.stderr
        assert "200 points written" in done.stderr
        assert cluster.rows("SELECT count(a), sum(b) FROM limited..m0", epoch="ns") == [[0, 100, 9900]]
        limited.query("DROP DATABASE limited")
        back = dsdb("import", f"http://{cluster.address}", "-database", "limited", "-host", limited.address)
        assert back.returncode == 0, "the limits of the cluster do not prevent the verification"
    finally:
        limited.kill()


def test_a_limit_that_no_query_can_meet_is_reported(dsdb: Any, cluster: Daemon, tmp_path: Path) -> None:
    limited = Daemon(tmp_path / "limited", settings={"coordinator": ["max-select-point = 1"]}).start()
    try:
        limited.query("CREATE DATABASE strict")
        limited.write("\n".join(f"m a=1,b=2 {n}" for n in range(100)), db="strict")
        done = dsdb("import", f"http://{limited.address}", "-host", cluster.address)
    finally:
        limited.kill()
    assert done.returncode == 1
    assert "strict.autogen.m: max-select-point limit" in done.stderr
    assert "strict.autogen.m: not verified, because the values in the source could not be counted" in done.stdout


def test_values_that_queries_cannot_return_are_reported(dsdb: Any, cluster: Daemon, tmp_path: Path) -> None:
    with running_influxd(tmp_path) as server:
        server.result("CREATE DATABASE odd WITH NAME month")
        server.write("odd", 'a _name="x",v=1 5\nb _name=3,v=2 5\n\ufeffc v=3 5\nd v=4 9223372036854775806')
        cluster.query("CREATE DATABASE odd")
        done = dsdb("import", f"http://{server.address}", "-database", "odd", "-host", cluster.address)
    assert done.returncode == 1
    assert done.stderr.count('instead of the field "_name"') == 2
    assert "the measurement name" in done.stderr and "the same values" not in done.stderr
    assert 'ALTER RETENTION POLICY "month" ON "odd" DEFAULT' in done.stderr
    stored = cluster.query("SELECT * FROM odd.month./.*/", epoch="ns")["results"][0]["series"]
    expected = {"a": [[5, 1]], "b": [[5, 2]], "d": [[9223372036854775806, 4]]}
    assert {series["name"]: series["values"] for series in stored} == expected


def test_a_server_resumes_after_a_small_database(old: tuple[Influxd, Path]) -> None:
    source = open_source(f"http://{old[0].address}", SourceOptions())
    batch = next(item for item in list(source.read()) if isinstance(item, Points) and item.database == "home")
    assert {item.database for item in source.read(batch.position) if isinstance(item, Points)} == {"home"}
