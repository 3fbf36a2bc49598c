"""The servers, backups and data directories of InfluxDB 2.x are imported under the names that their clients use."""

from __future__ import annotations

import random
import re
import shlex
import shutil
import subprocess
import sys
import threading
import time
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from dataclasses import dataclass, replace
from pathlib import Path
from typing import Any
from urllib.parse import urlencode

import pyarrow as pa
import pyarrow.parquet as pq
import pytest

from dsdb_cli.errors import EXIT_INTERRUPTED, ShellError
from dsdb_cli.importing.influxdb_files.v2.catalog import load_catalog
from dsdb_cli.importing.kinds import open_source
from dsdb_cli.importing.options import BucketOptions, SourceOptions
from dsdb_cli.importing.source import Countable, Definition, InputProblem, Item, Note, Points
from tests.cli.importing.influxdb2.files import bolt_file, write_backup
from tests.cli.importing.influxdb2.stand_in import TOKEN, Bucket, StandIn, serving
from tests.cli.importing.influxdb_files.encoders import write_file
from tests.live.daemons import Daemon, request
from tests.reference.servers.influxd import Influxd, influxd

pytestmark = [pytest.mark.slow, pytest.mark.debian]

_DAY_S = 86_400
_WEEK_NS = 7 * _DAY_S * 10**9
_MONDAY_NS = 19_723 * _DAY_S * 10**9
_PLAIN = Bucket(1, "my house", mappings=(("legacy", "raw", True),))
_MONTH = Bucket(2, "metrics", duration_s=30 * _DAY_S, shard_s=7_200, mappings=(("metrics", "month", True),))
_UPGRADED = Bucket(3, "old/year", duration_s=365 * _DAY_S, mappings=(("old", "year", True),))
_SIBLING = Bucket(4, "old/autogen")
_FILLED = [_PLAIN, _MONTH, _UPGRADED, _SIBLING]
_HOME = [*_FILLED, Bucket(5, "_tasks"), Bucket(6, "unused", duration_s=3_600, shard_s=3_600)]
_LAB = Bucket(7, "metrics", "the lab")
_UNSIGNED = Bucket(8, "counters")
_CHANGING = [
    (-9_000 * _WEEK_NS, "1.5"),
    (_MONDAY_NS - 1, '"off"'),
    (_MONDAY_NS, "9007199254740993i"),
    (9 * 10**18, "true"),
]
_OPTIONS = SourceOptions(buckets=BucketOptions(token=TOKEN))


@dataclass
class Old:
    """The storage engine, from which each kind of source is made."""

    engine: Influxd
    directory: Path

    def bolt(self, buckets: Sequence[Bucket]) -> bytes:
        return bolt_file(buckets, (self.directory / "meta/meta.db").read_bytes())

    @contextmanager
    def source(self, kind: str, buckets: list[Bucket], path: Path) -> Iterator[str]:
        if kind == "server":
            with serving(StandIn(self.engine, buckets)) as url:
                yield url
            return
        if kind == "stopped":
            write_file(path / "influxd.bolt", self.bolt(buckets))
            others = {one.id for one in (*_HOME, _LAB, _UNSIGNED) if one not in buckets}
            shutil.copytree(self.directory / "engine", path / "engine", ignore=lambda *_: others)
        else:
            write_backup(self.engine, self.bolt(buckets), buckets, path, kind, 1)
        yield str(path)


@pytest.fixture(scope="module")
def old(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Old]:
    directory = tmp_path_factory.mktemp("old")
    limits = "[coordinator]\nmax-select-buckets = 300000\n[shard-precreation]\nenabled = false"
    with influxd(directory, sections=limits) as engine:
        for one in (*_HOME, _LAB, _UNSIGNED):
            engine.result(f'CREATE DATABASE "{one.id}" WITH DURATION {one.duration_s}s SHARD DURATION {one.shard_s}s')
            if one.name != "unused":
                engine.write(one.id, f"m,t=a v={one.number}i {time.time_ns() - 600 * 10**9}")
        engine.write(_PLAIN.id, "\n".join(f"mode v={value} {at}" for at, value in _CHANGING))
        # InfluxDB 1.x does not parse unsigned values, but stores the result of a cast.
        engine.write(_UNSIGNED.id, f"signed n=3i,w=1 1\nsigned n=-1i,w=2 2\nsigned n={2**63 - 1}i,w=3 3")
        assert "error" not in engine.result("SELECT n::unsigned, w INTO u FROM signed", db=_UNSIGNED.id)
        engine.write(_UNSIGNED.id, f"u n=-5i,w=4 {_MONDAY_NS}")
        for part in ("data", "wal"):
            shutil.copytree(directory / part, directory / "engine" / part, ignore=lambda *_: ["_series"])
        yield Old(engine, directory)


@pytest.fixture
def run(dsdb: Any, cluster: Daemon) -> Any:
    """Return a function that imports into a cluster that is empty at first."""
    for (name,) in cluster.rows("SHOW DATABASES"):
        cluster.query(f'DROP DATABASE "{name}"')

    def run(*words: object, status: int = 0) -> str:
        done = dsdb("import", "-source-token", TOKEN, "-host", cluster.address, *words)
        output = str(done.stdout + done.stderr)
        assert done.returncode == status, output
        assert TOKEN not in output and "Traceback" not in output
        return output

    return run


def _read(location: object, options: SourceOptions = _OPTIONS) -> list[Item]:
    return list(open_source(str(location), options).read())


def _lines(items: Sequence[Item]) -> set[tuple[str, bytes]]:
    batches = (item for item in items if isinstance(item, Points))
    return {(f"{one.database}.{one.retention_policy}", line) for one in batches for line in one.body.splitlines()}


def _numbers(items: Sequence[Item]) -> list[tuple[str, int]]:
    """Return each target with the number of the bucket that it received."""
    return sorted((target, int(line.split()[1][2:-1])) for target, line in _lines(items) if line.startswith(b"m,"))


def _problems(items: Sequence[Item]) -> list[str]:
    return [f"{item.place}: {item.cause}" for item in items if isinstance(item, InputProblem)]


@pytest.mark.parametrize("kind", ["server", "2.0", "gzip", "none", "stopped"])
def test_buckets_are_migrated(old: Old, kind: str, run: Any, cluster: Daemon, tmp_path: Path) -> None:
    with old.source(kind, _HOME, tmp_path / "source") as location:
        output = run(location)
    assert "8 points written" in output and "have the same values" in output
    assert "tasks, dashboards" in output and "DBRP mapping" not in output
    assert cluster.rows("SELECT v FROM m", db="legacy") == cluster.rows('SELECT v FROM "my house"..m') != []
    assert {tuple(row[:2]) for row in cluster.rows("SHOW BUCKETS")} == {
        (one.name, one.id) for one in _HOME if one.number != 5
    }
    assert {
        name: sorted((*row[:3], row[4]) for row in cluster.rows(f'SHOW RETENTION POLICIES ON "{name}"'))
        for (name,) in cluster.rows("SHOW DATABASES")
    } == {
        "my house": [("autogen", "0s", "168h0m0s", True)],
        "metrics": [("month", "720h0m0s", "2h0m0s", True)],
        "old": [("autogen", "0s", "168h0m0s", False), ("year", "8760h0m0s", "168h0m0s", True)],
        "unused": [("autogen", "1h0m0s", "1h0m0s", True)],
    }
    for (at, _), value in zip(_CHANGING, [1.5, "off", 9007199254740993, True], strict=True):
        assert cluster.rows(f'SELECT v FROM "my house"..mode WHERE time = {at}', epoch="ns") == [[at, value]]
    for bucket, source in zip(_FILLED, ['"my house".', "metrics.month", "old.", "old.autogen"], strict=True):
        url = f"http://{cluster.address}/api/v2/write?{urlencode({'bucket': bucket.name})}"
        assert request("POST", url, b"m,t=a v=100i").status == 204
        assert [row[1] for row in cluster.rows(f"SELECT v FROM {source}.m")] == [bucket.number, 100]


@pytest.mark.parametrize("kind", ["server", "gzip", "stopped"])
def test_unsigned_values_are_integers_or_errors(old: Old, kind: str, run: Any, cluster: Daemon, tmp_path: Path) -> None:
    with old.source(kind, [_UNSIGNED], tmp_path / "source") as location:
        output = run(location, status=1)
    assert any('the field "n"' in line and "above the maximum integer" in line for line in output.splitlines())
    assert 'counters.autogen.u: the cluster is missing 1 value (1 of "n")\n' in output
    rows = cluster.rows("SELECT n, w FROM counters..u")
    assert [row[1:] for row in rows] == [[3, 1], [None, 2], [2**63 - 1, 3], [-5, 4]]


def test_unsigned_values_in_line_protocol(run: Any, cluster: Daemon, tmp_path: Path) -> None:
    large = f"n={2**63}u"
    lines = ["u n=3u 1", f'u s="a,{large} b",{large},w=2 2', f"u {large} 3", f"u,t=a\\ b {large},w=4 4"]
    file = write_file(tmp_path / "lines", "\n".join([*lines, f"u n={2**63 - 1}u,w=5 5"]).encode())
    output = run(file, "-database", "d", status=1)
    assert {line.split(":")[1] for line in output.splitlines() if 'field "n"' in line} == {"2", "3", "4"}
    assert [[value for value in row if value] for row in cluster.rows("SELECT * FROM d..u", epoch="ns")] == [
        [1, 3],
        [2, f"a,{large} b", 2],
        [4, "a b", 4],
        [5, 2**63 - 1, 5],
    ]


def test_a_table_with_the_column_types_of_influxdb_3(run: Any, cluster: Daemon, tmp_path: Path) -> None:
    columns = {
        "host": pa.array([None, "a"]).dictionary_encode(),
        "n": pa.array([1, 2], pa.uint64()),
        "time": pa.array([_MONDAY_NS + 1] * 2, pa.timestamp("ns")),
    }
    pq.write_table(pa.table(columns), tmp_path / "cpu.parquet")
    run("-database", "plant", "-tags", "host", tmp_path / "cpu.parquet")
    assert cluster.rows("SELECT n FROM plant..cpu WHERE host::tag = 'a'", epoch="ns") == [[_MONDAY_NS + 1, 2]]


@pytest.mark.parametrize("kind", ["server", "gzip"])
def test_an_import_resumes(old: Old, kind: str, tmp_path: Path) -> None:
    with old.source(kind, _HOME, tmp_path) as location:
        options = replace(_OPTIONS, to_ns=time.time_ns())
        whole = [item for item in _read(location, options) if isinstance(item, Points)]
        for number in range(1, len(whole)):
            source, position = open_source(location, options), whole[number].position
            rest = _lines(list(source.read(position)))
            assert _lines(whole[number + 1 :]) <= rest <= _lines(whole[number:])
            assert isinstance(source, Countable) and TOKEN not in position
            assert sum(total.count for total in source.totals_before(position)) == len(_lines(whole) - rest)


def test_the_suggested_flags_keep_organizations_apart(old: Old, run: Any, cluster: Daemon, tmp_path: Path) -> None:
    with old.source("gzip", [_MONTH, _LAB], tmp_path / "source") as location:
        refusal = run(location, status=1)
        assert not cluster.rows("SHOW DATABASES")
        for flags in refusal.partition("with these flags: ")[2].split(";"):
            run(location, "-database", "metrics", *shlex.split(flags))
        assert "accepts: home, the lab" in run(location, "-source-org", "other", status=1)
    for database, bucket in (("metrics", _MONTH), ("the lab_metrics", _LAB)):
        assert [row[1] for row in cluster.rows("SELECT v FROM m", db=database)] == [bucket.number]
    for other in (f"http://{old.engine.address}", old.directory / "data", write_file(tmp_path / "lines", b"m v=1 1")):
        assert "only to InfluxDB 2.x" in run(other, "-database-prefix", "x", status=2)


def test_an_operator_token_reads_only_its_own_organization(old: Old) -> None:
    with serving(StandIn(old.engine, [_LAB, _MONTH, _PLAIN])) as url:
        items = _read(url)
        assert _numbers(items) == [("metrics.month", 2), ("my house.autogen", 1)]
        assert '"the lab": its buckets (metrics) are not copied' in _problems(items)[0]
        assert not _problems(_read(url, SourceOptions(buckets=BucketOptions("home", token=TOKEN))))
        with pytest.raises(ShellError, match='only the organization "home"'):
            _read(url, SourceOptions(buckets=BucketOptions("the lab", token=TOKEN)))
    with serving(StandIn(old.engine, [_LAB, _MONTH])) as url, pytest.raises(ShellError, match="not clear which"):
        _read(url)


@pytest.mark.parametrize("version", ["2.0.9", "dev"])
def test_a_bucket_without_a_usable_mapping_is_reported(old: Old, version: str) -> None:
    server = StandIn(old.engine, [replace(_PLAIN, mappings=(("old", "autogen", True),)), _SIBLING], version)
    with serving(server) as url:
        items = _read(url)
        assert _numbers(items) == [("my house.autogen", 1)]
        [problem] = _problems(items)
        *_, bucket_id, _, database, _, policy = shlex.split(problem)
        assert bucket_id == _SIBLING.id
        server.buckets[1] = replace(_SIBLING, mappings=((database, policy, True),))
        assert _numbers(_read(url)) == [("my house.autogen", 1), ("old.autogen_2", 4)]
    assert not [route for route in server.requests if "/api/v2" in route and not route.startswith("GET")]


def test_an_unreadable_bucket_does_not_end_the_import(old: Old, run: Any) -> None:
    with serving(StandIn(old.engine, [Bucket(9, "lost"), Bucket(10, "/odd"), _MONTH])) as url:
        output = run(url, status=1)
    assert "1 point written" in output and '"lost"."autogen": its points' in output and '"/odd": its points' in output


def test_a_name_that_influxql_cannot_express_is_reported(old: Old, run: Any, cluster: Daemon, tmp_path: Path) -> None:
    with old.source(
        "gzip", [replace(_SIBLING, name="a\rb"), replace(_MONTH, name="L" * 300)], tmp_path / "b"
    ) as location:
        assert 'must use the bucket name "a_b/autogen"' in run(location)
    assert {tuple(row[:2]) for row in cluster.rows("SHOW BUCKETS")} == {
        ("a_b/autogen", _SIBLING.id),
        ("L" * 300, _MONTH.id),
    }


def test_empty_centuries_are_not_searched(old: Old) -> None:
    with serving(server := StandIn(old.engine, [replace(_MONTH, shard_s=3_600)])) as url:
        assert _numbers(_read(url)) == [("metrics.month", 2)]
    assert server.requests.count("POST /query") < 20


def test_an_import_stops_on_sigterm_while_the_server_does_not_respond(old: Old, cluster: Daemon) -> None:
    is_waiting, is_over = threading.Event(), threading.Event()

    class Hanging(StandIn):
        def answer(self, route: str, parameters: dict[str, str], authorization: str) -> tuple[int, Any]:
            if parameters.get("q", "").startswith("SELECT"):
                is_waiting.set()
                is_over.wait()
            return super().answer(route, parameters, authorization)

    with serving(Hanging(old.engine, [_MONTH])) as url:
        command = [
            sys.executable,
            "-m",
            "dsdb_cli.main",
            "import",
            "-source-token",
            TOKEN,
            "-host",
            cluster.address,
            url,
        ]
        with subprocess.Popen(command, stderr=subprocess.DEVNULL) as process:
            try:
                assert is_waiting.wait(60)
                process.terminate()
                assert process.wait(30) == EXIT_INTERRUPTED
            finally:
                is_over.set()


def test_a_limited_token_finds_buckets_after_empty_pages(old: Old, run: Any) -> None:
    hidden = [Bucket(100 + n, f"hidden{n}") for n in range(1500)]
    buckets = [*hidden[:250], _MONTH, *hidden[250:], _UPGRADED, _SIBLING]
    with serving(StandIn(old.engine, buckets, readable={_MONTH.name, _SIBLING.name})) as url:
        output = run(url)
    assert "2 points written" in output and "only the buckets that the token can read" in output


def test_refusals_name_the_remedy(old: Old, run: Any, dsdb: Any) -> None:
    server, other = StandIn(old.engine, _HOME), StandIn(old.engine, _HOME)
    with serving(server) as url, serving(other) as server.redirect:
        assert dsdb("import", "-dry-run", url, environ={"DSDB_SOURCE_TOKEN": f"{TOKEN}\n"}).returncode == 0
        assert "one line of ASCII" in run(url, "-source-token", f"{TOKEN}\nx", status=2)
        for token in ("", "wrong"):
            with pytest.raises(ShellError, match="DSDB_SOURCE_TOKEN"):
                _read(url, SourceOptions(buckets=BucketOptions(token=token)))
        unauthenticated = (401, {"error": "the request was not authenticated"})
        cases: dict[str, dict[str, tuple[int, Any]]] = {
            "Redirects are not followed": {"GET /api/v2/buckets": (307, b"")},
            "invalid list of buckets": {"GET /api/v2/buckets": (200, {"buckets": [1]})},
            "no bucket that this token can read": {"GET /api/v2/buckets": (200, {"buckets": []})},
            "access. Set DSDB_SOURCE_TOKEN": {"POST /query": (401, {"message": "unauthorized access"})},
            "influxdb3 query": {"GET /ping": unauthenticated, "POST /api/v1/query": unauthenticated},
        }
        for message, failures in cases.items():
            server.failures = failures
            with pytest.raises(ShellError, match=message):
                _read(url)
        server.failures, server.version = {}, "3.4.0"
        assert "influxdb3 query" in run(url, status=1)
    assert not other.requests


def test_each_bucket_is_read_from_its_newest_backup(old: Old, tmp_path: Path) -> None:
    old.engine.write(_SIBLING.id, f"deleted v=1 {_MONDAY_NS}")
    write_backup(old.engine, old.bolt(_FILLED), _FILLED, tmp_path, "2.0", 1)
    old.engine.result("DROP MEASUREMENT deleted", db=_SIBLING.id)
    bolt = old.bolt([replace(_MONTH, name="renamed"), _UPGRADED, _SIBLING])
    write_backup(old.engine, bolt, [_SIBLING], tmp_path, "gzip", 2)
    items = _read(tmp_path)
    assert _numbers(items) == [("old.autogen", 4), ("old.year", 3), ("renamed.autogen", 2)]
    assert len(_lines(items)) == 3 and not _problems(items)
    assert any(isinstance(item, Note) and 'Not copied: the bucket "my house"' in item.text for item in items)
    for file in tmp_path.glob("20260101*"):
        file.unlink()
    items = _read(tmp_path)
    assert _numbers(items) == [("old.autogen", 4)]
    assert next(item for item in items if isinstance(item, Definition)).statement.endswith('NAME "year"')


@pytest.mark.parametrize("kind", ["2.0", "gzip"])
def test_an_incomplete_backup_is_reported(old: Old, kind: str, tmp_path: Path) -> None:
    write_backup(old.engine, b"damaged", [_MONTH], tmp_path, kind, 1)
    items = _read(tmp_path)
    assert _numbers(items) == [("metrics.autogen", 2)]
    assert ("DURATION 2592000s" in str(items), len(_problems(items))) == ((False, 1) if kind == "2.0" else (True, 0))
    with pytest.raises(ShellError, match="import the whole directory"):
        _read(next(tmp_path.glob("*.manifest")))
    min(tmp_path.glob("*.tar.gz")).rename(tmp_path / "20260102T000000Z.1.tar.gz")
    problems = str(_problems(_read(tmp_path)))
    assert (
        "this backup file is missing" in problems and "20260102T000000Z.manifest: the manifest is missing" in problems
    )
    next(tmp_path.glob("*.manifest")).write_text('{"kv": 1}')
    with pytest.raises(ShellError, match="Run 'influx backup' again"):
        _read(tmp_path)
    write_backup(old.engine, old.bolt([_MONTH]), [], tmp_path / "empty", kind, 1)
    with pytest.raises(ShellError, match="no bucket to copy"):
        _read(tmp_path / "empty")


def test_the_engine_directory_needs_its_bolt_file(old: Old, tmp_path: Path) -> None:
    with old.source("stopped", [_MONTH, _SIBLING], tmp_path / "source"):
        write_file(tmp_path / "source/influxd.bolt", old.bolt([_MONTH]))
        items = _read(tmp_path / "source/engine/data")
    assert _numbers(items) == [("metrics.month", 2)]
    assert _problems(items)[0].endswith(f"-database {_SIBLING.id}")
    items = _read((tmp_path / "source/engine").rename(tmp_path / "engine"), SourceOptions(database=_SIBLING.id))
    assert _numbers(items) == [(f"{_SIBLING.id}.autogen", 4)] and "influxd.bolt" in _problems(items)[0]


def test_a_damaged_bolt_file_causes_no_exception(old: Old, tmp_path: Path) -> None:
    seed, data = random.Random(58), old.bolt(_HOME)
    used = [offset for offset, byte in enumerate(data) if byte]
    for offset in seed.sample(used, 200):
        assert isinstance(load_catalog(write_file(tmp_path / "cut", data[:offset])), str)
        load_catalog(write_file(tmp_path / "changed", data[:offset] + seed.randbytes(1) + data[offset + 1 :]))


def test_a_backup_in_an_archive_is_compared_with_its_sums(old: Old, run: Any, tmp_path: Path) -> None:
    with old.source("gzip", [_MONTH], tmp_path / "backup") as location:
        archive = shutil.make_archive(location, "gztar", tmp_path, "backup")
    assert "The source and the cluster have the same values." in run(archive)
    totals = []
    for source in (open_source(one, _OPTIONS) for one in (archive, location)):
        assert isinstance(source, Countable)
        last = [item for item in source.read() if isinstance(item, Points)][-1]
        totals.append(list(source.totals_before(last.position)))
    assert totals[0] == totals[1]


@pytest.mark.parametrize("is_link", [True, False])
def test_a_bucket_on_a_missing_disk_is_reported(old: Old, tmp_path: Path, is_link: bool) -> None:
    with old.source("stopped", _FILLED, tmp_path):
        for part in ("data", "wal"):
            shutil.rmtree(place := tmp_path / "engine" / part / _SIBLING.id)
            place.symlink_to("nowhere") if is_link else place.mkdir()
        problems = "\n".join(_problems(_read(tmp_path)))
    assert re.search(r"lists shards? 4\b.* of old.autogen, but there are no files", problems)
    assert ("a link to nowhere" in problems) == is_link
