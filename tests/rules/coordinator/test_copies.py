"""Every copier and reader against every rewriter. One node pauses the readers while another node rewrites."""

from __future__ import annotations

import itertools
import json
import re
import time
from datetime import datetime
from functools import partial
from types import SimpleNamespace
from typing import TYPE_CHECKING, Any, NamedTuple
from urllib.request import urlopen

import dsdb
import pyarrow as pa
import pytest

from dsdb_cli.importing.options import SourceOptions
from dsdb_cli.importing.running_server.detection import connect_source
from dsdb_cli.importing.source import Points
from dsdb_cli.server.rewrites import SourceRewritten
from dsdbd.http.server.request_body import decompress_snappy
from dsdbd.model.histograms import messages
from tests.helpers.databases import data_id, owned
from tests.helpers.spark import spark_module
from tests.inprocess.cluster import InProcessCluster, Node
from tests.inprocess.programs import run_cli
from tests.live.daemons import META_ONLY, Answer, request, wait_until
from tests.rules.coordinator.breakpoints import Breakpoint, paused
from tests.rules.guarantees.statements import guarantee
from tests.rules.replication.test_stale_reads import start_stale_replica

pytestmark = pytest.mark.usefixtures("eager_summaries")
if TYPE_CHECKING:
    from collections.abc import Callable, Iterator
    from pathlib import Path

START_S, POINTS = 1_700_438_400, 20
DOWNSAMPLE = "ALTER RETENTION POLICY p ON {db} DOWNSAMPLE TO 1h AFTER 30d"
SHORTEN = "ALTER RETENTION POLICY p ON {db} DURATION 30d"
SETTINGS = {"retention": ['check-interval = "1s"'], "sql": ["max-concurrent-queries = 8"]}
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
    *ALTERATIONS[:2],
    *(pytest.param(statement, marks=pytest.mark.slow) for statement in ALTERATIONS[2:]),
    "ALTER MEASUREMENT m RENAME TO n; ALTER MEASUREMENT n RENAME TO m",
    "DROP DATABASE {db}",
    "DROP DATABASE {db} NOW; CREATE DATABASE {db} WITH NAME p",
    "DROP DATABASE {db}; UNDROP DATABASE {db}",
    "CREATE RETENTION POLICY q ON {db} DURATION INF REPLICATION 1 DEFAULT; DROP RETENTION POLICY p ON {db}",
    "DROP SHARD {shard}",
    SHORTEN,
    "DROP MEASUREMENT m",
    "DROP SERIES WHERE host = 'a'",
]
_databases = (f"d{number}" for number in itertools.count())


class Source(NamedTuple):
    """A database. Each method that reads it returns the number of points, or else an error message."""

    reader: Node
    rewriter: Node
    destination: Node
    db: str
    directory: Path
    cli: Callable[..., Any] = run_cli

    def fill(self, measurement: str = "m", replicas: int = 2) -> None:
        self.rewriter.rows(f"CREATE DATABASE {self.db} WITH REPLICATION {replicas} NAME p")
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
        wait_until(lambda: statement not in (DOWNSAMPLE, SHORTEN) or self.shards() != shards, "the group is replaced")

    def export(self, form: str, *options: str) -> int | str:
        target = ["-"] if form == "pipe" else ["-format", form, self.directory / form]
        done = self.cli("export", "-host", self.reader.address, "-database", self.db, *options, *target)
        if not done.returncode:
            return int(re.findall(r"(\d+) points? from", done.stderr)[0])
        assert done.returncode == (2 if "for usage" in done.stderr else 1)
        assert not list(self.directory.glob(f"*{form}*"))
        assert not done.stdout or done.stdout.endswith("\nERROR: this export is incomplete\n")
        return done.stderr

    def import_(self) -> int | str:
        done = self.cli(
            "import", "-host", self.destination.address, "-database", self.db, f"http://{self.reader.address}"
        )
        assert done.returncode in (0, 1)
        return (
            done.stderr
            if done.returncode
            else self._replace(reader=self.destination).influxql("SELECT count(w) FROM m")
        )

    def influxql(self, text: str, **params: str) -> int | str:
        response = self.reader.query(text, db=self.db, timeout_s=60, **params)
        if "error" in str(response):
            return str(response)
        return sum(row[-1] for one in response["results"][0].get("series", ()) for row in one["values"])

    def post(self, text: str) -> Answer:
        return request("POST", self.reader.url("/query", q=text, db=self.db), b"", timeout_s=60)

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

        options = {"url": f"{self.reader.address}/{self.db}", "path": "m", **options}
        reader = spark_module().DataSource(options).reader(SimpleNamespace(fieldNames=lambda: [column]))
        try:
            (partition,) = reader.partitions()
            partition.value[1][:] = [self.reader.address]
            return sum(map(len, reader.read(partition)))
        except dsdb.Error as error:
            return str(error)

    def copiers(self) -> dict[str, Callable[[], int | str]]:
        return {form: partial(self.export, form) for form in ("pipe", "lines", "csv", "parquet")} | {
            "import": self.import_,
            "into": partial(self.influxql, f"SELECT * INTO copies..{self.db} FROM m GROUP BY *"),
            "spark": self.spark,
        }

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
        with paused(self.reader, "read-rows", *readers.values()) as responses:
            change()
        return {name: one.result() for name, one in zip(readers, responses, strict=True)}


@pytest.fixture(scope="module")
def nodes(shared_cluster: InProcessCluster) -> tuple[Node, Node, Node]:
    rewriter, reader = shared_cluster.grow(2, settings=SETTINGS)
    rewriter.rows("CREATE DATABASE copies")
    return reader, rewriter, shared_cluster.add().start()


@pytest.fixture(autouse=True)
def home(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """Give each test its own saved positions of imports."""
    monkeypatch.setenv("HOME", str(tmp_path))


@pytest.fixture
def source(nodes: tuple[Node, Node, Node], tmp_path: Path) -> Iterator[Source]:
    made = Source(*nodes, next(_databases), tmp_path)
    made.fill()
    yield made
    for node in (made.rewriter, made.destination):
        node.rows(f"DROP DATABASE {made.db} NOW")


@guarantee("A copy notices if its source", "Drops include", "leaves no file", "Spark read")
@pytest.mark.parametrize("statement", REWRITERS)
def test_every_copier_notices_a_rewrite(source: Source, statement: str) -> None:
    if "{raw}" in statement:
        source.rewrite(DOWNSAMPLE)
    readers = source.copiers() | (source.readers() if statement in ALTERATIONS else {})
    for name, outcome in source.during(readers, partial(source.rewrite, statement)).items():
        if statement == DOWNSAMPLE and name in ("lines", "csv", "parquet"):
            source.destination.rows(f"DROP DATABASE {source.db} NOW")
            assert source.cli("import", "-host", source.destination.address, source.directory / name).returncode == 0
            assert source.destination.rows("SELECT count(w) FROM m", db=source.db)[0][1] == POINTS
        elif statement not in ALTERATIONS or (name, outcome) != ("sql scan", POINTS):  # SQL restarts a scan.
            assert re.search("changed|replaced|not found|does not exist", str(outcome)), (name, outcome)


@guarantee("Fails with 503")
@pytest.mark.parametrize("statement", [DOWNSAMPLE, "DROP SHARD {shard}", "DROP MEASUREMENT m", ALTERATIONS[0]])
def test_backfill_notices_a_rewrite(source: Source, statement: str) -> None:
    select = "SELECT count(w) INTO copies..counts FROM m GROUP BY time(1w)"
    source.rewriter.rows(f"CREATE CONTINUOUS QUERY q ON {source.db} BEGIN {select} END")
    text = f"BACKFILL CONTINUOUS QUERY q ON {source.db} FROM '2023-11-20' TO '2023-11-21'"
    response = source.during({"": partial(source.post, text)}, partial(source.rewrite, statement))[""]
    assert (response.status, b"copy may be incomplete" in response.body) == (503, True), response


@pytest.mark.slow
@pytest.mark.filterwarnings("ignore:.*is downsampled")
def test_spark_reads_estimates_only_on_request(source: Source) -> None:
    source.rewrite(DOWNSAMPLE)
    source.reader.cluster.barrier(source.reader, source.rewriter)
    assert "'downsampled' option" in str(source.spark())
    assert source.spark(downsampled="estimates") == POINTS
    assert 0 < source.spark(downsampled="stored") < POINTS


@guarantee("never fail a copy")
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


@guarantee("A query during a schema change")
@pytest.mark.parametrize("statement", [ALTERATIONS[0], ALTERATIONS[1]])
def test_nothing_reads_a_half_finished_change(source: Source, statement: str) -> None:
    source.fill("other")
    readers = (
        source.copiers() | source.readers() | {"series": partial(source.influxql, "SHOW SERIES EXACT CARDINALITY")}
    )
    cluster = source.reader.cluster
    with paused(source.rewriter, "delete-originals", partial(source.rewrite, statement)):
        for name, outcome in zip(readers, cluster.map(lambda read: read(), readers.values()), strict=True):
            assert re.search("is in progress|is changing", str(outcome)), (name, outcome)
        assert source.influxql("SELECT count(value) FROM other") == source.sql("SELECT value FROM other") == POINTS
        assert "FIELD" not in statement or source.influxql("SELECT count(w) FROM m") == POINTS
        assert ["other"] in source.reader.rows("SHOW MEASUREMENTS", db=source.db)
        with dsdb.connect(source.reader.address, database=source.db) as client, pytest.warns(match="in progress"):
            assert len(client.sql("SELECT * FROM m WHERE w = $1", 2, allow_stale=True).rows()) == POINTS
        waiting = cluster.background(source.influxql, "SELECT count(w) FROM /^[mn]$/")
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


@pytest.mark.slow_except(form=["csv"])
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
    assert "contradicts" in source.spark(consistency="quorum", allow_stale="true")


@pytest.mark.slow
def test_a_response_that_has_started_ends_with_an_error(source: Source) -> None:
    """The client reads nothing during the change, so the node stops with most of the pages still unread."""
    for part in range(8):
        lines = "\n".join(f"big,host={'a' * 100} v={at} {at}" for at in range(part * 60_000, (part + 1) * 60_000))
        assert source.rewriter.write(lines, db=source.db, consistency="all").status == 204
    with urlopen(source.reader.url("/query", q="SELECT * FROM big", db=source.db, chunked="true")) as response:
        source.rewrite("ALTER MEASUREMENT big RENAME TO large")
        assert b'"error":"ALTER MEASUREMENT changed' in response.read()[-300:]


@pytest.mark.slow
def test_spark_reads_a_stale_replica_only_on_request(cluster: InProcessCluster, tmp_path: Path) -> None:
    stale, *_ = start_stale_replica(cluster)
    source = Source(stale, stale, stale, "d", tmp_path)
    assert "may be out of date" in source.spark("v", path="m0")
    with pytest.warns(match="may be out of date"):
        assert source.spark("v", path="m0", allow_stale="true") > 0


def test_users_see_only_the_rewrites_of_their_databases(cluster: InProcessCluster) -> None:
    node = cluster.add(settings={"http": ["auth-enabled = true"]}).start()
    node.rows("CREATE USER admin WITH PASSWORD 'secret' WITH ALL PRIVILEGES")
    admin, user = {"u": "admin", "p": "secret"}, {"u": "ann", "p": "secret"}
    node.rows("CREATE USER ann WITH PASSWORD 'secret'; CREATE DATABASE d; DROP DATABASE d", **admin)
    assert [len(node.get("/rewrites", since="1", **one).json["rewrites"]) for one in (admin, user)] == [1, 0]
    assert [node.get("/rewrites", db="d", **one).status for one in ({}, user)] == [401, 403]


@guarantee("The points that were already written remain")
def test_a_failed_select_into_keeps_what_it_has_written(source: Source) -> None:
    # A measurement with other field types is copied in a separate step.
    assert source.rewriter.write(f'n w="text" {START_S}', db=source.db, precision="s").status == 204
    source.rewrite("CREATE RETENTION POLICY kept ON {db} DURATION INF REPLICATION 2")
    copy = partial(source.post, "SELECT * INTO kept.:MEASUREMENT FROM m, n GROUP BY *")
    with paused(source.reader, "send-points", copy) as (response,):
        source.rewrite("DROP SHARD {shard}")
    assert (response.result().status, b"copy may be incomplete" in response.result().body) == (503, True)
    assert source.influxql("SELECT count(w) FROM kept.m") == POINTS


@guarantee("first starts again, up to twice")
@pytest.mark.parametrize("times", [2, 3])
def test_an_export_starts_again_at_most_twice(source: Source, times: int) -> None:
    for policy in "qr":
        source.rewrite(f"CREATE RETENTION POLICY {policy} ON {{db}} DURATION INF REPLICATION 2")
        assert source.rewriter.write("m value=1 1", db=source.db, rp=policy).status == 204
    with Breakpoint(source.reader, "list-rewrites") as check:
        export = source.reader.cluster.background(source.export, "lines")
        for policy in "pqr"[:times]:
            check.wait()
            shards = source.shards()
            source.rewrite(DOWNSAMPLE.replace(" p ", f" {policy} "))
            wait_until(lambda shards=shards: source.shards() != shards, "the group is downsampled")
            check.release()
    if times == 2:
        assert export.result() > 0
    else:
        assert export.result().count("starts again") == 2 and "downsampling changed" in export.result()


@guarantee("The next run starts from the beginning")
def test_an_import_starts_from_the_beginning_after_a_rewrite(source: Source) -> None:
    source.rewrite("CREATE RETENTION POLICY q ON {db} DURATION INF REPLICATION 2")
    assert source.rewriter.write("m w=1 1", db=source.db, rp="q").status == 204
    words = "import", "-host", source.destination.address, "-database", source.db, f"http://{source.reader.address}"
    with Breakpoint(source.reader, "list-rewrites") as check:
        running = source.reader.cluster.background(source.cli, *words)
        for _ in ("after the listing", "after the first retention policy"):
            check.wait()
            check.release()
        check.wait()
        wait_until(lambda: source.destination.rows("SELECT w FROM q.m", db=source.db), "points have been copied")
        source.rewrite(REWRITERS[-1])
    first = running.result()
    assert (first.returncode, "a drop changed" in first.stderr) == (1, True), first
    source.fill()
    second = source.cli(*words)
    assert (second.returncode, "starts from the beginning" in second.stderr) == (0, True), second
    assert source.destination.rows("SELECT count(w) FROM m", db=source.db)[0][1] == POINTS


@guarantee("The run fails and is retried")
def test_a_continuous_query_repeats_a_run_that_overlaps_a_rewrite(source: Source) -> None:
    leader = next(node for node in (source.reader, source.rewriter) if node.is_leader())
    now_s = int(time.time())
    lines = "\n".join(f"m,host={host} w=1 {now_s + at}" for host in "ab" for at in range(-10, 10))
    assert leader.write(lines, db=source.db, precision="s", consistency="all").status == 204
    with Breakpoint(leader, "read-rows") as run:
        source.rewrite(
            "CREATE CONTINUOUS QUERY q ON {db} BEGIN SELECT count(w) INTO counts FROM m GROUP BY time(2s) END"
        )
        run.wait()
        source.rewrite(REWRITERS[-1])
    rows = wait_until(lambda: leader.rows("SELECT count FROM counts", db=source.db), "the run is repeated")
    events = (json.loads(line) for line in leader.log.splitlines() if "continuous query failed" in line)
    (failed,) = (one for one in events if one["database"] == source.db)
    assert "a drop changed" in failed["reason"]
    assert rows[0] == [failed["start"], 2]


@guarantee("A copy is not a snapshot", "never fail a copy")
def test_writes_and_deletes_in_the_source_fail_no_copy(source: Source) -> None:
    def change() -> None:
        source.rewrite(f"DELETE FROM m WHERE time > {START_S}s AND time <= {START_S + 3}s")
        assert source.rewriter.write(f"m,host=a value=1,w=2 {START_S + 2}", db=source.db, precision="s").status == 204

    assert source.during(source.copiers(), change) == dict.fromkeys(source.copiers(), POINTS - 3 + 1)


@guarantee("routine expiry", "never fail a copy")
def test_routine_expiry_fails_no_copy(source: Source) -> None:
    end = next(row[5] for row in source.reader.rows("SHOW SHARDS") if row[1] == source.db)
    age_s = int(time.time() - datetime.fromisoformat(end).timestamp())
    source.rewrite(f"ALTER RETENTION POLICY p ON {{db}} DURATION {age_s + 3600}s")
    # An import skips the older points, which have already expired.
    assert (
        source.rewriter.write(
            f"m,host=a value=1,w=2 {int(time.time()) - age_s - 5}", db=source.db, precision="s"
        ).status
        == 204
    )

    def expire() -> None:
        source.reader.cluster.shift_wall_clocks(3601)
        wait_until(lambda: not source.shards(), "the group has expired")

    outcomes = source.during(source.copiers(), expire)
    assert all(isinstance(outcome, int) for outcome in outcomes.values()), outcomes


@guarantee("forced removal of a shard's last owner", "neither do shard moves")
@pytest.mark.parametrize("is_forced", [False, True])
def test_removing_an_owner_fails_a_copy_only_if_it_is_forced(
    cluster: InProcessCluster, source: Source, is_forced: bool
) -> None:
    reader = cluster.add(settings=SETTINGS | META_ONLY).start()
    add_data_node = partial(cluster.add, join=[reader.meta_address], settings={"meta": ["enabled = false"]})
    owner = data_id(add_data_node().start())
    source = source._replace(reader=reader, rewriter=reader)
    source.fill(replicas=1)
    reader.rows("CREATE DATABASE copies")
    successor = data_id(add_data_node().start())
    assert list(owned(reader, source.db).values()) == [{owner}]

    def remove() -> None:
        words = ("-execute", f"DROP DATA SERVER {owner} FORCE") if is_forced else ("node", "remove", owner)
        assert source.cli(*words, "-host", reader.address).returncode == 0

    outcomes = source.during(source.copiers(), remove)
    if is_forced:
        assert all(isinstance(outcome, str) for outcome in outcomes.values()), outcomes
        assert "a drop changed" in outcomes["lines"]
    else:
        assert list(owned(reader, source.db).values()) == [{successor}]
        assert outcomes == dict.fromkeys(outcomes, POINTS)


@guarantee("Your own tools can use")
def test_rewrites_are_listed_after_a_marker_from_any_node(source: Source) -> None:
    def kinds(**scope: str) -> list[str]:
        return [one["kind"] for one in source.reader.get("/rewrites", since=marker, **scope).json["rewrites"]]

    source.rewrite(REWRITERS[-1])
    marker = source.rewriter.get("/rewrites").json["marker"]
    assert kinds(db=source.db) == []
    source.rewrite(ALTERATIONS[1])
    assert kinds(db=source.db) == kinds(measurement="m") == ["schema_change"]
    assert kinds(db="copies") == kinds(measurement="other") == []
    source.rewrite("DROP SHARD {shard}")
    assert (kinds(db=source.db), kinds(db=source.db, end="1")) == (["drop", "schema_change"], ["schema_change"])


@guarantee("The checks need version 0.4.0 on all nodes")
def test_copies_are_checked_once_every_node_supports_it(cluster: InProcessCluster) -> None:
    def is_checked() -> bool:
        done = run_cli("export", "-host", first.address, "-")
        assert done.returncode == 0, done
        return "not checked for concurrent rewrites" not in done.stderr

    with pytest.MonkeyPatch.context() as patch:
        # Both nodes announce the feature level of version 0.3.0 until they are restarted.
        for module in (
            "startup.member",
            "http.internal.membership",
            "cluster.membership.admission",
            "cluster.membership.detection.failure_detector",
        ):
            patch.setattr(f"dsdbd.{module}.FEATURE_LEVEL", 3)
        first = cluster.add().start()
        last = cluster.add(join=[first.meta_address], settings={"meta": ["enabled = false"]}).start()
        first.rows("CREATE DATABASE d")
        assert last.stop() == first.stop() == 0
    first.start()
    cluster.advance(6)
    assert not is_checked()
    last.start()
    wait_until(is_checked, "the upgrade is complete", 6, pause_s=0.5)


@pytest.mark.slow_except(change=["RENAME FIELD value TO x"])
@pytest.mark.parametrize(
    ("change", "read"),
    [
        ("RENAME FIELD value TO x", lambda source: source.influxql("SELECT count(x) FROM m")),
        ("DROP FIELD value", lambda source: source.sql("SELECT w FROM m")),
        ("RENAME TO n", lambda source: source.influxql("SELECT * INTO z FROM m, n GROUP BY *", allow_stale="true")),
    ],
    ids=["the new field", "rows that may disappear", "a copy that allows stale data"],
)
def test_reads_that_must_not_ignore_a_running_change(source: Source, change: str, read: Callable) -> None:
    with paused(source.rewriter, "delete-originals", partial(source.rewrite, f"ALTER MEASUREMENT m {change}")):
        assert "is in progress" in str(read(source))
