"""States, ``first()`` and ``last()`` return only points that were written, and arithmetic works on estimates.

The database ``d`` has current summaries, ``old`` has summaries as version 0.3.0 wrote them, and ``raw`` has the points.
"""

import itertools
import json
import random

import numpy as np
import pytest

from tests.helpers.examples import by_profile
from tests.inprocess.cluster import InProcessCluster
from tests.rules.downsampling import history
from tests.rules.downsampling.history import HOUR, START, is_close, promql, result, sql

END = START + 12 * HOUR
STATES = ("door", "mode", "relay", "valve", "code", "target")
HOSTS = ("even", "jittered")
ALL = f"time >= {START}s AND time < {END}s"
with_each_format = pytest.mark.parametrize("database", ["d", "old"])


def written(host):
    """Return the fields of each second."""
    rng, found, total, phase = random.Random(host), {}, 0, 0
    for second in range(START, END, 20):
        total, phase = total + rng.randrange(1, 500), phase + (rng.random() < 0.008)
        # A summary of 0.3.0 reveals irregular timestamps only by the distance between its first and its last point.
        found[second + rng.randint(1, 3) * (host == "jittered" and second % HOUR > 0)] = {
            "a": rng.uniform(300, 700),
            "b": rng.uniform(-200, 700),
            "total": total,
            "door": phase % 3 == 1,
            "mode": f"m{phase % 4}",
            "relay": phase % 2,
            "valve": phase % 2 * 0.5,
            "code": phase * 5 % 7,
            "target": (17.5, 21.0, 19.5)[phase % 3],
        }
    return found


POINTS = {host: written(host) for host in HOSTS}


def line(key, fields, second):
    texts = (f"{name}={json.dumps(value)}{'i' * (type(value) is int)}" for name, value in fields.items())
    return f"{key} {','.join(texts)} {second}"


def old_summary(points):
    """Return the fields of the row in which version 0.3.0 stored the points of an hour."""
    last = max(points)
    row = {"__summary_rows_3600s__": len(points), **points[last]}
    for name in points[last]:
        values, ages = zip(
            *((one[name], (last - at) * 10**9) for at, one in points.items() if name in one), strict=True
        )
        kind = {str: "string", bool: "boolean", int: "integer", float: "float"}[type(values[0])]
        states = {"count": len(values), "first": values[0], "firstage": ages[0]}
        if kind != "string":
            for state, value in (("min", min(values)), ("max", max(values))):
                states |= {state: value, f"{state}age": ages[values.index(value)]}
            states["sum"] = sum(values)
        if kind in ("integer", "float"):
            falls = [(one, after) for one, after in itertools.pairwise(values) if after < one]
            states |= {"m2": float(np.var(values) * len(values)), "reset": float(sum(one for one, _ in falls))}
            states["fall"] = type(values[0])(sum(one - after for one, after in falls))
        row |= {f"__summary_{state}_{kind}__{name}": value for state, value in states.items()}
    return row


@pytest.fixture(scope="module")
def node(tmp_path_factory):
    with InProcessCluster(tmp_path_factory.mktemp("readings")) as cluster:
        (node,) = history.grow(cluster, 1)
        for database in ("d", "raw", "old"):
            history.create(node, database=database)
        for host, points in POINTS.items():
            for database in ("d", "raw"):
                history.write(node, [line(f"m,host={host}", one, at) for at, one in points.items()], database)
            hours = [dict(hour) for _, hour in itertools.groupby(points.items(), lambda item: item[0] // HOUR)]
            history.write(node, [line(f"m,host={host}", old_summary(one), max(one)) for one in hours], "old")
        for database in ("d", "raw"):
            points = POINTS["even"].items()
            history.write(node, [line("one,host=even", {"a": p["a"], "b": p["b"]}, at) for at, p in points], database)
        gaps = {START + n: {"a": n + 1.5} | ({"b": 2.0 + n} if n % 2 else {}) for n in range(20)}
        history.write(node, [line("gaps", old_summary(gaps), max(gaps))], "old")
        history.downsample(node)
        assert node.rows("SELECT sum(__summary_rows_3600s__) FROM m WHERE host = 'jittered'", db="d")[0][1] > 1500
        yield node


def ranges():
    """Yield a host, its points, and a condition in InfluxQL and in SQL whose bounds divide summaries."""
    rng = random.Random(1)
    for host in HOSTS * by_profile(quick=1, full=2):
        low = rng.randrange(START, END - 4 * HOUR)
        high = low + rng.randrange(HOUR, 4 * HOUR)
        points = {at: one for at, one in POINTS[host].items() if low <= at < high}
        in_sql = f"host = '{host}' AND time >= to_timestamp({low}) AND time < to_timestamp({high})"
        yield points, f"host = '{host}' AND time >= {low}s AND time < {high}s", in_sql


def rows(node, database, text):
    found = result(node, text, database)
    assert "series" in found, (text, found)
    return found["series"][0]["values"]


def sql_rows(node, database, text):
    found = sql(node, text, database)[0]
    assert found.get("rows"), (text, found)
    return found["rows"]


def assert_real(found, names, points):
    readings = [(row[0], *pair) for row in found for pair in zip(names, row[1:], strict=False) if pair[1] is not None]
    assert {name for _, name, _ in readings} == set(names)
    assert [(at, name, value) for at, name, value in readings if points.get(at, {}).get(name) != value] == []


@pytest.mark.slow_except(name=["door"], database=["old"])
@with_each_format
@pytest.mark.parametrize("name", ["a", "total", *STATES])
def test_first_and_last_are_real_points(node, database, name):
    for points, where, in_sql in ranges():
        for function, time in (("first", "min"), ("last", "max")):
            assert_real(rows(node, database, f"SELECT {function}({name}) FROM m WHERE {where}"), [name], points)
            for source in ("m", "(SELECT * FROM m)"):
                found = rows(node, database, f"SELECT {function}({name}), b FROM {source} WHERE {where}")
                assert_real(found, [name, "b"], points)
            text = f"SELECT epoch({time}(time)), {function}({name}), {function}(b) FROM m WHERE {in_sql}"
            assert_real(sql_rows(node, database, text), [name, "b"], points)
        newest = "ORDER BY time DESC LIMIT 1"
        for source in ("m", "(SELECT * FROM m)"):
            assert_real(rows(node, database, f"SELECT {name} FROM {source} WHERE {where} {newest}"), [name], points)
        found = sql_rows(node, database, f"SELECT epoch(time), {name} FROM m WHERE {in_sql} {newest}")
        assert_real(found, [name], points)


@with_each_format
def test_first_and_last_are_real_next_to_other_aggregates(node, database):
    for points, where, in_sql in ranges():
        real = {one["a"] for one in points.values()}
        assert real >= set(rows(node, database, f"SELECT mean(a), first(a), last(a) FROM m WHERE {where}")[0][2:])
        assert real >= set(sql_rows(node, database, f"SELECT avg(a), first(a), last(a) FROM m WHERE {in_sql}")[0][1:])


@pytest.mark.slow
@with_each_format
@pytest.mark.parametrize("others", ["", "sum(a), count(mode)", "max(a), stddev(b), mean(total)", "integral(a)"])
@pytest.mark.parametrize("length", ["2m", "100m"])
def test_first_and_last_of_a_subquery_equal_those_of_the_measurement(node, database, others, length):
    calls = "first(a), last(a), last(door), first(mode), last(code), last(total)"
    for _, where, _ in ranges():
        text = f"SELECT {', '.join(filter(None, [calls, others]))} FROM %s WHERE {where} GROUP BY time({length})"
        expected = [row[:7] for row in rows(node, database, text % "m")]
        for source in (
            "(SELECT * FROM m)",
            "(SELECT * FROM (SELECT * FROM m))",
            "(SELECT x AS a, b, door, mode, code, total, host FROM (SELECT a * 1 AS x, * FROM m))",
        ):
            assert [row[:7] for row in rows(node, database, text % source)] == expected, source


@pytest.mark.slow
@with_each_format
@pytest.mark.parametrize(
    ("dialect", "others"), [("duckdb", "1"), ("postgresql", "sum(a)"), ("duckdb", "max(a), stddev(a), count(*)")]
)
@pytest.mark.parametrize(
    "source",
    [
        "m",
        "(SELECT * FROM m) AS t",
        "(SELECT time, host, x AS a, total FROM (SELECT time, host, total, a * 1 AS x FROM m) AS s) AS t",
        "named",
        "m JOIN (VALUES ('even'), ('jittered')) AS t (host) USING (host)",
        "(SELECT * FROM m WHERE host = 'even' UNION ALL SELECT * FROM m WHERE host <> 'even') AS t",
        "(SELECT time, 'x' AS host, b AS a, total FROM m UNION ALL SELECT time, host, a AS x, total FROM m) AS t",
    ],
)
def test_first_and_last_in_sql_equal_those_in_influxql(node, database, dialect, others, source):
    for (_, where, in_sql), minutes in zip(ranges(), by_profile(quick=(2, 100), full=(2, 2, 100, 100)), strict=True):
        text = f"SELECT first(a), last(a), last(total) FROM m WHERE {where} GROUP BY time({minutes}m) fill(none)"
        expected = [row[1:] for row in rows(node, database, text)]
        bucket = f"date_bin(INTERVAL '{minutes} minutes', time, TIMESTAMPTZ '1970-01-01 00:00:00Z')"
        last = "last(a ORDER BY time)" if dialect == "duckdb" else "last(a, time)"
        calls = f"first(a, time), {last}, last(total, time) FILTER (WHERE host <> 'x')"
        text = f"SELECT {calls}, {others} FROM {source} WHERE {in_sql} GROUP BY {bucket} ORDER BY {bucket}"
        found = sql(node, "WITH named AS (SELECT * FROM m) " * (source == "named") + text, database, dialect)[0]
        assert [row[:3] for row in found["rows"] if row[:3] != [None] * 3] == expected
        assert found["columns"] == sql(node, text.replace(f"FROM {source}", "FROM m"), "raw", dialect)[0]["columns"]


@pytest.mark.parametrize(
    "text",
    [
        "WITH t AS (FROM one) SELECT count(*), (SELECT sum(b) FROM (SELECT * FROM t)), first(a) FROM t",
        "WITH s AS (FROM one), t AS (FROM s) FROM (WITH s AS (FROM one LIMIT 1) SELECT count(*), first(a) FROM t)",
        "SELECT count(*), sum(b), first(a) FROM (SELECT DISTINCT * FROM one)",
        "SELECT count(*), first(COLUMNS('^(a|b)$')) FROM one",
        "SELECT count(*), sum(x), last(x, t) FROM (SELECT a, time FROM one) AS s (x, t)",
        "SELECT count(*), sum(one.a), last(public.one.a, time) FROM public.one",
        "SELECT count(*), last(x.a, x.time), last(y.b, y.time) FROM one x JOIN one y USING (time, host)",
    ],
)
def test_statements_with_first_and_last_keep_their_meaning(node, text):
    found, raw = (sql(node, text, name)[0] for name in ("d", "raw"))
    assert found["columns"] == raw["columns"]
    assert is_close(found["rows"], raw["rows"])


@pytest.mark.slow_except(database=["old"])
@with_each_format
def test_shown_reading_is_real_next_to_a_difference(node, database):
    bucket = "time_bucket(INTERVAL 30 MINUTE, time)"
    for _, where, in_sql in ranges():
        for read, text, others in (
            (rows, f"SELECT %s FROM m WHERE {where} GROUP BY time(30m)", "derivative(last(total))"),
            (rows, f"SELECT %s FROM (SELECT * FROM m) WHERE {where} GROUP BY time(30m)", "difference(last(total))"),
            (
                sql_rows,
                f"SELECT epoch({bucket}), %s FROM m WHERE {in_sql} GROUP BY {bucket} ORDER BY 1",
                f"last(total) - lag(last(total)) OVER (ORDER BY {bucket})",
            ),
        ):
            for other in (others, "last(total) - first(total)"):
                found = read(node, database, text % f"last(total), {other}")
                for at, alone in enumerate(("last(total)", other), 1):
                    expected = {row[0]: row[1] for row in read(node, database, text % alone) if row[1] is not None}
                    assert {row[0]: row[at] for row in found if row[at] is not None} == expected, (text, other)


@pytest.mark.slow_except(dialect=["duckdb"], database=["old"])
@with_each_format
@pytest.mark.parametrize("dialect", ["duckdb", "postgresql"])
@pytest.mark.parametrize(
    "text",
    [
        "SELECT a FROM m WHERE %s AND host IN ('even', 'jittered') ORDER BY time DESC LIMIT 1",
        "SELECT a FROM (SELECT * FROM m WHERE %s) AS t WHERE a > 0 ORDER BY time DESC, host LIMIT 1",
        "SELECT DISTINCT ON (host) a FROM m WHERE %s AND a > 0 ORDER BY host, time DESC",
        "SELECT DISTINCT first_value(a) OVER (PARTITION BY host ORDER BY time DESC) FROM m WHERE %s",
        "SELECT DISTINCT last(a, time) OVER (PARTITION BY host) FROM m WHERE %s",
        "SELECT first(a), count(*) FROM (SELECT * FROM m WHERE %s ORDER BY time DESC) AS t",
        "SELECT last(a), count(*) FROM (SELECT * FROM m ORDER BY time) AS t WHERE %s",
        "SELECT last(a::numeric)::float8, count(*) FROM m WHERE %s",
        "SELECT last(a, time) OVER () FROM m WHERE %s LIMIT 1",
        "SELECT a, time FROM m WHERE %s AND a IS NOT NULL ORDER BY 2 DESC LIMIT 1",
        "SELECT (SELECT a FROM m WHERE %s AND host <> 'x' ORDER BY time DESC LIMIT 1)",
    ],
)
def test_other_forms_of_last_return_its_point(node, database, dialect, text):
    for _, where, in_sql in ranges():
        found = sql(node, text % in_sql, database, dialect)[0]
        expected = rows(node, database, f"SELECT last(a) FROM m WHERE {where}")[0][1]
        assert [row[0] for row in found["rows"]] == [pytest.approx(expected, abs=0.001 * ("numeric" in text))]


@pytest.mark.slow
@with_each_format
def test_first_and_last_do_not_change_other_aggregates(node, database):
    for _, where, in_sql in ranges():
        for read, text in (
            (rows, f"SELECT sum(a), sum(total), count(a) %s FROM (SELECT * FROM m) WHERE {where}"),
            (sql_rows, f"SELECT 1, sum(a * 1), sum(total), count(a) %s FROM m WHERE {in_sql}"),
            (sql_rows, f"SELECT min(time), max(time), count(DISTINCT host), min(host) %s FROM m WHERE {in_sql}"),
            (sql_rows, f"SELECT 1, 2, 3, max(time) %s FROM m WHERE {in_sql}"),
        ):
            alone, combined = (read(node, database, text % one)[0][:4] for one in ("", ", first(a), last(total)"))
            assert is_close(alone, combined)


@pytest.mark.slow_except(database=["old"])
@with_each_format
def test_difference_of_last_and_first_is_the_increase_of_a_counter(node, database):
    for _, where, in_sql in ranges():
        bucket = "time_bucket(INTERVAL 30 MINUTE, time)"
        for read, text in (
            (rows, f"SELECT last(total) - first(total) FROM m WHERE {where}"),
            (rows, f"SELECT (last(total) - first(total)) / 2 FROM m WHERE {where} GROUP BY time(30m)"),
            (rows, f"SELECT y - x FROM (SELECT first(total) AS x, last(total) * 1 AS y FROM m WHERE {where})"),
            (sql_rows, f"SELECT last(total) - first(total) FROM m WHERE {in_sql}"),
            (sql_rows, f"SELECT {bucket}, last(total) - first(total) FROM m WHERE {in_sql} GROUP BY 1 ORDER BY 1"),
        ):
            found, raw = ([row[-1] for row in read(node, one, text)] for one in (database, "raw"))
            assert found == pytest.approx(raw, rel=0.15, abs=2_000), text


@pytest.mark.slow
@with_each_format
def test_first_and_last_are_real_in_other_dialects(node, database):
    for points, _, in_sql in ranges():
        real = {one["a"] for one in points.values()}
        text = f"SELECT first(a, time), last(a) FROM m WHERE {in_sql}"
        assert real >= set(sql(node, text, database, "postgresql")[0]["rows"][0])
        for rest in (f"FROM m WHERE {in_sql}", f", avg(a) FROM m WHERE {in_sql} GROUP BY date_bin('7 minutes', time)"):
            text = f"SELECT selector_last(a, time)['value'] AS x {rest}"
            found = {row.get("x") for row in node.get("/api/v3/query_sql", q=text, db=database).json} - {None}
            assert found
            assert found <= real


@pytest.mark.slow_except(name=["mode"], database=["old"])
@with_each_format
@pytest.mark.parametrize("name", ["a", *STATES])
def test_short_buckets_have_only_their_own_readings(node, database, name):
    functions = ["first", "last", *(["min", "max"] if name not in ("a", "mode") else [])]
    for (points, where, in_sql), function in zip(itertools.cycle(ranges()), (functions * 2)[:4]):
        found = rows(node, database, f"SELECT {function}({name}) FROM m WHERE {where} GROUP BY time(2m) fill(none)")
        text = (
            f"SELECT epoch(time_bucket(INTERVAL 2 MINUTE, time)), {function}({name}) FROM m WHERE {in_sql} GROUP BY 1"
        )
        for start, value in found + sql_rows(node, database, text):
            assert value in [None, *(one[name] for at, one in points.items() if start <= at < start + 120)]


@pytest.mark.slow_except(names=[("mode",)])
@with_each_format
@pytest.mark.parametrize("names", [*zip(STATES), STATES])
def test_states_are_real_readings(node, database, names):
    for points, where, in_sql in ranges():
        assert_real(rows(node, database, f"SELECT {', '.join(names)} FROM m WHERE {where}"), names, points)
        found = sql_rows(node, database, f"SELECT epoch(time), {', '.join(names)} FROM m WHERE {in_sql}")
        assert_real(found, names, points)


@with_each_format
def test_states_are_real_next_to_estimates(node, database):
    for points, where, in_sql in ranges():
        found = rows(node, database, f"SELECT door, mode, a FROM m WHERE {where}")
        assert_real(found, ["door", "mode"], points)
        assert len(found) == pytest.approx(len(points), abs=2)
        found = sql_rows(node, database, f"SELECT epoch(time), door, mode, a FROM m WHERE {in_sql}")
        assert_real(found, ["door", "mode"], points)


@pytest.mark.slow
@with_each_format
def test_conditions_on_states_select_real_readings(node, database):
    for host, points in POINTS.items():
        for condition in ("door = true", "mode = 'm1'", "relay = 1", "valve > 0.25"):
            name, where = condition.split()[0], f"host = '{host}' AND {condition}"
            expected = {row[0] for row in rows(node, "raw", f"SELECT {name} FROM m WHERE {where}")}
            for found in (
                rows(node, database, f"SELECT {name} FROM m WHERE {where}"),
                sql_rows(node, database, f"SELECT epoch(time), {name} FROM m WHERE {where}"),
            ):
                assert_real(found, [name], points)
                assert {row[0] for row in found} <= expected
            if host == "even":
                assert {row[0] for row in rows(node, database, f"SELECT a FROM m WHERE {where}")} <= expected
        text = f"SELECT epoch(time), CASE WHEN door THEN true ELSE false END FROM m WHERE host = '{host}'"
        assert_real(sql_rows(node, database, text), ["door"], points)
    assert promql(node, "m_relay == 1", database, 60, (START, END))["data"]["result"]


def test_aggregate_with_a_condition_on_lost_transitions_fails(node):
    for text in ("SELECT count(a) FROM m WHERE door = true", "SELECT last(a) FROM m WHERE door = true"):
        assert "needs raw points" in result(node, text, "old")["error"]
        assert "needs raw points" in sql(node, text, "old")[0]["error"]
    assert "needs raw points" in sql(node, "SELECT max(time) FROM m WHERE door", "old")[0]["error"]
    assert "needs raw samples" in promql(node, "count(m_relay == 1)", "old", HOUR, (START, END))["error"]


@pytest.mark.slow_except(tags=["host = 'even' AND"], database=["old"])
@with_each_format
@pytest.mark.parametrize(
    "source",
    ["SELECT * FROM m", "SELECT a FROM m GROUP BY host", "SELECT * FROM (SELECT * FROM m GROUP BY *) GROUP BY *"],
)
@pytest.mark.parametrize("tags", ["host = 'even' AND", "host =~ /e/ AND", "host = 'x' OR", "host != '' AND a > 0 AND"])
def test_condition_on_tags_of_a_subquery_does_not_decide_a_threshold(node, database, source, tags):
    text = f"SELECT count(a) FROM ({source}) WHERE {tags} a > %d"
    assert "needs raw points" in result(node, text % 650, database)["error"]
    assert rows(node, database, text % 100) == rows(node, "raw", text % 100)


@with_each_format
@pytest.mark.parametrize("other", ["count(b)", "sum(b)"])
def test_condition_on_an_aggregate_of_a_subquery_does_not_decide_a_threshold(node, database, other):
    inner = f"SELECT mean(a) AS x, {other} AS y FROM m WHERE {ALL} GROUP BY time(1m)"
    found = result(node, f"SELECT count(x) FROM ({inner}) WHERE y > -1000000 AND x > 650", database)
    assert "needs raw points" in found["error"]


def test_current_summaries_keep_every_regular_reading(node):
    text = f"SELECT {', '.join(STATES)} FROM m WHERE host = 'even'"
    assert rows(node, "d", text) == rows(node, "raw", text)


@pytest.mark.slow_except(name=["door"])
@with_each_format
@pytest.mark.parametrize("name", ["door", "relay", "valve", "code"])
def test_promql_returns_real_samples_of_states(node, database, name):
    for host, points in POINTS.items():
        found = node.get(f"/prometheus/{database}/api/v1/query", query=f'm_{name}{{host="{host}"}}[1d]', time=str(END))
        assert_real([(at, float(text)) for at, text in found.json["data"]["result"][0]["values"]], [name], points)
        (series,) = promql(node, f'm_{name}{{host="{host}"}}', database, 60, (START, END))["data"]["result"]
        for second, value in series["values"]:
            assert value in [points[at][name] for at in range(second - 300, second + 1) if at in points]


@pytest.mark.slow_except(name=["valve"])
@with_each_format
@pytest.mark.parametrize("name", ["relay", "valve", "code", "target"])
def test_sums_and_counts_of_short_buckets_add_up(node, database, name):
    values = [one[name] for points in POINTS.values() for one in points.values()]
    calls, bucket = f"sum({name}), count({name})", "time_bucket(INTERVAL 10 MINUTE, time)"
    for found in (
        rows(node, database, f"SELECT {calls} FROM m WHERE {ALL} GROUP BY time(10m)"),
        sql_rows(node, database, f"SELECT {bucket}, {calls} FROM m GROUP BY 1"),
        sql_rows(node, database, f"SELECT {bucket}, {calls}, avg({name}) FROM m GROUP BY 1"),
        sql_rows(node, database, f"SELECT {bucket}, sum({name} * 1), count({name} * 1) FROM m GROUP BY 1"),
    ):
        assert [sum(row[at] or 0 for row in found) for at in (1, 2)] == pytest.approx([sum(values), len(values)])


@pytest.mark.slow_except(seed=[1])
@pytest.mark.parametrize("seed", range(3))
def test_totals_of_a_switch_have_only_its_values_and_transitions(node, seed):
    rng, name, seconds = random.Random(seed), f"switch{seed}", range(START, START + HOUR, 20)
    series = {}
    for host in range(30):
        flips, first = rng.sample(seconds[1:], 1 + host % 6), rng.randrange(2)
        states = {at: (first + sum(one <= at for one in flips)) % 2 for at in seconds}
        series[host] = {at: {"open": 2 + 3 * on, "up": float(on), "on": bool(on)} for at, on in states.items()}
    lines = [line(f"{name},host={host:02}", old_summary(one), seconds[-1]) for host, one in series.items()]
    history.write(node, lines, "old")
    for field, cast in (("open", ""), ("up", ""), ("on", "::int")):
        text = f"""SELECT host, time_bucket(INTERVAL 20 SECOND, time), sum("{field}"{cast}) FROM {name} GROUP BY ALL"""
        found = sorted(sql_rows(node, "old", text))
        for host, points in series.items():
            values, true = [row[2] for row in found if int(row[0]) == host], [one[field] for one in points.values()]
            assert sorted(values) == sorted(true)
            runs, true_runs = (len(list(itertools.groupby(one))) for one in (values, true))
            assert runs <= true_runs if cast else runs == true_runs
            assert values == true or true_runs > 3


@with_each_format
def test_aggregates_of_whole_states_are_exact(node, database):
    calls = "count(mode), sum(relay), mean(valve), max(code), min(door), max(door), first(mode), last(code)"
    for source in ("m", "(SELECT * FROM m)"):
        text = f"SELECT {calls} FROM {source} WHERE {ALL} GROUP BY time(2h), host"
        assert is_close(*(result(node, text, name).get("series") for name in (database, "raw")))
    for calls in ("count(*), sum(door::int), avg(valve * 2), count(mode), max(code + 1)", "bool_or(door), count(*)"):
        text = f"SELECT date_trunc('hour', time), {calls} FROM m GROUP BY 1 ORDER BY 1"
        assert is_close(*(sql_rows(node, name, text) for name in (database, "raw")))
    for text in ("avg_over_time(m_relay[2h] offset 1s)", "max_over_time(m_code[2h] offset 1s)", "count(m_door)"):
        assert is_close(*(promql(node, text, name, HOUR, (START + HOUR, END))["data"] for name in (database, "raw")))


@pytest.mark.slow_except(name=["mode"])
@with_each_format
@pytest.mark.parametrize("name", STATES)
def test_count_of_transitions_is_true_or_fails(node, database, name):
    lagged = f"SELECT {name} AS x, lag({name}) OVER (PARTITION BY host ORDER BY time) AS y FROM m"
    found, raw = (sql(node, f"SELECT count(*) FROM ({lagged}) WHERE x != y", one)[0] for one in (database, "raw"))
    assert found == raw or (database == "old" and "needs raw points" in found["error"])
    if name not in ("door", "mode"):
        text = f"SELECT count(x) FROM (SELECT difference({name}) AS x FROM m GROUP BY *) WHERE x != 0"
        found, raw = result(node, text, database), result(node, text, "raw")
        assert found.get("series") == raw["series"] or (database == "old" and "needs raw points" in found["error"])


@pytest.mark.slow_except(database=["old"])
@with_each_format
@pytest.mark.parametrize(
    "text",
    [
        *(f"SELECT {one} FROM m WHERE %s" for one in ("a / b", "a * b", "sqrt(a), pow(b, 2)", "abs(b)", "last(*)")),
        "SELECT abs(difference(a)) FROM m WHERE %s",
        "SELECT mean(a) / mean(b), abs(mean(b)) FROM m WHERE %s GROUP BY time(1m)",
        "SELECT non_negative_derivative(mean(a)) FROM m WHERE %s GROUP BY time(1m)",
        "SELECT max(x) FROM (SELECT mean(a) AS x FROM m GROUP BY time(5m), host) WHERE %s",
        "SELECT last(x) FROM (SELECT a / b AS x FROM m GROUP BY host) WHERE %s",
    ],
)
def test_arithmetic_works_on_estimates(node, database, text):
    assert rows(node, database, text % next(ranges())[1])


@with_each_format
@pytest.mark.parametrize(
    "text",
    [
        "SELECT a / b, a * b, sqrt(a), abs(b), greatest(b, 50), least(a, b), nullif(b, 1) FROM m",
        "SELECT CASE WHEN a > 500 THEN 500 ELSE a END, CASE WHEN b = 0 THEN NULL ELSE a / b END FROM m",
        "SELECT time, a FROM m ORDER BY a DESC LIMIT 10",
        "SELECT row_number() OVER (ORDER BY a), door FROM m",
        "SELECT x.a - y.b FROM m x JOIN m y USING (time, host)",
        "SELECT max(x) FROM (SELECT avg(a) AS x FROM m GROUP BY date_trunc('minute', time))",
    ],
)
def test_sql_arithmetic_works_on_estimates(node, database, text):
    assert sql_rows(node, database, text)


@with_each_format
@pytest.mark.parametrize(
    "text",
    [
        "m_a / m_b",
        "sqrt(abs(m_b))",
        "clamp(m_a, 400, 500)",
        "stddev(m_a)",
        "max_over_time(rate(m_total[5m])[1h:1m])",
        "avg_over_time(clamp_min(m_b, 9)[3h:1h])",
    ],
)
def test_promql_arithmetic_works_on_estimates(node, database, text):
    assert promql(node, text, database, HOUR, (START + HOUR, END))["data"]["result"]


@with_each_format
def test_rate_of_last_values_has_no_gaps(node, database):
    text = f"SELECT derivative(last(total), 1s) FROM m WHERE {next(ranges())[1]} GROUP BY time(5m)"
    found, raw = (np.array(rows(node, name, text)) for name in (database, "raw"))
    assert found.mean(axis=0) == pytest.approx(raw.mean(axis=0), rel=0.05)
    assert len(found) == len(raw)


def test_fields_with_different_points_are_combined_in_their_stored_point(node):
    assert rows(node, "old", "SELECT a / b FROM gaps") == [[START + 19, 20.5 / 21]]
    assert "needs raw points" in result(node, "SELECT sum(x) FROM (SELECT a + b AS x FROM gaps)", "old")["error"]


@with_each_format
def test_estimated_points_are_not_stored(node, database):
    assert "would store estimated points" in result(node, "SELECT a / b INTO copy FROM m", database)["error"]
