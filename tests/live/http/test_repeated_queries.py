"""Repeated queries use cached statements and plans, and still reflect every change immediately."""

from __future__ import annotations

import base64
import json
import re
import resource
import ssl
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from urllib.parse import quote_plus, urlencode

import pytest

from tests.live.daemons import Daemon, wait_until
from tests.live.http.test_addresses import make_certificate
from tests.live.http.test_fast_path_writes import answers, connect, plain
from tests.live.http.test_fast_path_writes import message as write_message

pytestmark = [pytest.mark.slow]
ROUNDS = 6
"""The first execution fills the caches."""
START_S = 1_700_000_000
EXECUTED = {"params": '{"unused": 1}', "consistency": "quorum"}
"""These parameters bypass the cache of statement shapes and the shortcut for local shards."""


@pytest.fixture(scope="module")
def daemon(open_daemon: Daemon) -> Daemon:
    open_daemon.query("CREATE DATABASE small")
    open_daemon.query("CREATE RETENTION POLICY other ON small DURATION INF REPLICATION 1")
    lines = [
        f"cpu,host=h{host},region=r{host % 2} v={second * 0.1 + host},n={second}i,"
        f's="t{second % 3}",b={second % 20 == 0} {START_S + second}'
        for host in range(4)
        for second in range(0, 600, 10)
    ]
    open_daemon.write("\n".join(lines), db="small", precision="s")
    open_daemon.write(f"cpu,host=h1 v=7 {START_S}", db="small", rp="other", precision="s")
    return open_daemon


def message(text: str, *, headers: dict[str, str] | None = None, **parameters: str) -> bytes:
    path = "/query?" + urlencode({"db": "small", "q": text, **parameters}, quote_via=quote_plus)
    lines = "".join(f"{name}: {value}\r\n" for name, value in {"Host": "x", **(headers or {})}.items())
    return f"GET {path} HTTP/1.1\r\n{lines}\r\n".encode()


def ask(daemon: Daemon, first: bytes, again: int = 1) -> list[tuple[bytes, bytes]]:
    found = []
    with connect(daemon) as sock:
        for _ in range(again):
            sock.sendall(first)
            found += answers(sock, 1)
    return found


def at(second: int) -> str:
    minutes, seconds = divmod(START_S + second, 60)
    return f"2023-11-14T{minutes // 60 % 24:02d}:{minutes % 60:02d}:{seconds:02d}Z"


def window(low: int, high: int) -> str:
    return f"time >= '{at(low)}' AND time < '{at(high)}'"


STATEMENTS = [
    f"SELECT max(v) FROM cpu WHERE host = 'h1' AND {window(60, 300)} GROUP BY time(1m)",
    f"SELECT max(v), mean(n), first(s) FROM cpu WHERE (host='h1' OR host='h3') AND {window(3, 400)} GROUP BY time(1m)",
    f"SELECT mean(v) FROM cpu WHERE {window(0, 600)} GROUP BY time(5m), host",
    f"SELECT count(v), sum(n) FROM cpu WHERE {window(0, 600)} GROUP BY region",
    f"SELECT * FROM cpu WHERE host = 'h2' AND {window(0, 100)}",
    f"SELECT v FROM cpu WHERE host = 'h2' AND v > 20 AND {window(0, 600)}",
    "SELECT last(v) FROM cpu WHERE host = 'h2'",
    "SELECT v, s FROM cpu WHERE region = 'r1' ORDER BY time DESC LIMIT 3",
    "SELECT * FROM cpu GROUP BY host ORDER BY time DESC LIMIT 1",
    f"SELECT max(v) FROM cpu WHERE host = 'h3' AND time >= {START_S}000ms AND time < {START_S + 99}s GROUP BY time(9s)",
    "SELECT v FROM cpu WHERE host = 'nobody'",
    f"SELECT max(v) FROM cpu WHERE host = 'nobody' AND {window(0, 100)} GROUP BY time(1m)",
    'SELECT v FROM "other".cpu',
    "SELECT mean(v) FROM cpu WHERE time > now() - 1h GROUP BY time(10m)",
    "SELECT derivative(mean(v), 1s) FROM cpu WHERE " + window(60, 300) + " GROUP BY time(1m)",
    "SHOW MEASUREMENTS",
    "SHOW TAG VALUES FROM cpu WITH KEY = host LIMIT 3",
    "show series from cpu",
    "SHOW FIELD KEYS",
    "SHOW SERIES CARDINALITY",
    "SHOW TAG KEYS FROM nothing",
    "SHOW TAG VALUES",
    "SHOW DATABASES",
]
FORMS: list[dict[str, str]] = [{}, {"epoch": "ms"}, {"epoch": "ns", "rp": "other"}]


@pytest.mark.parametrize("text", STATEMENTS)
def test_cached_response_matches_uncached_response(daemon: Daemon, text: str) -> None:
    for form in FORMS:
        if "now()" in text and form:
            continue
        executed = ask(daemon, message(text, **form, **EXECUTED))[0]
        for answer in ask(daemon, message(text, **form), ROUNDS):
            assert plain(answer) == plain(executed)


def test_cached_plan_binds_new_time_ranges_and_tags(daemon: Daemon) -> None:
    def text(host: str, low: int, high: int) -> str:
        return f"SELECT max(v), min(v) FROM cpu WHERE host = '{host}' AND {window(low, high)} GROUP BY time(30s)"

    ask(daemon, message(text("h0", 0, 600)), ROUNDS)
    for host in ("h0", "h1", "h3", "", "nobody", "a b&c"):
        for low, high in ((0, 600), (77, 305), (590, 900), (300, 200)):
            (prepared,) = ask(daemon, message(text(host, low, high)))
            (executed,) = ask(daemon, message(text(host, low, high), **EXECUTED))
            assert plain(prepared) == plain(executed)


@pytest.mark.parametrize("wrong", ["yesterday", "2023-13-14T00:00:00Z", "9999-01-01T00:00:00Z"])
def test_invalid_timestamps_return_same_error_when_cached(daemon: Daemon, wrong: str) -> None:
    def text(time: str) -> str:
        return f"SELECT v FROM cpu WHERE time >= '{time}'"

    ask(daemon, message(text(at(0))), ROUNDS)
    (prepared,) = ask(daemon, message(text(wrong)))
    (executed,) = ask(daemon, message(text(wrong), **EXECUTED))
    assert plain(prepared) == plain(executed)
    assert b"error" in prepared[1]


def test_new_rows_are_visible_immediately(daemon: Daemon) -> None:
    text = f"SELECT count(v) FROM fresh WHERE time >= '{at(0)}'"
    for turn in range(1, 20):
        daemon.write(f"fresh v={turn} {START_S + turn}", db="small", precision="s")
        for _, body in ask(daemon, message(text), 2):
            assert json.loads(body)["results"][0]["series"][0]["values"][0][1] == turn


def test_created_and_dropped_measurements_are_reflected_immediately(daemon: Daemon) -> None:
    def names() -> list[str]:
        answer = [json.loads(body)["results"][0] for _, body in ask(daemon, message("SHOW MEASUREMENTS"), 3)][-1]
        return [name for (name,) in answer["series"][0]["values"] if name.startswith("listed")]

    for turn in range(5):
        daemon.write(f"listed{turn} v=1 {START_S}", db="small", precision="s")
        assert names() == [f"listed{turn}"]
        daemon.query(f"DROP MEASUREMENT listed{turn}", db="small")
        assert names() == []


def test_new_fields_and_tags_are_visible_immediately(daemon: Daemon) -> None:
    text = f"SELECT * FROM grown WHERE time >= '{at(0)}'"

    def columns() -> list[str]:
        return [json.loads(body)["results"][0]["series"][0]["columns"] for _, body in ask(daemon, message(text), 3)][-1]

    daemon.write(f"grown a=1 {START_S}", db="small", precision="s")
    assert columns() == ["time", "a"]
    daemon.write(f"grown b=1 {START_S + 1}", db="small", precision="s")
    assert columns() == ["time", "a", "b"]
    daemon.write(f"grown,tag=x b=1 {START_S + 2}", db="small", precision="s")
    assert columns() == ["time", "a", "b", "tag"]
    daemon.query('DROP MEASUREMENT "grown"', db="small")
    assert all(b"series" not in body for _, body in ask(daemon, message(text), 3))


def test_dropped_database_is_reflected_immediately(daemon: Daemon) -> None:
    text = "SELECT v FROM m"
    for _ in range(2):
        daemon.query("CREATE DATABASE brief")
        daemon.write("m v=1 1", db="brief")
        assert all(b'"series"' in body for _, body in ask(daemon, message(text, db="brief"), ROUNDS))
        daemon.query("DROP DATABASE brief")
        assert all(b"database not found: brief" in body for _, body in ask(daemon, message(text, db="brief"), 2))


@pytest.mark.parametrize(
    ("headers", "parameters"),
    [
        ({"Accept-Encoding": "gzip, deflate"}, {}),
        ({"Accept": "application/csv"}, {}),
        ({"Accept": "application/x-msgpack"}, {}),
        ({}, {"pretty": "true"}),
        ({}, {"u": "a", "p": "b"}),
    ],
)
def test_every_content_type(daemon: Daemon, headers: dict[str, str], parameters: dict[str, str]) -> None:
    executed = ask(daemon, message(STATEMENTS[0], headers=headers, **parameters, **EXECUTED))[0]
    for prepared in ask(daemon, message(STATEMENTS[0], headers=headers, **parameters), ROUNDS):
        assert plain(prepared) == plain(executed)


def test_chunks(daemon: Daemon) -> None:
    def chunks(**parameters: str) -> list[object]:
        found = daemon.get("/query", q=STATEMENTS[4], db="small", chunked="true", chunk_size="3", **parameters)
        return [json.loads(line) for line in found.body.splitlines()]

    executed = chunks(**EXECUTED)
    assert len(executed) > 1
    assert [chunks() for _ in range(ROUNDS)] == [executed] * ROUNDS


def test_repeated_queries_are_counted(daemon: Daemon) -> None:
    def counted() -> int:
        for series in daemon.query("SHOW STATS")["results"][0]["series"]:
            figures = dict(zip(series["columns"], series["values"][0], strict=True))
            if "queriesFinished" in figures:
                return int(figures["queriesFinished"])
        raise AssertionError("SHOW STATS does not count queries")

    text = STATEMENTS[0]
    ask(daemon, message(text), ROUNDS)
    before = counted()
    ask(daemon, message(text), 5)
    assert counted() == before + 6


@pytest.mark.parametrize("piece", [100, 1_000, 1_000_000])
def test_pipelined_queries_see_the_writes_before_them(daemon: Daemon, piece: int) -> None:
    """Fast path and aiohttp requests alternate on one connection, in fragments of any size."""
    name = f"piped{piece}"
    daemon.write(f"{name} v=0 0", db="small")
    prepared, executed = message(f"SELECT last(v) FROM {name}"), message(f"SELECT last(v) FROM {name}", **EXECUTED)
    ask(daemon, prepared, ROUNDS)
    turns = range(1, 40)
    writes = [write_message(f"{name} v={turn} {turn}".encode(), "/write?db=small") for turn in turns]
    whole = b"".join(write + prepared * 2 + executed + prepared for write in writes)
    with connect(daemon) as sock:
        for at in range(0, len(whole), piece):
            sock.sendall(whole[at : at + piece])
        found = answers(sock, 5 * len(turns))
    bodies = [body for head, body in found if head.startswith(b"HTTP/1.1 200 ")]
    values = [json.loads(body)["results"][0]["series"][0]["values"][0][1] for body in bodies]
    assert values == [turn for turn in turns for _ in range(4)]


def test_slow_client_receives_all_responses(daemon: Daemon) -> None:
    """The daemon pauses that client's requests, because the responses would otherwise accumulate in memory."""
    lines = "\n".join(f"late v={second / 7},n={second}i {START_S + second}" for second in range(2_600))
    daemon.write(lines, db="small", precision="s")
    query = message("SELECT v, n FROM late")
    once = ask(daemon, query, ROUNDS)[-1][1]
    assert len(once) > 100_000
    before = resident_bytes(daemon)
    count = 400
    with connect(daemon) as sock, ThreadPoolExecutor(1) as sender:
        sent = sender.submit(sock.sendall, query * count)
        with connect(daemon) as other:
            for _ in range(200):
                other.sendall(message("SELECT last(n) FROM late"))
                answers(other, 1)
        assert resident_bytes(daemon) - before < 100 * len(once)
        assert [body for _, body in answers(sock, count)] == [once] * count
        sent.result(60)


def resident_bytes(daemon: Daemon) -> int:
    assert daemon.process is not None
    return int(Path(f"/proc/{daemon.process.pid}/statm").read_text().split()[1]) * resource.getpagesize()


def test_users_are_checked_over_tls(tmp_path: Path) -> None:
    pem = tmp_path / "both.pem"
    make_certificate(pem)
    tls = ["https-enabled = true", f'https-certificate = "{pem}"', "auth-enabled = true"]
    daemon = Daemon(tmp_path / "node", settings={"http": tls}).start(wait=False)
    context = ssl.create_default_context(cafile=str(pem))

    def exchange(user: str, request: bytes, again: int = 1) -> list[bytes]:
        credentials = b"\r\nAuthorization: Basic " + base64.b64encode(user.encode())
        request = request.replace(b"\r\nHost: x", b"\r\nHost: x" + credentials)
        with connect(daemon) as plain_sock, context.wrap_socket(plain_sock, server_hostname="127.0.0.1") as sock:
            found = []
            for _ in range(again):
                sock.sendall(request)
                found += answers(sock, 1)
        return [body for _, body in found]

    def change(text: str) -> bool:
        try:
            (body,) = exchange("root:r", message(text).replace(b"GET", b"POST", 1))
        except OSError:
            return False
        return b"error" not in body

    try:
        wait_until(lambda: change("CREATE USER root WITH PASSWORD 'r' WITH ALL PRIVILEGES"), "the first user", 60)
        for user in ("ann", "bob"):
            assert change(f"CREATE USER {user} WITH PASSWORD '{user[0]}'")
        assert change("CREATE DATABASE small")
        assert change("GRANT READ ON small TO ann")
        assert exchange("root:r", write_message(b"m v=1 1", "/write?db=small")) == [b""]
        query = message("SELECT last(v) FROM m", epoch="ns")
        (found,) = set(exchange("ann:a", query, ROUNDS))
        assert json.loads(found)["results"][0]["series"][0]["values"] == [[1, 1]]
        for _ in range(2):
            assert all(b"bob not authorized" in body for body in exchange("bob:b", query, 2))
            assert exchange("ann:b", query) == [b'{"error":"authorization failed"}\n']
        assert exchange("ann:a", query) == [found]
        logged = re.compile(r'"text": "SELECT last\(v\) FROM m", "database": "small", "user": "ann"')
        wait_until(lambda: len(logged.findall(daemon.log)) == ROUNDS + 1, "each statement is logged with its user")
    finally:
        daemon.kill()
