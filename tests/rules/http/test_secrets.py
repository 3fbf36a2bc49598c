"""Passwords and bound values reach neither the log, nor the events, nor the lists and statistics of queries."""

import contextlib
import json
from http.client import HTTPException

import psycopg
import pytest

from tests.live.daemons import free_port, request, wait_until

pytestmark = pytest.mark.slow

MARK = "tulip4711"
SETTINGS = {"cluster": ['log-queries-after = "1us"']}
PASSWORDS = [
    f"CREATE USER grafana WITH PASSWORD '{MARK}'",
    f"SET PASSWORD FOR grafana = '{MARK}'",
    f'CREATE USER other WITH PASSWORD "{MARK}"',
    f"CREATE USER other {MARK}",
    f"CREATE USER other WITH PASSWORD HASH '{MARK}'",
    f"CREATE TOKEN boiler DESCRIPTION 'in the cellar' GRANT WRITE ON d WITH VALUE '{MARK}{MARK}'",
    f"CREATE TOKEN other WITH HASH '{MARK}' GRANT READ ON d",
    f'CREATE TOKEN other WITH VALUE "{MARK}"',
    f"CREATE TOKEN other {MARK}",
    f"CREATE TOKEN '{MARK}'",
    f"CREATE TOKEN other DESCRIPTION 'unclosed WITH VALUE '{MARK}'",
    f"ALTER TOKEN boiler WITH VALUE {MARK}",
    f'SHOW GRANTS FOR "{MARK:x<86}=="',
    f"CRATE TOKEN other WITH VALUE '{MARK}'",
    f'SHOW GRANTS FOR "dsdb_{MARK:x<43}"',
    f"SET PASSWORD FOR grafana = {MARK}",
    f'SET PASWORD FOR grafana = "{MARK}"',
    *(
        f"CREATE SUBSCRIPTION copy ON missing.autogen DESTINATIONS ALL {destination}"
        for destination in (
            f"'http://relay:{MARK}@127.12.0.2:8086'",
            f'"http://relay:{MARK}@127.12.0.2:8086"',
            f"http://relay:{MARK}@127.12.0.2:8086",
            f"'relay:{MARK}@127.12.0.2:8086'",
            f'"http:/relay:{MARK}@127.12.0.2:8086"',
            f"'http://relay:it's{MARK}@127.12.0.2:8086'",
            f'"http://127.12.0.2:8086/?token={MARK}"',
        )
    ),
    f'SELECT * FROM "postgresql://reader:{MARK}@127.12.0.2:8086/d"',
    f"CREATE SECRET (TYPE s3, SECRET '{MARK}')",
]
"""Statements that are valid, mistyped, or in the wrong language."""
BOUND = [
    "SELECT * FROM visit WHERE customer = $text OR customer =~ $pattern",
    "SELECT $name FROM visit",
    "SELECT * FROM visit WHERE time > $text",
    "SELECT * FROM visit WHERE $text",
    "SELECT top(pages, $text) FROM visit",
    "SELECT * FROM visit LIMIT $text",
    "SELECT pages INTO copied FROM visit WHERE customer != $text",
    "SHOW TAG VALUES WITH KEY = customer WHERE customer = $text",
    "EXPLAIN DELETE FROM visit WHERE customer = $text",
    "DELETE FROM visit WHERE time > $text",
    "SHOW USERS; DELETE FROM visit WHERE customer = $text; DROP SERIES WHERE customer =~ $pattern",
    "DROP MEASUREMENT $name",
    "ALTER MEASUREMENT visit RENAME TAG customer VALUE $text TO 'unknown'",
    "SET PASSWORD FOR grafana = $text",
]
VALUES = json.dumps({"text": f"a {MARK}", "pattern": {"regex": MARK}, "name": {"identifier": MARK}})
BOUND_SQL = [
    "SELECT * FROM visit WHERE customer = $1",
    "SELECT CAST($1::text AS integer)",
    "SELECT CAST(CASE WHEN range < 500000 THEN '1' ELSE upper($1::text) END AS integer) FROM range(600000)",
]
"""The last statement fails after its response has begun."""


def send(node, path, **fields):
    """Send a request with GET and with POST, and return the responses."""
    bodies = []
    for method in ("GET", "POST"):
        is_json = method == "POST" and path != "/query"
        body = json.dumps(fields | {"params": json.loads(fields.get("params", "{}"))}).encode() if is_json else None
        url = node.url(path) if is_json else node.url(path, **fields)
        with contextlib.suppress(HTTPException, ConnectionError):
            bodies.append(request(method, url, body, {"Content-Type": "application/json"} if is_json else {}).body)
    return bodies


def prepare(cluster):
    node = cluster.add(pgsql_port=free_port(), settings=SETTINGS).start()
    node.rows("CREATE DATABASE d")
    assert node.write(f"visit,customer=a\\ {MARK} pages=3 1\nvisit,customer=b pages=1 1", db="d").status == 204
    return node


def send_influxql(node):
    """Return the responses that list the running queries."""
    for text in PASSWORDS + BOUND:
        for options in ({}, {"async": "true"}, {"chunked": "true"}):
            send(node, "/query", q=text, db="d", params=VALUES, **options)
        send(node, "/api/v3/query_influxql", q=text, db="d", params=VALUES)
    wait_until(lambda: len(node.rows("SHOW QUERIES")) == 1, "the asynchronous statements have finished")
    listed = send(node, "/query", q=f"{BOUND[0]}; SHOW QUERIES", db="d", params=VALUES)
    shown = [json.loads(body)["results"][1]["series"][0]["values"][0][1] for body in listed]
    assert shown == [f"{BOUND[0]}; SHOW QUERIES"] * 2
    events = node.get("/sql", q="SELECT * FROM system.events").body
    assert b"Executed: DELETE FROM visit WHERE customer = $text" in events
    assert '"text": "DROP SERIES WHERE customer =~ $pattern"' in node.log and "async query failed" in node.log


def send_sql(node):
    for text in PASSWORDS:
        send(node, "/sql", q=text, db="d")
    for text in BOUND_SQL:
        send(node, "/sql", q=text, db="d", params=json.dumps([MARK]))
        send(node, "/api/v3/query_sql", q=text.replace("$1", "$v"), db="d", params=json.dumps({"v": MARK}))
    assert "query failed while its answer was being sent" in node.log
    address = f"host={node.host} port={node.pgsql_port} dbname=d user=grafana password={MARK}"
    with psycopg.connect(address, autocommit=True, prepare_threshold=None) as connection:
        for text, values in [*((text, ()) for text in PASSWORDS), *((text, (MARK,)) for text in BOUND_SQL)]:
            with contextlib.suppress(psycopg.Error):
                connection.execute(text.replace("$1", "%s"), values or None)


def leaks(node):
    """Stop the node, and return the lines with the marked value in each place that it must not reach."""
    places = {}
    for path in ("/cluster/status", "/health", "/metrics", "/debug/vars"):
        response = node.get(path, activity="1")
        assert response.status == 200, path
        places[path] = response.body.decode()
    for table in ("query_stats", "events"):
        response = node.get("/sql", q=f"SELECT * FROM system.{table}", format="csv")
        assert response.status == 200, table
        places[table] = response.body.decode()
    node.stop()
    assert (node.root / "meta/query-stats.json").exists()
    places["log"] = node.log
    for path in (node.root / "meta").glob("*"):
        if path.name.startswith(("query-stats", "events")):
            places[path.name] = path.read_bytes().decode(errors="replace")
    return [f"{name}: {line}" for name, text in places.items() for line in text.splitlines() if MARK in line.lower()]


def test_influxql(cluster):
    node = prepare(cluster)
    send_influxql(node)
    assert leaks(node) == []


@pytest.mark.parametrize(
    "shape",
    [
        f'CREATE SUBSCRIPTION copy ON d.autogen DESTINATIONS ALL "http://relay:{MARK}@127.12.0.2:8086"',
        f"CREATE SUBSCRIPTION copy ON d.autogen DESTINATIONS ALL http:/ / relay:{MARK} @ ?",
    ],
)
def test_statistics_of_an_earlier_release(cluster, shape):
    node = prepare(cluster)
    node.stop()
    path = node.root / "meta/query-stats.json"
    saved = path.read_text()
    assert '"CREATE DATABASE d"' in saved
    path.write_text(saved.replace('"CREATE DATABASE d"', json.dumps(shape)))
    node.start()
    wait_until(lambda: MARK not in path.read_text(), "the file is rewritten, even if the node never stops cleanly")
    assert b"CREATE SUBSCRIPTION" in node.get("/sql", q="SELECT * FROM system.query_stats").body
    assert leaks(node) == []
