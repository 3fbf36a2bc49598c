"""``/sql``: formats, errors, limits and privileges, on nodes that own the data and on a node that does not."""

from __future__ import annotations

import gzip
import http.client
import io
import json
import subprocess
import threading
from typing import Any

import pyarrow as pa
import pyarrow.csv
import pyarrow.parquet
import pytest

from tests.live.coordinator.test_running_queries import Stalled
from tests.live.daemons import META_ONLY, Answer, Cluster, Daemon, request, wait_until
from tests.live.preloaded import run_cli
from tests.live.startup.test_reload import reload

TIME_NS = 1_767_225_600 * 10**9
ROWS = 200_000
LIMITS = {"sql": ["max-memory = 67108864", "max-temp-size = 0", "max-concurrent-queries = 4"]}
ENDLESS = "SELECT sum(a.range % 7 * b.range % 5 * c.range) FROM range(30000) a, range(30000) b, range(30000) c"
WHOLE = "SELECT time, v, s FROM big"


def ask(node: Daemon, text: str, headers: dict[str, str] | None = None, **params: str) -> Answer:
    return request("POST", node.url("/sql", **params), text.encode(), headers)


@pytest.fixture(scope="module")
def nodes(shared_cluster) -> dict[str, Daemon]:
    """Three nodes: two that own all shards, and ``stranger``, which owns no shards."""
    first, second = shared_cluster.grow(2, settings=LIMITS)
    stranger = shared_cluster.add(join=[first.meta_address], settings={**LIMITS, **META_ONLY}).start()
    first.query("CREATE DATABASE d WITH DURATION INF REPLICATION 2 SHARD DURATION 52w")
    lines = [f'cpu,host=h{n % 2} v={n}.5,n={n}i,s="a,\\"{n}" {TIME_NS + n * 10**9}' for n in range(4)]
    assert first.write("\n".join(lines), db="d", consistency="all").status == 204
    (first.root / "data" / ".sql-temp" / "left").mkdir(parents=True)
    for start in range(0, ROWS, 50_000):
        part = "\n".join(f'big v={n},s="{"x" * 20}" {TIME_NS + n}' for n in range(start, start + 50_000))
        assert first.write(part, db="d", consistency="all").status == 204
    return {"owner0": first, "owner1": second, "stranger": stranger}


@pytest.mark.slow
def test_csv_escapes_formulas_on_request(nodes: dict[str, Daemon]) -> None:
    node, accept = nodes["owner0"], {"Accept": "text/csv"}
    node.query("CREATE DATABASE formulas")
    assert node.write('=m,@t=-a +s="=1,2",n=-1.5 -5', db="formulas", consistency="all").status == 204
    select = 'SELECT "@t", "+s", n FROM "=m"'
    escaped = b"'@t,'+s,n\n'-a,\"'=1,2\",-1.5\n"
    assert ask(node, select, accept, db="formulas", escape_formulas="true").body == escaped
    assert ask(node, select, accept, db="formulas").body == escaped.replace(b"'", b"")
    document = json.dumps({"q": select, "db": "formulas", "format": "csv", "escape_formulas": True})
    assert ask(node, document, {"Content-Type": "application/json"}).body == escaped
    assert ask(node, select, db="formulas", escape_formulas="true").json["rows"] == [["-a", "=1,2", -1.5]]
    escaped = b"name,tags,time,'+s,n\n'=m,'@t=-a,-5,\"'=1,2\",-1.5\n"
    for chunked in ({}, {"chunked": "true"}):
        params = {"q": 'SELECT * FROM "=m" GROUP BY *', "db": "formulas", **chunked}
        assert request("GET", node.url("/query", **params, escape_formulas="true"), None, accept).body == escaped
        assert request("GET", node.url("/query", **params), None, accept).body == escaped.replace(b"'", b"")


@pytest.mark.slow
def test_every_format_has_the_same_rows(nodes: dict[str, Daemon]) -> None:
    text = "SELECT time, host, v, n, s FROM cpu ORDER BY time"
    expected = [[f"2026-01-01T00:00:0{n}Z", f"h{n % 2}", n + 0.5, n, f'a,"{n}'] for n in range(4)]
    for node in nodes.values():
        assert ask(node, text, db="d").json["rows"] == expected
    node = nodes["stranger"]
    lines = ask(node, text, {"Accept": "application/x-ndjson"}, db="d").body.splitlines()
    assert [list(json.loads(line).values()) for line in lines] == expected
    table = pa.ipc.open_stream(ask(node, text, db="d", format="arrow").body).read_all()
    assert table.schema.field("time").type == pa.timestamp("us", "UTC")
    assert table.drop(["time"]).to_pydict() == {
        name: [row[place] for row in expected] for place, name in enumerate(("host", "v", "n", "s"), 1)
    }
    parquet = ask(node, text, db="d", format="parquet")
    assert pa.parquet.read_table(io.BytesIO(parquet.body)).cast(table.schema) == table
    packed = ask(node, text, {"Accept": "text/csv", "Accept-Encoding": "gzip"}, db="d")
    assert packed.headers["Content-Type"] == "text/csv"
    read = pa.csv.read_csv(io.BytesIO(gzip.decompress(packed.body)))
    assert read.column("s").to_pylist() == table.column("s").to_pylist()


def test_first_statement_removes_leftover_temporary_files(nodes: dict[str, Daemon]) -> None:
    assert ask(nodes["owner0"], "SELECT 1").status == 200
    assert not (nodes["owner0"].root / "data" / ".sql-temp" / "left").exists()


@pytest.mark.slow
def test_statement_can_be_sent_as_json_url_or_form(nodes: dict[str, Daemon]) -> None:
    node, text = nodes["stranger"], "SELECT n FROM cpu WHERE host = $host AND time > $since"
    params = {"host": "h1", "since": "2026-01-01T01:00:02+01:00"}
    body = json.dumps({"q": text, "db": "d", "params": params}).encode()
    as_json = request("POST", node.url("/sql"), body, {"Content-Type": "application/json"})
    in_url = node.get("/sql", q=text, db="d", params=json.dumps(params))
    assert as_json.json["rows"] == in_url.json["rows"] == [[3]]
    as_form = {"Content-Type": "application/x-www-form-urlencoded"}
    assert ask(node, "SELECT\nn FROM cpu WHERE n=2", as_form, db="d").json["rows"] == [[2]]
    assert ask(node, "q=SELECT+n+FROM+cpu+WHERE+n%3D2&db=d", as_form).json["rows"] == [[2]]
    assert "missing required" in ask(node, "db=d&u=ann", as_form).json["error"]
    numbered = node.get("/sql", q="SELECT $2 + $1, $3", params='[1, 2, "x"]', format="csv")
    assert numbered.body.splitlines()[1] == b"3,x"
    local = node.get("/sql", q="SELECT time FROM cpu WHERE time < '2026-01-01 01:00:01'", db="d", tz="Europe/Berlin")
    assert local.json["rows"] == [["2026-01-01T01:00:00+01:00"]]
    assert node.get("/sql", q="SELECT min(time) FROM cpu", db="d", epoch="s").json["rows"] == [[TIME_NS // 10**9]]


@pytest.mark.slow
def test_shell_runs_sql(nodes: dict[str, Daemon]) -> None:
    def shell(statement: str, flag: str = "-execute") -> subprocess.CompletedProcess[str]:
        words = ["-port", str(nodes["stranger"].http_port), "-database", "d", "-format", "csv", flag, statement]
        return run_cli(*words)

    assert shell("sql SELECT host, max(n) AS n\nFROM cpu GROUP BY host ORDER BY n").stdout == "host,n\nh0,2\nh1,3\n"
    assert shell("WITH one AS (SELECT max(n) AS n FROM cpu)\n\nSELECT n FROM one;", "-sql").stdout == "n\n3\n"
    refused = shell("sql SELECT nix FROM cpu")
    assert (refused.returncode, refused.stdout.partition("\n")[0]) == (
        1,
        'ERR: Referenced column "nix" not found in FROM clause!',
    )


MISTAKES: dict[str, tuple[str, int]] = {
    "SELECT * FORM cpu": ("syntax error", 15),
    "SELECT v,\n vv FROM autogen.cpu": ("vv", 12),
    "SELECT * FROM nix": ("Table with name nix does not exist!", 15),
    "SELECT v FROM cpu WHERE v = 'a'": ("Could not convert", 29),
    "SELECT $1": ("Values were not provided", 0),
    "SELECT 1; SELECT 2": ("one statement", 0),
    "INSERT INTO cpu VALUES (1)": ("INSERT is not allowed", 0),
    "CREATE TABLE t (a INT)": ("CREATE is not allowed", 0),
    "COPY cpu TO '/tmp/x.csv'": ("COPY is not allowed", 0),
    "ATTACH '/tmp/x.db'": ("ATTACH is not allowed", 0),
    "INSTALL httpfs": ("LOAD is not allowed", 0),
    "SET memory_limit = '9GB'": ("SET is not allowed", 0),
    "PRAGMA version": ("PRAGMA is not allowed", 0),
    "PIVOT cpu ON host USING max(v)": ("PIVOT must list", 0),
    "SELECT * FROM read_csv('/etc/hostname')": ("read_csv is not available", 0),
    "SELECT * FROM '/etc/hostname'": ("does not exist", 15),
    "SELECT list(range) FROM range(100000000)": ("[sql] max-memory", 0),
}


@pytest.mark.slow
def test_errors_include_their_position(nodes: dict[str, Daemon]) -> None:
    for text, (reason, position) in MISTAKES.items():
        answer = ask(nodes["owner0"], text, db="d")
        told = answer.json
        assert (answer.status, told["code"]) == (400, "sql_error"), (text, told)
        assert reason in told["error"], (text, told)
        assert (told.get("position", 0), told.get("line", 0)) == (
            position,
            text.count("\n", 0, position) + 1 if position else 0,
        ), (text, told)
    assert ask(nodes["owner0"], "SELECT 1", db="nix").json["error"] == "database not found: nix"
    assert "No database is selected" in ask(nodes["owner0"], "SELECT * FROM cpu").json["error"]
    assert "unknown format" in ask(nodes["owner0"], "SELECT 1", format="xls").json["error"]


@pytest.mark.slow
def test_dropped_measurement_is_not_found(nodes: dict[str, Daemon]) -> None:
    node = nodes["owner0"]
    assert node.write(f"brief v=1 {TIME_NS}", db="d").status == 204
    assert ask(node, "SELECT v FROM brief", db="d").json["rows"] == [[1]]
    node.rows("DROP MEASUREMENT brief", db="d")
    assert "brief does not exist" in ask(node, "SELECT v FROM brief", db="d").json["error"]


@pytest.mark.slow
def test_late_error_aborts_response(nodes: dict[str, Daemon]) -> None:
    late = "SELECT CASE WHEN range < 500000 THEN range ELSE error('boom') END FROM range(600000)"
    for name in ("json", "csv"):
        with pytest.raises(http.client.IncompleteRead):
            ask(nodes["owner0"], late, format=name)
    early = ask(nodes["owner0"], late.replace("500000", "100"))
    assert (early.status, early.json) == (400, {"error": "boom", "code": "sql_error"})


@pytest.mark.slow
def test_scans_that_end_early_do_not_cancel_the_statement(nodes: dict[str, Daemon]) -> None:
    parts = " UNION ALL ".join(["(SELECT s FROM big LIMIT 1)"] * 6)
    for node in nodes.values():
        assert ask(node, f"SELECT count(s) FROM ({parts} UNION ALL SELECT s FROM big)", db="d").json["rows"] == [
            [ROWS + 6]
        ]
        assert len(ask(node, "SELECT s FROM big LIMIT 70000", db="d").json["rows"]) == 70_000


def running(node: Daemon, text: str) -> list[list[Any]]:
    rows = ask(node, "SELECT qid, tcp_addr, query FROM system.queries").json["rows"]
    return [row for row in rows if row[2] == text]


@pytest.mark.slow
def test_statement_stops_when_killed_or_client_disconnects(nodes: dict[str, Daemon]) -> None:
    answers: list[Answer] = []
    thread = threading.Thread(target=lambda: answers.append(ask(nodes["owner0"], ENDLESS)))
    thread.start()
    ((qid, address, _),) = wait_until(lambda: running(nodes["stranger"], ENDLESS), "the statement is listed")
    nodes["stranger"].rows(f'KILL QUERY {qid} ON "{address}"')
    thread.join(20)
    assert (answers[0].status, answers[0].json["code"]) == (400, "query_cancelled")
    with pytest.raises(TimeoutError):
        request("POST", nodes["owner0"].url("/sql"), ENDLESS.encode(), timeout_s=0.5)
    wait_until(lambda: not running(nodes["stranger"], ENDLESS), "the statement has ended")


@pytest.mark.slow
def test_owner_failure_never_truncates_result_silently(nodes: dict[str, Daemon]) -> None:
    asked = nodes["stranger"]
    with Stalled(asked.host, asked.http_port, WHOLE, "/sql", format="csv") as client:
        nodes["owner0"].kill()
        text, is_whole = client.rest()
        assert not is_whole or text.count(b",xxx") == ROWS
    assert ask(asked, "SELECT count(*) FROM big", db="d").json["rows"] == [[ROWS]]
    nodes["owner1"].kill()
    lost = ask(asked, "SELECT count(*) FROM big", db="d")
    assert (lost.status, lost.json["code"]) == (503, "shard_unavailable"), lost.body


@pytest.mark.slow
def test_users_see_what_they_may_read(cluster: Cluster) -> None:
    node = cluster.add(settings={"http": ["auth-enabled = true"]}).start()
    assert node.get("/sql", q="SELECT 1").status == 403
    node.query("CREATE USER root WITH PASSWORD 'Sesame' WITH ALL PRIVILEGES")
    root = {"u": "root", "p": "Sesame"}
    for user, database in (("ann", "meadow"), ("bob", "cellar")):
        for text in (
            f"CREATE DATABASE {database}",
            f"CREATE USER {user} WITH PASSWORD 'Sesame'",
            f"GRANT READ ON {database} TO {user}",
        ):
            node.rows(text, **root)
        node.write(f"{database}_air,{database}_tag=a v=1 {TIME_NS}", db=database, **root)
    assert node.get("/sql", q="SELECT 1").status == 401
    ann, bob = {"u": "ann", "p": "Sesame", "db": "meadow"}, {"u": "bob", "p": "Sesame", "db": "cellar"}
    assert node.get("/sql", q="SELECT v FROM cellar_air", **bob).json["rows"] == [[1]]
    assert node.get("/sql", q="SELECT * FROM system.nodes", **bob).status == 403
    assert node.get("/sql", q="SELECT * FROM system.nodes", **root).status == 200
    for text in (
        "SELECT * FROM cellar.public.cellar_ai",
        "SELECT * FROM cellar_ai",
        "SELECT cellar_ta FROM meadow_air",
        "SELECT * FROM query_table('cellar.public.cellar_ai')",
        "SELECT * FROM duckdb_tables()",
        "SELECT * FROM duckdb_views()",
        "SELECT * FROM duckdb_columns()",
        "SELECT * FROM duckdb_databases()",
        "SELECT * FROM information_schema.tables",
        "SELECT * FROM pg_catalog.pg_database",
        "SHOW TABLES FROM temp.main",
        "SELECT * FROM system.queries",
    ):
        answer = node.get("/sql", q=text, **ann)
        assert b"cellar_air" not in answer.body, text
        assert b"cellar_tag" not in answer.body, text
        assert "cellar" in text or b"cellar" not in answer.body, text
    for text in ("cellar.public.cellar_air", "query_table('cellar.public.cellar_air')", "query('FROM cellar_air')"):
        assert node.get("/sql", q=f"SELECT * FROM {text}", **ann).status >= 400, text
    reload(node, ("http", "auth-enabled = true"), ("cluster", 'query-timeout = "300ms"'))
    late = node.get("/sql", q=ENDLESS, **ann)
    assert (late.status, late.json["error"]) == (400, "query-timeout limit exceeded")
