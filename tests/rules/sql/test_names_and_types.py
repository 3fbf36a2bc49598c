"""Names that DuckDB would confuse, fields whose type changed, first and last, and gap filling."""

import dsdb
import pytest

from tests.inprocess.cluster import InProcessCluster
from tests.inprocess.programs import run_cli
from tests.live.sql.workers import ask

DATABASES = ("main", "memory", "system", "temp", "plant", "Plant", "a.b c")
MEASUREMENTS = ("t0", "t1", "dsdb_table_0", "duckdb_tables", "sqlite_master", "M", "m", "é", "É", 'q"q', "range")
WEEK_NS = 7 * 86_400 * 10**9
POINTS = f"""
air temp=20,temp_1=5 1
air temp=22 2
air,Room=A,room=b Temp=99 3
floor temp=20,n=1i 1
tank,s=a level=2 10000000001
tank,s=b level=1 1
tank,s=b level=9 90000000002
tank,s=a level=8 90000000001
tank,s=c other=3 99000000000
state v=1.5 1
state v="off" {WEEK_NS * 2}
state v=true {WEEK_NS * 4}
state v=9007199254740993i {WEEK_NS * 6}
up,s=a Temp=7 1
UP v=10 1
gaps v=1 0
gaps v=4 180000000000
"""


def quoted(name):
    return '"' + name.replace('"', '""') + '"'


@pytest.fixture(scope="module")
def node(tmp_path_factory):
    with InProcessCluster(tmp_path_factory.mktemp("names")) as cluster:
        daemon = cluster.add().start()
        for number, database in enumerate(DATABASES):
            daemon.query(f'CREATE DATABASE "{database}"')
            lines = [f"{name} v={number * 100 + place}i 1" for place, name in enumerate(MEASUREMENTS)]
            assert daemon.write("\n".join(lines), db=database).status == 204
        daemon.query("CREATE DATABASE d; CREATE RETENTION POLICY week ON d DURATION INF REPLICATION 1")
        assert daemon.write(POINTS, db="d").status == 204
        assert daemon.write("floor temp=7 1", db="d", rp="week").status == 204
        yield daemon
        assert "Traceback" not in daemon.log


def result(node, text, db="d"):
    found = ask(node, text, db=db).json
    assert "error" not in found, (text, found)
    return [column["name"] for column in found["columns"]], found["rows"]


@pytest.mark.slow
def test_any_name_resolves_to_correct_table(node):
    for number, database in enumerate(DATABASES):
        text = "SELECT " + ", ".join(f"(SELECT v FROM {quoted(name)})" for name in MEASUREMENTS)
        assert result(node, text, database)[1] == [[number * 100 + place for place in range(len(MEASUREMENTS))]]
    for form in ("{}.t1", "{}.public.t1", "{} /* . */ . autogen.T1"):
        text = "SELECT " + ", ".join(f"(SELECT max(v) FROM {form.format(quoted(name))})" for name in DATABASES)
        assert result(node, text)[1] == [[number * 100 + 1 for number in range(len(DATABASES))]]


@pytest.mark.slow_except(names=["s"])
@pytest.mark.parametrize(
    ("text", "names", "rows"),
    [
        (
            'SELECT temp, "Temp", temp_1 FROM air ORDER BY time_ns',
            "temp Temp temp_1",
            [[20, None, 5], [22, None, None], [None, 99, None]],
        ),
        ("SELECT avg(temp) AS temp, max(Temp) AS high FROM air", "temp high", [[21, 99]]),
        ("SELECT temp FROM (SELECT * FROM (SELECT sum(air.temp) temp FROM air)) ORDER BY temp", "temp", [[42]]),
        ("SELECT temp, n FROM air JOIN floor USING (temp)", "temp n", [[20, 1]]),
        ("SELECT room, Room FROM air WHERE room = 'b'", "room Room", [["b", "A"]]),
        ("SELECT f.temp, g.n FROM f: week.floor, g: floor", "temp n", [[7, 1]]),
        ("SELECT count(*) n FROM (SHOW floor)", "n", [[3]]),
        ("SELECT DISTINCT first(level, time) OVER () f FROM tank", "f", [[1]]),
        (
            (
                "SELECT a, b FROM (PIVOT (SELECT time, s, level FROM tank) ON s IN ('a', 'b') USING first(level)) "
                "WHERE a < 8 OR b < 8 ORDER BY time"
            ),
            "a b",
            [[None, 1], [2, None]],
        ),
        ('SELECT"sum"("temp")s FROM"floor"', "s", [[20]]),
        ('SELECT temp, Temp FROM (SELECT * FROM floor JOIN "up" USING (time))', "temp Temp", [[20, 7]]),
        ("SELECT Temp FROM (SELECT * FROM floor, up)", "Temp", [[7]]),
        ("SELECT sum(temp) s FROM (SELECT temp FROM floor UNION ALL SELECT temp FROM up)", "s", [[27]]),
        ("SELECT count(*) n FROM (FROM air UNION ALL BY NAME FROM floor) WHERE temp_1 = 5 OR Temp > 0", "n", [[2]]),
        ('WITH up AS (SELECT 7 v) SELECT (FROM Up) a, (SELECT v FROM "UP") b', "a b", [[7, 10]]),
        ("SELECT DISTINCT last(level) OVER (PARTITION BY s) l FROM tank WHERE s = 'b'", "l", [[9]]),
        ("SELECT DISTINCT first(level) OVER w f FROM tank WINDOW w AS (ORDER BY level DESC)", "f", [[9]]),
        ("SELECT TEMP FROM FLOOR", "temp", [[20]]),
        ('SELECT "public"."floor"."temp", d.autogen.floor.n FROM floor', "temp n", [[20, 1]]),
        ("SELECT public.floor.temp - week.floor.temp AS d FROM floor, week.floor", "d", [[13]]),
        ("SELECT sum(public.floor.temp) AS s FROM d.public.floor", "s", [[20]]),
        ("WITH floor AS (SELECT temp + 1 AS temp FROM floor) SELECT sum(temp) AS s FROM floor", "s", [[21]]),
        ("WITH a AS (FROM floor), floor AS (SELECT 0 AS n) SELECT a.n FROM a, floor", "n", [[1]]),
        ("SELECT (WITH floor AS (SELECT 5 n) SELECT n FROM floor) + n AS s FROM floor", "s", [[6]]),
        (
            (
                "WITH RECURSIVE floor AS (SELECT n FROM floor UNION ALL SELECT n + 1 FROM floor WHERE n < 3) "
                "SELECT sum(n)::INT s FROM floor"
            ),
            "s",
            [[6]],
        ),
        ("SELECT column_name FROM (DESCRIBE week.floor)", "column_name", [["time"], ["temp"]]),
        ("SELECT first(level) f, last(level) l, last(level, time) t FROM tank WHERE level != 8", "f l t", [[1, 9, 9]]),
        ("SELECT last(level) l, last(s) FILTER (level < 5) s FROM tank t", "l s", [[9, "a"]]),
        (
            "SELECT s, last(level) AS l FROM (SELECT * FROM tank) GROUP BY s ORDER BY s",
            "s l",
            [["a", 8], ["b", 9], ["c", None]],
        ),
        ("SELECT last(level ORDER BY level DESC NULLS FIRST) AS l FROM tank", "l", [[1]]),
        ('SELECT "v::integer" FROM state WHERE v > 2', "v::integer", [[9007199254740993]]),
        ('SELECT count(*) n FROM state WHERE "v::string" = \'off\' OR "v::boolean"', "n", [[2]]),
    ],
)
def test_statement(node, text, names, rows):
    assert result(node, text) == (names.split(), rows)


def test_derived_column_names_do_not_show_the_rewrites(node):
    assert result(node, "SELECT (SELECT max(n) FROM floor), avg(temp), last(temp) FROM air")[0] == [
        "(SELECT max(n) FROM floor)",
        "avg(temp)",
        '"last"(temp)',
    ]


@pytest.mark.parametrize(
    "text",
    ["SELECT last(level) FROM (SELECT level FROM tank)", "SELECT last(level) FROM tank, floor"],
)
def test_last_without_an_order_is_rejected_with_advice(node, text):
    assert "last(value, t" in ask(node, text, db="d").json["error"]


def test_changed_field_loses_no_values(node):
    names, rows = result(node, "SELECT * EXCLUDE (time) FROM state ORDER BY time")
    assert names == ["v", "v::string", "v::boolean"]
    assert rows == [[1.5, None, None], [None, "off", None], [None, None, True], [2.0**53, None, None]]
    assert '"v::string", "v::boolean"' in ask(node, "SELECT v FROM state", db="d").headers["X-DSDB-Warning"]
    assert "X-DSDB-Warning" not in ask(node, "SELECT * FROM state", db="d").headers


def test_clients_show_the_warning(node):
    with dsdb.connect(node.address, database="d") as client, pytest.warns(UserWarning, match="v::string"):
        client.sql("SELECT v FROM state").arrow()
    words = ["-port", str(node.http_port), "-database", "d", "-execute", "sql SELECT v FROM state"]
    shell = run_cli(*words)
    assert "v::string" in shell.stdout + shell.stderr


def test_gap_filling(node):
    text = """
        SELECT mean, coalesce(mean, 0), last_value(mean IGNORE NULLS) OVER (ORDER BY t), fill(mean) OVER (ORDER BY t)
        FROM generate_series(TIMESTAMPTZ '1970-01-01', TIMESTAMPTZ '1970-01-01 00:03', INTERVAL '1 minute') minutes (t)
        LEFT JOIN (SELECT time_bucket('1 minute', time) AS t, avg(v) AS mean FROM gaps GROUP BY 1) USING (t) ORDER BY t
    """
    expected = [
        [
            row[1]
            for row in node.rows(
                f"SELECT mean(v) FROM gaps WHERE time >= 0 AND time < 4m GROUP BY time(1m) fill({how})", db="d"
            )
        ]
        for how in ("null", "0", "previous", "linear")
    ]
    assert [list(column) for column in zip(*result(node, text)[1], strict=True)] == expected


@pytest.mark.parametrize("prefix", ["EXPLAIN", "explain /* é */ ANALYZE", "EXPLAIN (ANALYZE, FORMAT json)"])
def test_explain(node, prefix):
    assert result(node, f"{prefix} SELECT avg(temp) FROM floor")[0] == ["explain_key", "explain_value"]
    text = f"{prefix} SELECT nix FROM floor"
    assert ask(node, text, db="d").json["position"] == text.index("nix") + 1


def test_prefetched_table_does_not_affect_statements_that_do_not_read_it(node):
    assert result(node, "SELECT n FROM floor")[1] == [[1]]
    assert "syntax error" in ask(node, "SELECT n FROM floor WHERE", db="d").json["error"]
    assert result(node, "SELECT 'n FROM floor ' AS s", "main")[1] == [["n FROM floor "]]
    assert "does not exist" in ask(node, "SELECT n FROM floor", db="main").json["error"]
    assert result(node, "SELECT temp FROM floor")[1] == [[20]]


@pytest.mark.slow
def test_row_size_limit(node):
    assert "limit of 64 MB" in ask(node, "SELECT repeat('x', 68000000 + range) FROM range(1)").json["error"]
