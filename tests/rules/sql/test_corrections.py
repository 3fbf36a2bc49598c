"""SQL follows the order of a subquery, and keeps intervals of the same nominal length apart."""

import functools
import itertools
import random
from datetime import timedelta

import psycopg
import pytest

from tests.inprocess.cluster import InProcessCluster
from tests.live.daemons import free_port

ROWS = [
    (1767268800 + 43_200 * at, f"h{at % 700}", v) for at, v in enumerate(random.Random(5).sample(range(9000), 3000))
]
SORTED = "SELECT * FROM m ORDER BY v DESC"


@pytest.fixture(scope="module")
def node(tmp_path_factory):
    with InProcessCluster(tmp_path_factory.mktemp("corrections")) as cluster:
        daemon = cluster.add(pgsql_port=free_port()).start()
        daemon.rows("CREATE DATABASE d WITH SHARD DURATION 1000d")
        lines = [f"m,host={host} v={v}i {time}" for time, host, v in ROWS]
        lines += ["s,host=a,g=x v=3 1", "s,host=b,g=x v=9 2", "s,host=a,g=x v=1 3", "s,host=a,g=x w=1 4"]
        assert daemon.write("\n".join(lines), db="d", precision="s").status == 204
        yield daemon
        assert "Traceback" not in daemon.log


@pytest.fixture
def session(node):
    options = {"autocommit": True, "cursor_factory": psycopg.RawCursor, "options": "-c TimeZone=Europe/Berlin"}
    with psycopg.connect(host=node.host, port=node.pgsql_port, dbname="d", user="u", **options) as opened:
        yield opened


@pytest.mark.slow
@pytest.mark.parametrize(
    "text",
    [
        f"SELECT host, first(v), last(v) FROM ({SORTED}) t GROUP BY host",
        f"SET dsdb.dialect = postgresql; SELECT host, first(v), last(v) FROM ({SORTED}) t GROUP BY host",
        f"WITH m AS MATERIALIZED ({SORTED}), n AS (FROM m) SELECT host, first(n.v), last(v) FROM n GROUP BY ALL",
        "WITH c(h, x) AS (SELECT host, v FROM m ORDER BY 2) SELECT h, last(x), first(x) FROM c GROUP BY h",
        f"SELECT host, first(v), last(v) FROM (FROM ({SORTED}) WHERE v IN (SELECT v FROM m)) GROUP BY host",
        f"SELECT DISTINCT host, first(v) OVER w, last(v) OVER w FROM ({SORTED}) WINDOW w AS (PARTITION BY host)",
        f"SELECT host, last(f), last(v) FROM (SELECT *, first(v) OVER (PARTITION BY host) f FROM({SORTED})) GROUP BY 1",
        "SELECT host, first(v), last(v) FROM (FROM m WHERE v < 99 UNION ALL FROM m ORDER BY v DESC) GROUP BY host",
        (
            "SELECT host, last(p), first(p) FROM "
            "(SELECT host, date_trunc('day', time) AS time, max(v) p FROM m GROUP BY 1, 2 ORDER BY p) GROUP BY host"
        ),
        "PIVOT (SELECT host, 1 AS k, v FROM m ORDER BY v) ON k IN (1) USING last(v), first(v)",
    ],
)
def test_first_and_last_follow_the_subquery(session, text):
    values = {}
    for _, host, v in ROWS:
        values.setdefault(host, []).append(v)
    *_, cursor = map(session.execute, text.split(";"))
    assert sorted(cursor.fetchall()) == sorted((host, max(own), min(own)) for host, own in values.items())
    assert not any("#" in column.name for column in cursor.description)


@pytest.mark.parametrize(
    "rows",
    [
        "SELECT * {} ORDER BY v DESC",
        "SELECT v {} ORDER BY -b.v LIMIT 50",
        "SELECT host, v {} ORDER BY 2 DESC",
        "SELECT v, -v AS time {} ORDER BY time, host",
        "SELECT * REPLACE (-v AS host) {} ORDER BY host",
        "SELECT DISTINCT v {} ORDER BY v DESC",
        "SELECT v, host {} ORDER BY ALL DESC",
        "SELECT max(v) AS v {} GROUP BY host ORDER BY max(b.v) DESC",
        "SELECT v {} UNION ALL SELECT -1 ORDER BY v DESC",
        "SELECT v FROM (SELECT * {} ORDER BY v DESC)",
    ],
)
@pytest.mark.slow
def test_first_follows_a_correlated_subquery(session, rows):
    first = f"(SELECT first(v) AS f FROM ({rows.format('FROM m b WHERE b.v % 50 = a.k')}))"
    expected = [(k, max(v for *_, v in ROWS if v % 50 == k)) for k in range(50)]
    for text in (f"SELECT k, {first} FROM range(50) a(k)", f"SELECT k, f FROM range(50) a(k), LATERAL {first}"):
        assert sorted(session.execute(text).fetchall()) == expected


@pytest.mark.slow_except(rows=[[("x", 4)]])
@pytest.mark.parametrize(
    ("text", "rows"),
    [
        ("SELECT first(v), last(v) FROM (FROM s ORDER BY time DESC LIMIT 3)", [(None, 9)]),
        ("SELECT first(v), last(v) FROM (FROM s ORDER BY time)", [(3, 1)]),
        ("SELECT first(v), last(v) FROM (SELECT v FROM s ORDER BY time)", [(3, None)]),
        ("SELECT first(v, time) FROM (FROM s ORDER BY v)", [(3,)]),
        ("SELECT first(COLUMNS(*)) FROM (SELECT host, v FROM s ORDER BY v DESC)", [("b", 9)]),
        ("SELECT first(n) FROM (SELECT count(*) n FROM (FROM s ORDER BY v))", [(4,)]),
        ("SELECT first(v) OVER (ROWS 1 PRECEDING) FROM (FROM s ORDER BY v) ORDER BY 1", [(1,), (1,), (3,), (9,)]),
        ("SELECT first(x), (SELECT count(*) FROM s) FROM (VALUES (7), (2)) t(x)", [(7, 4)]),
        ("SELECT first(name) FROM s JOIN (VALUES ('a', 'web')) t(host, name) USING (host)", [("web",)]),
        ("SELECT last(n) FROM (SELECT g, sum(v) n FROM s GROUP BY g) GROUP BY g", [(13,)]),
        ("SELECT count(time) FROM (PIVOT s ON host IN ('a', 'b') USING first(v))", [(4,)]),
        ("PIVOT s ON host IN ('a', 'b') USING last(v) GROUP BY g", [("x", 1, 9)]),
        ("PIVOT (FROM s UNION ALL FROM s) ON host IN ('a') USING last(v) GROUP BY g", [("x", 1)]),
        (
            "FROM (SELECT g, host, sum(v) n FROM s GROUP BY ALL) PIVOT (first(n) FOR host IN ('a') GROUP BY g)",
            [("x", 4)],
        ),
        ("SELECT to_char(min(time), '%-d %b YYYY %H:%M %Z') FROM m", [("1 Jan 2026 13:00 Europe/Berlin",)]),
        ("SELECT bool_and(to_char(time, '%c') = strftime(time, '%c')) FROM m", [(True,)]),
        ("SELECT to_char(DATE '2026-02-03', unnest(['%j', 'DD%MM \"%d\"', NULL]))", [("034",), ("03%02 %d",), (None,)]),
        ("SELECT to_char(50, '99%'), to_char(min(time), '%Hh') FROM m", [(" 50%", "13h")]),
        ("SELECT last(v) FROM (SELECT 0 AS v UNION ALL BY NAME FROM s)", [(1,)]),
        ("SELECT name, column_types[2:3] FROM (SHOW ALL TABLES) WHERE name = 'm'", [("m", ["VARCHAR", "BIGINT"])]),
        ("SHOW TABLES FROM autogen", [("m",), ("s",)]),
        ("/* list */ SHOW TABLES FROM d.public;", [("m",), ("s",)]),
    ],
)
def test_result(session, text, rows):
    assert session.execute(text).fetchall() == rows


PAIRS = [
    ("INTERVAL '1 month'", "INTERVAL '30 days'"),
    ("'1 year'::interval", "INTERVAL '360' DAY"),
    ("'1 day'", "'24 hours'"),
    ("make_interval(months => 2)", "(INTERVAL '20 days' * 3)"),
    ("INTERVAL 'P1M'", "(TIMESTAMP '2020-01-31' - TIMESTAMP '2020-01-01')"),
]
ITEMS = [
    "time + {}",
    "sum(extract(epoch FROM time + {}))",
    "count(DISTINCT time_bucket({}, time))",
    "count(*) FILTER (WHERE time > TIMESTAMPTZ '2026-03-28 13:00' + {})",
    "max(time + {}) OVER (PARTITION BY host)",
    "count(*) OVER (ORDER BY time RANGE ({})::interval PRECEDING)",
    "(SELECT count(*) FROM m WHERE time > TIMESTAMPTZ '2026-03-28 13:30' + {})",
]


@pytest.mark.slow
@pytest.mark.parametrize("dialect", ["duckdb", "postgresql"])
@pytest.mark.parametrize("item", [ITEMS[0], *(pytest.param(one, marks=pytest.mark.slow) for one in ITEMS[1:])])
def test_equal_intervals_give_the_same_results_together_as_alone(session, dialect, item):
    session.execute(f"SET dsdb.dialect = {dialect}")

    @functools.cache
    def columns(*intervals, values=None):
        cursor = session.execute(f"SELECT {', '.join(map(item.format, intervals))} FROM m", values)
        return [sorted(column) for column in zip(*cursor.fetchall(), strict=True)]

    for one, other in PAIRS:
        assert columns(one, other) == columns(one) + columns(other), (one, other)
    month, days = columns(*PAIRS[0])
    assert month != days
    assert columns("$1::interval", "$2", values=("1 month", timedelta(days=30))) == [month, days]


@pytest.mark.parametrize(
    "text",
    [
        "SELECT count(*) FROM {m} WHERE time + {0} > '2026-02-09' AND time + {1} > '2026-02-09'",
        "SELECT count(*) FROM {m} WHERE time > DATE '2026-01-09' + {0} AND time > DATE '2026-01-09' + {1}",
        "SELECT count(*) FROM {m} WHERE time < DATE '2026-01-09' + {0} OR time < DATE '2026-01-09' + {1}",
        (
            "SELECT count(*) FROM {m} WHERE time < DATE '2026-01-09' + {0} UNION ALL "
            "SELECT count(*) FROM {m} WHERE time < DATE '2026-01-09' + {1}"
        ),
        "SELECT time_bucket({0}, time), time_bucket({1}, time), count(*) FROM {m} GROUP BY 1, 2",
        "SELECT time_bucket({0}, time), sum(v) FROM {m} GROUP BY time_bucket({0}, time), time_bucket({1}, time)",
        "SELECT time + {0} AS x, time + {1} AS y, x = y FROM {m} WHERE x != y",
        "SELECT x, y FROM (SELECT {0} AS i, {1} AS j, time + i AS x, time + j AS y FROM {m})",
        "SELECT min(time + {0}) FROM {m} UNION ALL SELECT min(time + {1}) FROM {m}",
        "SELECT t + i FROM (SELECT min(time) t, {0} i FROM {m} GROUP BY i UNION ALL SELECT time, {1} i FROM {m})",
        "SELECT time + {0} FROM {m} WHERE time + {1} > '2026-03-09'",
        "SELECT time + CASE WHEN v > 5 THEN {0} END, time + CASE WHEN v > 5 THEN {1} END FROM {m} WHERE v > 5",
    ],
)
@pytest.mark.slow
def test_constant_intervals_give_the_same_results_as_columns(session, text):
    table = "(SELECT *, to_months(sign(v + 1)) AS a, to_days(sign(v + 1) * 30) AS b FROM m)"
    for (one, a), (other, b) in itertools.permutations([("INTERVAL 1 MONTH", "a"), ("to_days(30)", "b")]):
        expected = sorted(session.execute(text.format(a, b, m=table)))
        assert sorted(session.execute(text.format(one, other, m="m"))) == expected


@pytest.mark.slow
@pytest.mark.parametrize(
    ("text", "message"),
    [
        ("SELECT (SELECT time + i) FROM s, (VALUES (INTERVAL 1 MONTH), (INTERVAL 30 DAY)) t(i)", "use a join"),
        ("WITH c AS (SELECT to_months(1) i UNION ALL SELECT to_days(30) i) SELECT (SELECT now() + i) FROM c", "a join"),
        ("SELECT now() + to_months(1) AS a, now() + to_days(30) AS b, a - b", "in a subquery"),
        ("SELECT first(t) FROM (FROM s ORDER BY v) t", "specify the order"),
        ("SELECT to_char(time, '%Y %Q') FROM s", "%Q"),
        ("SHOW TABLES FROM missing", "no schema"),
    ],
)
def test_rejected(session, text, message):
    with pytest.raises(psycopg.Error, match=message):
        session.execute(text)
