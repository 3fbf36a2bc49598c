"""Every copier and reader against every rewriter. One node pauses the readers while another node rewrites."""

from __future__ import annotations

import contextlib
import importlib.util
import itertools
import os
import re
from concurrent.futures import ThreadPoolExecutor
from functools import partial
from typing import TYPE_CHECKING, Any, NamedTuple
from urllib.request import urlopen

import dsdb
import pyarrow as pa
import pytest

from dsdb_cli.importing.options import SourceOptions
from dsdb_cli.importing.running_server.source import connect_source
from dsdb_cli.importing.source import Points
from dsdb_cli.server.rewrites import SourceRewritten
from dsdbd.http.server.request_body import decompress_snappy
from dsdbd.inputs.prometheus import messages
from tests.live.coordinator.test_schema_change_faults import Node
from tests.live.daemons import Cluster, Daemon, request, wait_until
from tests.live.preloaded import module_starter, run_cli
from tests.live.released import released_environ
from tests.rules.replication.test_stale_reads import start_stale_replica

if TYPE_CHECKING:
    from collections.abc import Callable, Iterator
    from pathlib import Path

pytestmark = [pytest.mark.slow]
START_S, POINTS = 1_700_438_400, 20
DOWNSAMPLE = "ALTER RETENTION POLICY p ON {db} DOWNSAMPLE TO 1h AFTER 30d"
ALTERATIONS = [
    f"ALTER MEASUREMENT m {change}"
    for change in (
        "RENAME TO n",
        "RENAME FIELD value TO x",
        "DROP FIELD value",
        "RENAME TAG host TO node",
        "RENAME TAG host VALUE 'a' TO 'z'",
    )
]
REWRITERS = [
    DOWNSAMPLE,
    "UNDROP {raw}",
    *ALTERATIONS,
    "ALTER MEASUREMENT m RENAME TO n; ALTER MEASUREMENT n RENAME TO m",
    "DROP DATABASE {db}",
    "DROP DATABASE {db} NOW; CREATE DATABASE {db} WITH NAME p",
    "DROP DATABASE {db}; UNDROP DATABASE {db}",
    "CREATE RETENTION POLICY q ON {db} DURATION INF REPLICATION 1 DEFAULT; DROP RETENTION POLICY p ON {db}",
    "DROP SHARD {shard}",
    "DROP MEASUREMENT m",
    "DROP SERIES WHERE host = 'a'",
]
_databases = (f"d{number}" for number in itertools.count())


class Source(NamedTuple):
    """A database. Each method that reads it returns the number of points, or else an error message."""

    reader: Node
    rewriter: Node
    destination: Daemon
    db: str
    directory: Path

    def fill(self, measurement: str = "m") -> None:
        self.rewriter.rows(f"CREATE DATABASE {self.db} WITH REPLICATION 2 NAME p")
        lines = "\n".join(f"{measurement},host={'ab'[at % 2]} value=1,w=2 {START_S + at}" for at in range(POINTS))
        wait_until(
            lambda: self.rewriter.write(lines, db=self.db, precision="s", consistency="all").status == 204, "stored"
        )

    def shards(self) -> list[int]:
        return [row[0] for row in self.reader.rows("SHOW SHARDS") if row[1] == self.db]

    def rewrite(self, statement: str) -> None:
        shards, dropped = self.shards(), self.rewriter.rows("SHOW DROPPED")
        text = statement.format(db=self.db, shard=shards[0], raw=max((row[0] for row in dropped), default=0))
        assert "error" not in str(response := self.rewriter.query(text, db=self.db)), response
        wait_until(lambda: statement != DOWNSAMPLE or self.shards() != shards, "the group is downsampled")

    def cli(self, *words: object) -> Any:
        return run_cli(*words, environ={**os.environ, "HOME": str(self.directory)})

    def export(self, form: str, *options: str) -> int | str:
        target = ["-"] if form == "pipe" else ["-format", form, self.directory / form]
        done = self.cli("export", "-host", self.reader.address, "-database", self.db, *options, *target)
        if not done.returncode:
            return int(re.findall(r"(\d+) points? from", done.stderr)[0])
        assert not list(self.directory.glob(f"*{form}*"))
        assert not done.stdout or done.stdout.endswith("\nERROR: this export is incomplete\n")
        return done.stderr

    def import_(self) -> int | str:
        done = self.cli(
            "import", "-host", self.destination.address, "-database", self.db, f"http://{self.reader.address}"
        )
        return done.stderr if done.returncode else self.destination.rows("SELECT count(w) FROM m", db=self.db)[0][1]

    def influxql(self, text: str, **params: str) -> int | str:
        response = self.reader.query(text, db=self.db, timeout_s=60, **params)
        if "error" in str(response):
            return str(response)
        return sum(row[-1] for one in response["results"][0].get("series", ()) for row in one["values"])

    def sql(self, text: str) -> int | str:
        response = self.reader.get("/sql", q=text, db=self.db, timeout_s=60).json
        return response.get("error") or sum(row[0] for row in response["rows"])

    def promql(self) -> int | str:
        path = f"/prometheus/{self.db}/api/v1/query"
        response = self.reader.get(path, query="sum(count_over_time(m[1h]))", time=str(START_S + 60), timeout_s=60).json
        return response.get("error") or sum(int(one["value"][1]) for one in response["data"]["result"])

    def remote_read(self) -> int | str:
        query = {"end_timestamp_ms": START_S * 2000, "matchers": [{"name": b"__name__", "value": b"m"}]}
        body = pa.compress(messages.ReadRequest(queries=[query]).SerializeToString(), codec="snappy", asbytes=True)
        response = request("POST", self.reader.url("/api/v1/prom/read", db=self.db), body, timeout_s=60)
        if response.status != 200:
            return response.body.decode()
        (result,) = messages.ReadResponse.FromString(bytes(decompress_snappy(response.body, 1 << 20))).results
        return sum(len(messages.TimeSeries.FromString(one).samples) for one in result.timeseries)

    def spark(self, column: str = "value", **options: str) -> int | str:
        from dsdb.spark import DataSource
        from pyspark.sql.types import StructType

        options = {"url": f"{self.reader.address}/{self.db}", "path": "m", **options}
        reader = DataSource(options).reader(StructType().add(column, "double"))
        try:
            (partition,) = reader.partitions()
            partition.value[1][:] = [self.reader.address]
            return sum(map(len, reader.read(partition)))
        except dsdb.Error as error:
            return str(error)

    def copiers(self) -> dict[str, Callable[[], int | str]]:
        found = {form: partial(self.export, form) for form in ("pipe", "lines", "csv", "parquet")} | {
            "import": self.import_,
            "into": partial(self.influxql, f"SELECT * INTO copies..{self.db} FROM m GROUP BY *"),
        }
        return found | ({"spark": self.spark} if importlib.util.find_spec("pyspark") else {})

    def readers(self) -> dict[str, Callable[[], int | str]]:
        return {
            "count": partial(self.influxql, "SELECT count(value) FROM /^[mn]$/"),
            "filter": partial(self.influxql, "SELECT count(w) FROM m WHERE value = 1"),
            "stream": partial(self.influxql, "SELECT value FROM m", chunked="true"),
            "sql count": partial(self.sql, "SELECT count(value) FROM m"),
            "sql scan": partial(self.sql, "SELECT value FROM m"),
            "promql": self.promql,
            "remote read": self.remote_read,
        }

    def during(self, readers: dict[str, Callable[[], int | str]], change: Callable[[], object]) -> dict[str, Any]:
        with self.reader.paused("read-rows", *readers.values()) as responses:
            change()
        return {name: one.result() for name, one in zip(readers, responses, strict=True)}


@pytest.fixture(scope="module")
def nodes(tmp_path_factory: pytest.TempPathFactory) -> Iterator[tuple[Node, Node, Daemon]]:
    environ = {key: value for key, value in os.environ.items() if not key.startswith(("DSDB_", "INFLUXDB_"))}
    settings = {"retention": ['check-interval = "1s"'], "sql": ["max-concurrent-queries = 8"]}
    with (
        module_starter("tests.live.coordinator.pausing_daemon", environ) as starter,
        contextlib.closing(Cluster(tmp_path_factory.mktemp("cluster"))) as cluster,
    ):
        for _ in range(2):
            join = [first.meta_address for first in cluster.daemons]
            cluster.daemons.append(Node(tmp_path_factory.mktemp("node"), join=join, settings=settings, starter=starter))
            cluster.daemons[-1].start()
        cluster.wait_servers(2)
        rewriter, reader = cluster.daemons
        rewriter.rows("CREATE DATABASE copies")
        run_cli("export", "-h")  # Start the preloaded process before several threads need it.
        yield reader, rewriter, cluster.add().start()


@pytest.fixture
def source(nodes: tuple[Node, Node, Daemon], tmp_path: Path) -> Source:
    made = Source(*nodes, next(_databases), tmp_path)
    made.fill()
    return made


@pytest.mark.parametrize("statement", REWRITERS)
def test_every_copier_notices_a_rewrite(source: Source, statement: str) -> None:
    if "{raw}" in statement:
        source.rewrite(DOWNSAMPLE)
    readers = source.copiers() | (source.readers() if statement in ALTERATIONS else {})
    for name, outcome in source.during(readers, partial(source.rewrite, statement)).items():
        if statement == DOWNSAMPLE and name in ("lines", "csv", "parquet"):
            assert source.cli("import", "-host", source.destination.address, source.directory / name).returncode == 0
            assert source.destination.rows("SELECT count(w) FROM m", db=source.db)[0][1] == POINTS
            source.destination.rows(f"DROP DATABASE {source.db} NOW")
        elif statement not in ALTERATIONS or (name, outcome) != ("sql scan", POINTS):  # SQL restarts a scan.
            assert re.search("changed|replaced|not found|does not exist", str(outcome)), (name, outcome)


@pytest.mark.parametrize("statement", [DOWNSAMPLE, "DROP SHARD {shard}", "DROP MEASUREMENT m", ALTERATIONS[0]])
def test_backfill_notices_a_rewrite(source: Source, statement: str) -> None:
    select = "SELECT count(w) INTO copies..counts FROM m GROUP BY time(1w)"
    source.rewriter.rows(f"CREATE CONTINUOUS QUERY q ON {source.db} BEGIN {select} END")
    backfill = partial(source.influxql, f"BACKFILL CONTINUOUS QUERY q ON {source.db} FROM '2023-11-20' TO '2023-11-21'")
    assert "copy may be incomplete" in str(source.during({"": backfill}, partial(source.rewrite, statement)))


def test_unrelated_changes_disturb_nothing(source: Source) -> None:
    other = source._replace(db=next(_databases))

    def change() -> None:
        other.fill()
        for statement in (ALTERATIONS[0], "DROP MEASUREMENT n", "DROP DATABASE {db}"):
            other.rewrite(statement)
        assert source.rewriter.write("newer v=1", db=source.db).status == 204
        source.rewrite("DELETE FROM newer; DROP MEASUREMENT absent")
        assert "not found" in str(source.rewriter.query("ALTER MEASUREMENT m DROP FIELD absent", db=source.db))

    readers = source.copiers() | source.readers()
    assert source.during(readers, change) == dict.fromkeys(readers, POINTS)


@pytest.mark.parametrize("statement", [ALTERATIONS[0], ALTERATIONS[1]])
def test_nothing_reads_a_half_finished_change(source: Source, statement: str) -> None:
    source.fill("other")
    readers = (
        source.copiers() | source.readers() | {"series": partial(source.influxql, "SHOW SERIES EXACT CARDINALITY")}
    )
    with ThreadPoolExecutor(len(readers)) as pool:
        with source.rewriter.paused("delete-originals", source.rewriter.request(statement, source.db)):
            for name, outcome in zip(readers, pool.map(lambda read: read(), readers.values()), strict=True):
                assert re.search("is in progress|is changing", str(outcome)), (name, outcome)
            assert source.influxql("SELECT count(value) FROM other") == source.sql("SELECT value FROM other") == POINTS
            assert "FIELD" not in statement or source.influxql("SELECT count(w) FROM m") == POINTS
            assert ["other"] in source.reader.rows("SHOW MEASUREMENTS", db=source.db)
            with dsdb.connect(source.reader.address, database=source.db) as client, pytest.warns(match="in progress"):
                assert len(client.sql("SELECT * FROM m WHERE w = $1", 2, allow_stale=True).rows()) == POINTS
            waiting = pool.submit(source.influxql, "SELECT count(w) FROM /^[mn]$/")
            wait_until(lambda: waiting.done() or "[mn]" in str(source.reader.rows("SHOW QUERIES")), "the query waits")
        assert waiting.result() == POINTS


def test_an_import_does_not_resume_across_a_rewrite(source: Source) -> None:
    connect = partial(connect_source, f"http://{source.reader.address}", SourceOptions(database=source.db))
    (position,) = (item.position for item in connect().read() if isinstance(item, Points))
    assert list(connect().read(position))
    source.rewrite(REWRITERS[-1])
    for resume in (connect().totals_before, connect().read):
        with pytest.raises(SourceRewritten):
            list(resume(position))


def test_a_failed_export_to_a_pipe_fails_its_import(source: Source) -> None:
    export = partial(source.cli, "export", "-host", source.reader.address, "-database", source.db, "-")
    done = source.during({"": export}, partial(source.rewrite, REWRITERS[-1]))[""]
    (source.directory / "piped").write_text(done.stdout)
    imported = source.cli("import", "-host", source.destination.address, source.directory / "piped")
    assert (imported.returncode, "export is incomplete" in imported.stderr) == (1, True)


@pytest.mark.parametrize("form", ["lines", "csv", "parquet"])
def test_an_export_keeps_the_consistency_levels(source: Source, form: str) -> None:
    source.rewrite("ALTER RETENTION POLICY p ON {db} CONSISTENCY one READ CONSISTENCY quorum")
    assert source.export(form, "-consistency", "quorum") == POINTS
    source.destination.rows(f"CREATE DATABASE {source.db}")
    assert source.cli("import", "-host", source.destination.address, source.directory / form).returncode == 0
    assert source.destination.rows(f"SHOW RETENTION POLICIES ON {source.db}")[-1][5:] == ["one", "", "", "quorum"]


def test_invalid_options_are_rejected(source: Source) -> None:
    assert "must be one or quorum" in source.export("pipe", "-consistency", "all")
    assert "contradicts" in source.export("pipe", "-consistency", "quorum", "-allow-stale")
    assert source.reader.get("/rewrites", since="yesterday").status == 400
    with dsdb.connect(source.reader.address, database=source.db) as client:
        assert client.sql("SELECT $consistency AS c", consistency="most").rows() == [{"c": "most"}]
        with pytest.raises(dsdb.Error, match="invalid consistency"):
            client.sql("SELECT 1", consistency="most")
    if "spark" in source.copiers():
        assert "contradicts" in source.spark(consistency="quorum", allow_stale="true")


def test_every_copier_reads_the_previous_release(source: Source, cluster: Cluster) -> None:
    old = cluster.add(environ=released_environ("0.3.0")).start()
    old.rows("CREATE DATABASE copies")
    source = source._replace(reader=old, rewriter=old)
    source.fill()
    assert {copy() for copy in source.copiers().values()} == {POINTS}


def test_a_response_that_has_started_ends_with_an_error(source: Source) -> None:
    """The client reads nothing during the change, so the node stops with most of the pages still unread."""
    for part in range(8):
        lines = "\n".join(f"big,host={'a' * 100} v={at} {at}" for at in range(part * 60_000, (part + 1) * 60_000))
        assert source.rewriter.write(lines, db=source.db, consistency="all").status == 204
    with urlopen(source.reader.url("/query", q="SELECT * FROM big", db=source.db, chunked="true")) as response:
        source.rewrite("ALTER MEASUREMENT big RENAME TO large")
        assert b'"error":"ALTER MEASUREMENT changed' in response.read()[-300:]


def test_spark_reads_a_stale_replica_only_on_request(cluster: Cluster, tmp_path: Path) -> None:
    pytest.importorskip("pyspark", reason="install the Python package pyspark")
    stale, *_ = start_stale_replica(cluster)
    source = Source(stale, stale, stale, "d", tmp_path)
    assert "may be out of date" in source.spark("v", path="m0")
    with pytest.warns(match="may be out of date"):
        assert source.spark("v", path="m0", allow_stale="true") > 0


def test_users_see_only_the_rewrites_of_their_databases(cluster: Cluster) -> None:
    node = cluster.add(settings={"http": ["auth-enabled = true"]}).start()
    node.rows("CREATE USER admin WITH PASSWORD 'secret' WITH ALL PRIVILEGES")
    admin, user = {"u": "admin", "p": "secret"}, {"u": "ann", "p": "secret"}
    node.rows("CREATE USER ann WITH PASSWORD 'secret'; CREATE DATABASE d; DROP DATABASE d", **admin)
    assert [len(node.get("/rewrites", since="1", **one).json["rewrites"]) for one in (admin, user)] == [1, 0]
    assert [node.get("/rewrites", db="d", **one).status for one in ({}, user)] == [401, 403]
