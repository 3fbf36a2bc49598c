"""The refresh of a panel, which the daemon answers itself, has the same result as the statement in a worker."""

from __future__ import annotations

import contextlib
import json
import math
import random
import time
from datetime import UTC, datetime, timedelta, timezone
from typing import Any

import psycopg
import pyarrow as pa
import pytest

from dsdbd.http.api.influxql.response_stream import PARTIAL_HEADER
from dsdbd.sql.execution import known_panels
from tests.helpers.examples import by_profile
from tests.live.daemons import free_port, wait_until
from tests.rules.privileges import roles

START_S, SPAN_S = 1_577_836_800 - 86_400, 3 * 86_400
HOSTS = ("a", "b", "B", "o'clock", "x--y", "é", "10", "2020-01-01")
BUCKETS = (
    "date_trunc('minute', time)",
    "date_trunc('hour', time)",
    "date_trunc('day', time)",
    "date_trunc('week', time)",
    "date_bin(INTERVAL '6 hours', time)",
    "date_bin(INTERVAL '7 hours', time)",
    "date_bin(INTERVAL '2 hours', time, '2000-01-01')",
    "date_bin(INTERVAL '2 hours', time, '2000-01-01 01:00:00')",
    "time_bucket('1800.000s', time)",
    'floor(extract(epoch from "time")/3600)*3600',
    "floor(extract(epoch from time)/3600)*1800",
    "floor(extract(epoch from time)/43200)*43200",
)
AGGREGATES = (
    *(f"{name}({field})" for name in ("avg", "sum", "min", "max", "count") for field in ("v", "n")),
    *("count(*)", "count(s)", "avg(v) * 2"),
)
PANEL = (
    "SELECT date_trunc('hour', time) AS t, avg(v) FROM cpu WHERE time >= '2020-01-01T00:00:00Z' AND host = '{}' "
    "GROUP BY 1 ORDER BY 1"
)


def panels(node, **login) -> int:
    return node.rows("SHOW STATS FOR 'sql'", **login)[0][0]


@contextlib.contextmanager
def client(node, dialect: str):
    """Yield a function that returns the columns and rows of a statement, or its error."""

    def over_http(text: str, **options: str) -> tuple[Any, list[Any]]:
        if dialect == "influxdb3":
            answer = node.get("/api/v3/query_sql", q=text, db="d", format="json")
            rows = answer.json if answer.status == 200 else []
            return answer.status, [[part for item in row.items() for part in item] for row in rows]
        answer = node.get("/sql", q=text, db="d", format="arrow", **options)
        if answer.status != 200:
            return json.loads(answer.body)["error"].partition("\n")[0], []
        table = pa.ipc.open_stream(answer.body).read_all()
        described = table.schema, answer.headers.get("X-DSDB-Warning")
        return described, list(zip(*(column.to_pylist() for column in table.columns), strict=True))

    def over_pgsql(text: str) -> tuple[Any, list[Any]]:
        try:
            cursor = session.execute(text)
        except psycopg.DatabaseError as error:
            return error.sqlstate, []
        return [(one.name, one.type_code) for one in cursor.description], cursor.fetchall()

    if dialect != "postgresql":
        yield over_http
        return
    with psycopg.connect(host=node.host, port=node.pgsql_port, dbname="d", user="u", autocommit=True) as session:
        yield over_pgsql


def check(ask, text: str, *, is_ordered: bool = True, **options: str) -> list[Any]:
    """Compare a statement with a copy that only a worker can run, because it has a comment."""
    found, expected = ask(text, **options), ask(f"{text} -- plain", **options)
    assert found[0] == expected[0] and len(found[1]) == len(expected[1]), text

    def exact_part(row) -> str:
        return repr([f"{one:.6g}" if isinstance(one, float) and abs(one) < 1e6 else one for one in row])

    rows = [one[1] if is_ordered else sorted(one[1], key=exact_part) for one in (found, expected)]
    for row, other in zip(*rows, strict=True):
        for value, wanted in zip(row, other, strict=True):
            is_close = type(value) is type(wanted) is float and math.isclose(value, wanted, abs_tol=1e-9)
            assert is_close or (value == wanted and type(value) is type(wanted)), text
    return found[1]


def change(chance: random.Random, node, times: list[int]) -> None:
    """Write late points and overwrites, and delete some points."""
    lines = []
    for _ in range(150):
        if chance.random() < 0.8 or not times:
            times.append((START_S + chance.randrange(0, SPAN_S, 900)) * 10**9 + chance.choice((0, 0, 999, 1_000, -1)))
        tags = {"host": chance.choice((*HOSTS, "")), "rack": chance.choice(("r1", "r2", ""))}
        fields = [f"v={chance.randrange(-400, 400) / 8}", f"n={chance.randrange(-99, 99)}i", 's="text"']
        key = "".join(f",{name}={value}" for name, value in tags.items() if value)
        lines.append(f"cpu{key} {','.join(chance.sample(fields, chance.randint(1, 3)))} {chance.choice(times[-9:])}")
    assert node.write("\n".join(lines), db="d", consistency="all").status == 204
    first = chance.choice(times)
    node.rows(f"DELETE FROM cpu WHERE rack = 'r1' AND time >= {first} AND time < {first + 10**13}", db="d")


def random_shape(chance: random.Random) -> tuple[str, bool]:
    """Return a statement with placeholders for its literals, and whether its order is complete."""
    keys = chance.sample([chance.choice(BUCKETS), "host", "rack"], chance.choice((0, 1, 1, 2, 2, 3)))
    items = [*keys, *chance.sample(AGGREGATES, chance.randint(1, 3))]
    chance.shuffle(items)
    aliases = {item: f"c{number}" for number, item in enumerate(items) if chance.random() < 0.6}

    def reference(item: str) -> str:
        return chance.choice((str(items.index(item) + 1), aliases.get(item, item), item))

    times = ("time BETWEEN {early} AND {late}", "time > {early} AND time <= {late}", "time >= {early}")
    times += ('"time" < {late}::timestamptz', "(time >= {early}) and (cpu.time < {late})", "time = {early}")
    tags = ("host = {host}", "host IN ({host}, {other})", "host <> {host}", "host NOT IN ({host}, {other})")
    conditions = [chance.choice(times), *chance.sample((*tags, "rack = {rack}"), chance.randint(0, 2))]
    chance.shuffle(conditions)
    text = "SELECT " + ", ".join(f"{item} AS {aliases[item]}" if item in aliases else item for item in items)
    text += f" FROM cpu WHERE {' AND '.join(conditions)}"
    text += f" GROUP BY {', '.join(map(reference, keys))}" if keys else ""
    order = chance.sample(keys, chance.choice((len(keys), len(keys), len(keys) // 2)))
    directions = ("", "", "", " ASC", " DESC", " DESC", " NULLS FIRST")
    text += f" ORDER BY {', '.join(reference(one) + chance.choice(directions) for one in order)}" if order else ""
    is_ordered = len(order) == len(keys)
    return text + (" LIMIT 4" if is_ordered and chance.random() < 0.3 else ""), is_ordered


def random_literals(chance: random.Random) -> dict[str, str]:
    def moment(first_s: int) -> str:
        zone = timezone(timedelta(minutes=chance.choice((0, 0, 330, -480))))
        value = datetime.fromtimestamp(first_s + chance.randrange(0, SPAN_S // 2, 900), zone)
        text = (value + timedelta(microseconds=chance.choice((0, 0, 1, -1)))).isoformat(chance.choice("T "))
        return chance.choice((text, text, text.replace("+00:00", "Z"), text[:19], text[:10]))

    host, other = chance.sample((*HOSTS, "unknown"), 2)
    values = {"early": moment(START_S), "late": moment(START_S + SPAN_S // 2), "host": host, "other": other}
    values["rack"] = chance.choice(("r1", "r2", "r2", ""))
    return {name: "'" + value.replace("'", "''") + "'" for name, value in values.items()}


@pytest.mark.slow_except(dialect=["duckdb"], size=[1])
@pytest.mark.parametrize("size", [1, 3])
@pytest.mark.parametrize("dialect", ["duckdb", "postgresql", "influxdb3"])
def test_random_panels_equal_the_results_of_workers(cluster, dialect: str, size: int) -> None:
    chance, times = random.Random(f"{dialect} {size}"), []
    node = cluster.add(pgsql_port=free_port()).start()
    for _ in range(size - 1):
        cluster.add(join=[node.meta_address]).start()
    cluster.wait_servers(size)
    node.rows("CREATE DATABASE d WITH REPLICATION 1 SHARD DURATION 1d")
    shapes = by_profile(quick=20, full=300)
    with client(node, dialect) as ask:
        for number in range(shapes):
            text, is_ordered = random_shape(chance)
            for refresh in range(3):
                if (number % 10, refresh) in ((0, 0), (5, 1)):
                    change(chance, node, times)
                check(ask, text.format(**random_literals(chance)), is_ordered=is_ordered)
    assert panels(node) > shapes // 3


@pytest.fixture
def node(cluster):
    node = cluster.add(pgsql_port=free_port()).start()
    node.rows("CREATE DATABASE d")
    node.write(
        "\n".join(f"cpu,host={host} v={n},n={n}i {1_577_840_400 + n}" for n, host in enumerate("ab", 1)), **WRITE
    )
    return node


WRITE = {"db": "d", "precision": "s"}


@pytest.mark.parametrize(
    ("dialect", "text"),
    [
        (
            "postgresql",
            (
                'SELECT\n  floor(extract(epoch from "time")/300)*300 AS "time",\n  host AS metric,\n  avg(v), sum(n)\n'
                "FROM cpu\nWHERE\n  \"time\" BETWEEN '2020-01-01T00:00:00.12Z' AND '2020-01-02T00:00:00Z' AND "
                "host IN ('{}','c')\nGROUP BY 1, 2\nORDER BY 1, 2"
            ),
        ),
        ("duckdb", "SELECT host, max(v) FROM public.cpu WHERE host = '{}' GROUP BY ALL ORDER BY ALL"),
        ("duckdb", "SELECT count(*) FROM cpu WHERE time > now() - INTERVAL '36500 days' AND host = '{}'"),
    ],
)
def test_the_statements_of_dashboards_are_panels(node, dialect: str, text: str) -> None:
    with client(node, dialect) as ask:
        assert all(check(ask, text.format(host)) for host in "aba")
    assert panels(node) == 2


def test_a_relative_time_range_moves(node) -> None:
    text = "SELECT count(*) FROM cpu WHERE time > now() - INTERVAL '1 hour' AND time < now() AND host = 'a'"
    with client(node, "duckdb") as ask:
        assert check(ask, text) == [(0,)]
        node.write("\n".join(f"cpu,host=a v=1 {int(time.time()) + ago}" for ago in (-4_000, -3_000, 3_000)), **WRITE)
        assert check(ask, text) == [(1,)] and panels(node) == 1


@pytest.mark.slow_except(dialect=["duckdb"])
@pytest.mark.parametrize("dialect", ["duckdb", "postgresql"])
def test_unusual_literals_and_sums_are_left_to_a_worker(node, dialect: str) -> None:
    text = "SELECT sum(n), sum(v) FROM cpu WHERE time >= '{}' AND host = '{}'"
    big = (f"cpu,host=big n={2**63 - 1}i {1_577_840_400 + n}\ncpu,host=inf v=1e308 {1_577_840_400 + n}" for n in (1, 2))
    node.write("\n".join(big), **WRITE)
    times = ("2020-02-30", "2020-01-01 01:00:01.0000009", "2020-01-01 02:00:02 CET", "yesterday", "2020-01-01 24:00:00")
    with client(node, dialect) as ask:
        for literals in (*((one, "a") for one in times), *(("2020-01-01", one) for one in ("", "big", "inf", "a\\"))):
            check(ask, text.format("2020-01-01", "a"))
            before = panels(node)
            check(ask, text.format(*literals))
            assert panels(node) == before, literals


def test_a_panel_follows_its_table(node) -> None:
    text = PANEL.replace("GROUP BY 1", "GROUP BY t")
    changes = (
        lambda: node.write('cpu,host=a v="text" 1677840400', **WRITE),
        lambda: node.rows("DELETE FROM cpu WHERE time > '2021-01-01'", db="d"),
        lambda: node.write("cpu,host=a t=1 1577840400", **WRITE),  # GROUP BY prefers a column to an alias.
        lambda: node.rows("DROP MEASUREMENT cpu", db="d"),
        lambda: node.write("cpu,host=a v=7i 1577840400", **WRITE),
        lambda: node.rows("CREATE RETENTION POLICY other ON d DURATION INF REPLICATION 1 DEFAULT"),
        lambda: node.write('cpu v=9,host="a" 1577840400', **WRITE),
        lambda: node.rows("DROP DATABASE d"),
    )
    with client(node, "duckdb") as ask:
        for apply in (lambda: None, *changes):
            apply()
            for host in "ab":
                check(ask, text.format(host))
    assert panels(node) > 2


def test_other_time_zones_and_large_results_use_a_worker(node, monkeypatch) -> None:
    with client(node, "duckdb") as ask:
        check(ask, PANEL.format("a"))
        for _ in range(2):
            ((start, _),) = check(ask, PANEL.format("a"), tz="Asia/Kolkata")
            assert start == datetime(2020, 1, 1, 0, 30, tzinfo=UTC)
        monkeypatch.setattr(known_panels, "MAX_CELLS", 1)
        assert check(ask, PANEL.format("a")) and not panels(node)


def test_a_panel_needs_the_privilege_on_every_refresh(cluster) -> None:
    node = roles.start(cluster)
    text = "SELECT count(*) FROM d.autogen.m WHERE k = 'a'"

    def status(user: str) -> int:
        return node.get("/sql", q=text, **roles.login(user)).status

    assert [status(user) for user in ("reader", "reader", "writer")] == [200, 200, 403]
    roles.administer(node, "REVOKE READ ON d FROM reader")
    assert status("reader") == 403 and panels(node, **roles.login("admin")) == 1


@pytest.mark.slow
def test_a_panel_can_be_killed_and_reports_missing_shards(cluster) -> None:
    first, second = cluster.grow(2)
    first.rows("CREATE DATABASE d WITH REPLICATION 1")
    first.write("\n".join(f"cpu,host=h{number} v=1 1577840400" for number in range(40)), **WRITE)
    text = "SELECT count(v) FROM cpu WHERE time >= '2020-01-01'"
    with client(first, "duckdb") as ask:
        assert check(ask, text) == check(ask, text) == [(40,)] and panels(first) == 1
        with cluster.network.block(first, second, route="/internal/read") as fault:
            waiting = cluster.background(ask, text)
            wait_until(lambda: fault.hits, "the panel waits for the other node")
            (qid,) = (row[0] for row in first.rows("SHOW QUERIES") if row[1] == text)
            first.rows(f"KILL QUERY {qid}")
            assert waiting.result()[0] == "query interrupted"
        assert check(ask, text) == [(40,)] and panels(first) == 2
        with cluster.network.drop(first, second, route="/internal/read"):
            assert first.get("/sql", q=text, db="d").status == 503
            answer = first.get("/sql", q=text, db="d", partial="true")
            assert 0 < answer.json["rows"][0][0] < 40 and answer.headers[PARTIAL_HEADER] == "true"
            assert panels(first) == 3
