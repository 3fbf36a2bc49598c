"""The queries of typical dashboards, with short buckets and unaligned ranges, compared with the raw points."""

import numpy as np
import pytest

from tests.inprocess.cluster import InProcessCluster
from tests.query.downsampling import signals
from tests.rules.downsampling import history
from tests.rules.downsampling.history import DAY, HOUR, RAW_FROM, is_close, promql, result, sql, warning

FIRST, SIZE = RAW_FROM - 2 * DAY, 2 * 8640 + 360
LOW, HIGH = FIRST + 5 * HOUR + 437, FIRST + DAY + 5 * HOUR + 437
RANGE = f"time >= {LOW}s AND time <= {HIGH}s"
HOURS = f"time >= {FIRST + HOUR}s AND time < {FIRST + 30 * HOUR}s"
MINUTES = f"time >= {FIRST + 600}s AND time < {FIRST + 2400}s"
SQL_RANGE = f"time BETWEEN to_timestamp({LOW}) AND to_timestamp({HIGH})"
with_each_dialect = pytest.mark.parametrize("dialect", ["duckdb", "postgresql"])


def lines():
    for number, host in enumerate("ab"):
        rng = np.random.default_rng(number)
        values = signals.measurements(rng, SIZE) | signals.states(rng, SIZE)
        names = "noise", "solar", "grid", "glitch", "restarted", "uniform", "code", "flag", "text"
        line = f'm,host={host} v=%r,solar=%r,grid=%r,glitch=%r,bytes=%di,n=%di,code=%di,flag=%r,text="%s" %d'
        seconds = range(FIRST, FIRST + 10 * SIZE, 10)
        yield from (line % row for row in zip(*(values[name].tolist() for name in names), seconds, strict=True))
    for name in ("exempt", "single"):
        yield from (f"{name},host=c value={rng.random()} {second}" for second in seconds[:8000])
    yield from (f"jittered v={9 + rng.random()} {second + rng.integers(3)}" for second in seconds[:3000])
    yield from (f"m,host=sparse v={second % 7} {second}" for second in seconds[::500])


@pytest.fixture(scope="module")
def node(tmp_path_factory):
    with InProcessCluster(tmp_path_factory.mktemp("dashboards")) as cluster:
        nodes = history.grow(cluster, 2)
        for database in ("d", "raw"):
            history.create(nodes[0], database=database)
            history.write(nodes[0], lines(), database)
        nodes[0].rows(f"ALTER RETENTION POLICY autogen ON d {history.clause()} EXCEPT /^ex/")
        history.wait_finished(*nodes)
        yield nodes[0]


def assert_same_chart(found, raw):
    """Compare rows that start with a time. They must have the same gaps, and levels within 5 %."""
    assert [row[0] for row in found] == [row[0] for row in raw]
    found, raw = (np.array([row[1:] for row in rows], float) for rows in (found, raw))
    assert (np.isnan(found) == np.isnan(raw)).all()
    np.testing.assert_allclose(
        np.nansum(found, axis=0),
        np.nansum(raw, axis=0),
        rtol=0.05,
    )


def both(node, text):
    found, raw = result(node, text), result(node, text, "raw")
    assert "series" in raw, raw
    assert "series" in found, found
    return found, raw


@pytest.mark.parametrize(
    "text",
    [
        *(
            f"SELECT {calls} FROM m WHERE {RANGE} GROUP BY host, time({bucket}) tz('Asia/Kolkata')"
            for bucket in ("5s", "1m", "25m", "1d")
            for calls in (
                "mean(solar), sum(n), count(v), min(v), max(v), spread(bytes)",
                "non_negative_derivative(mean(bytes), 1s), median(bytes)",
                "integral(solar, 1h), mean(v)",
            )
        ),
        f"SELECT stddev(v), last(code), median(code) FROM m WHERE {RANGE} GROUP BY time(5m), host fill(0)",
        f"SELECT last(bytes), last(code) FROM m WHERE {RANGE} GROUP BY host",
        f"SELECT mean(v), sum(v), count(v) FROM m WHERE {MINUTES}",
        f"SELECT v, n, code FROM m WHERE {RANGE} GROUP BY host",
        f"SELECT v, code FROM m WHERE time >= {FIRST + 600}s GROUP BY host LIMIT 500",
        f"SELECT v FROM m WHERE {RANGE} AND host = 'a' ORDER BY time DESC LIMIT 500",
        f"SELECT sum(grid) FROM m WHERE {RANGE} AND grid < 0 GROUP BY time(1m)",
        f"SELECT max(kw) FROM (SELECT 1 - v / 100 AS kw FROM m) WHERE {RANGE} GROUP BY time(2m), host",
        f"SELECT integral(x) FROM (SELECT abs(grid) AS x FROM m) WHERE {RANGE} GROUP BY host",
        f"SELECT sum(x) FROM (SELECT mean(solar) AS x FROM m GROUP BY time(1m)) WHERE {RANGE} GROUP BY time(1d)",
        f"SELECT max(x) FROM (SELECT mean(solar) AS x FROM m GROUP BY time(5m), *) WHERE {RANGE} GROUP BY time(5m)",
    ],
)
def test_chart_keeps_its_level_and_its_gaps(node, text):
    found, raw = both(node, text)
    assert "is an estimate" in warning(found)
    for one, other in zip(found["series"], raw["series"], strict=True):
        if not is_close(one, other):
            assert_same_chart(one["values"], other["values"])


@pytest.mark.parametrize(
    "text",
    [
        f"SELECT integral(solar, 1h), integral(n) FROM m WHERE {HOURS} GROUP BY time(2h), host",
        f"SELECT mean(glitch), count(v) FROM m WHERE glitch < 30000 AND {HOURS} GROUP BY time(1h)",
        f"SELECT mean(solar) FROM m WHERE text = 'on' AND flag = false AND v * 2 < bytes + 1000 AND {HOURS}",
        "SELECT glitch FROM m WHERE glitch > 30000",
        f"SELECT median(value), percentile(value, 9) FROM exempt WHERE value > 0.5 AND {MINUTES}",
        f"SELECT median(v) FROM m WHERE host = 'sparse' AND v > 2 AND {RANGE} GROUP BY time(7m)",
        "SELECT count(v) FROM m WHERE (host = 'sparse' AND v < 50) OR v > 1000",
        f"SELECT last(v) FROM m WHERE time > {LOW}s GROUP BY host",
        "SELECT last(v), last(n) FROM m WHERE v > 60 GROUP BY host",
        "SELECT * FROM m WHERE v > 60 ORDER BY time DESC LIMIT 5",
        "SELECT * FROM single ORDER BY time DESC LIMIT 1",
        f"SHOW SERIES WHERE {MINUTES}",
        f"SHOW TAG VALUES WITH KEY = host WHERE {MINUTES}",
        f"SHOW TAG KEYS WHERE {MINUTES}",
    ],
)
def test_exact_result_has_no_warning(node, text):
    found, raw = both(node, text)
    assert is_close(found, raw), (found, raw)


@pytest.mark.parametrize(
    "text",
    [
        f"SELECT first(v), last(v) FROM m WHERE time >= {FIRST + HOUR - 15}s AND time <= {FIRST + DAY}s GROUP BY host",
        f"SELECT text, flag, code FROM m WHERE {RANGE} GROUP BY host",
        f"SELECT count(code), mode(text) FROM m WHERE code = 2 AND {RANGE} GROUP BY time(10m)",
        f"SELECT count(grid), sum(grid), min(grid) FROM m WHERE grid <= 0 AND {HOURS} GROUP BY time(1h)",
        f"SELECT max(kw) FROM (SELECT solar / 1000 AS kw FROM m) WHERE kw < 30 AND {HOURS}",
        f"SELECT sum(x) FROM (SELECT difference(bytes) AS x FROM m GROUP BY *) WHERE x > 0 AND {HOURS}",
    ],
)
def test_states_signs_and_totals_are_unchanged(node, text):
    found, raw = both(node, text)
    assert is_close(found["series"], raw["series"])


@pytest.mark.parametrize(
    "text",
    [
        "SELECT mean(v) FROM m WHERE grid > 0 AND %s",
        "SELECT mean(v) FROM m WHERE code = 1 AND %s",
        "SELECT v FROM m WHERE v > 60 AND %s",
        "SELECT count(x) FROM (SELECT v * 2 AS x FROM m) WHERE x > 120 AND %s",
        "SELECT mean(x) FROM (SELECT grid * n AS x FROM m) WHERE %s",
        "SELECT min(grid) FROM m WHERE grid > 0 AND %s",
        "SELECT mean(x) FROM (SELECT pow(grid, 2) AS x FROM m) WHERE %s",
        "SELECT max(x) FROM (SELECT v + n AS x FROM m) WHERE %s",
        "SELECT sum(x) FROM (SELECT non_negative_derivative(mean(v)) AS x FROM m GROUP BY time(1m)) WHERE %s",
    ],
)
def test_unknown_result_is_an_error(node, text):
    assert "needs raw points" in result(node, text % RANGE)["error"]


@pytest.mark.slow
@with_each_dialect
@pytest.mark.parametrize(
    "calls",
    [
        "avg(solar), min(v), max(v), count(*)",
        "avg(solar / 1000), max(v * 1.8 + 32), sum(n * 8), round(avg(v)::numeric, 1), count(*)",
        "stddev(v), last(code, time), avg(v * solar)",
        "sum(CASE WHEN grid < 0 THEN -grid ELSE 0 END), avg(greatest(grid, 0)), avg(solar / nullif(v, 0))",
        "count(*) FILTER (WHERE code = 1), max(bytes) - min(bytes)",
    ],
)
def test_sql_chart_keeps_its_level_and_its_gaps(node, calls, dialect):
    for condition in ("host = 'a'", "host = 'a' AND v IS NOT NULL AND glitch < 30000"):
        bucket = "floor(extract(epoch FROM time) / 300) * 300"
        text = f"SELECT {bucket}, {calls} FROM m WHERE {SQL_RANGE} AND {condition} GROUP BY 1 ORDER BY 1"
        (found, warned), (raw, _) = (sql(node, text, name, dialect) for name in ("d", "raw"))
        assert "is an estimate" in warned, found
        assert_same_chart(found["rows"], raw["rows"])


@pytest.mark.slow_except(is_silent=[True], dialect=["duckdb"])
@with_each_dialect
@pytest.mark.parametrize(
    ("text", "is_silent"),
    [
        ("SELECT host, max(time), last(v) FROM m GROUP BY 1 ORDER BY 1", True),
        ("SELECT time, v FROM m WHERE host = 'a' ORDER BY time DESC LIMIT 10", True),
        ("SELECT count(*), avg(v) FROM m WHERE glitch < 30000", True),
        ("SELECT count(*), avg(v) FROM m WHERE solar IS NOT NULL", True),
        ("SELECT count(DISTINCT v) FROM m WHERE host = 'sparse'", True),
        ("SELECT count(DISTINCT v) FROM m WHERE host LIKE '_par%' AND v < 50", True),
        ("SELECT count(DISTINCT v) FROM m WHERE host ~ 'sp.*'", True),
        (f"SELECT DISTINCT host FROM single WHERE time < to_timestamp({FIRST + 600})", False),
        ("SELECT host, stddev(v), stddev(grid), first(v), min(time), sum(n * 2) FROM m GROUP BY 1 ORDER BY 1", False),
        ("SELECT text, avg(v), count(DISTINCT code) FROM m GROUP BY 1 ORDER BY 1", False),
        ("SELECT time, v FROM m ORDER BY v DESC LIMIT 1", False),
        (
            "SELECT sum(greatest(d, 0)) FROM (SELECT bytes - lag(bytes) OVER (ORDER BY host, time) d FROM m) t",
            False,
        ),
    ],
)
def test_sql_result_is_unchanged(node, text, is_silent, dialect):
    (found, warned), (raw, _) = (sql(node, text, name, dialect) for name in ("d", "raw"))
    assert "rows" in raw, raw
    assert is_close(found, raw), found
    # The translation renames the columns, so the rule for queries of only the last points does not recognize it.
    assert not (warned and is_silent) or (dialect == "postgresql" and "last(v)" in text)


@with_each_dialect
@pytest.mark.parametrize(
    "text",
    [
        "SELECT percentile_cont(0.9) WITHIN GROUP (ORDER BY v) FROM m",
        "SELECT sum(CASE WHEN v > 60 THEN 1 ELSE 0 END) FROM m",
        "SELECT avg(v) FILTER (WHERE grid > 0) FROM m",
        "WITH t (x) AS (SELECT v * 2 FROM m) SELECT count(*) FROM t WHERE x BETWEEN 90 AND 100",
        "SELECT floor(v / 10), count(*) FROM m GROUP BY 1",
        "SELECT code, avg(v) FROM m GROUP BY 1",
        "SELECT sum((grid > 0)::int * v) FROM m",
        "SELECT avg(greatest(v, 60)) FROM m",
        "SELECT count(a.v) FROM jittered a JOIN m USING (time)",
        "SELECT time, sum(v) FROM jittered GROUP BY 1",
        "SELECT count(DISTINCT v) FROM m WHERE host LIKE '%a%'",
        "SELECT count(DISTINCT v) FROM m WHERE host LIKE 's%e' OR host LIKE '_'",
        "SELECT corr(v, n) FROM m",
    ],
)
def test_unknown_sql_result_is_an_error(node, text, dialect):
    assert "needs raw points" in str(sql(node, text, "d", dialect)[0])


@pytest.mark.slow_except(text=["m_code == 0"])
@pytest.mark.parametrize(
    "text",
    [
        "m_solar",
        "m_code == 0",
        "m_grid < 0",
        "m_glitch < 30000",
        "clamp_min(m_grid, 0)",
        "changes(m_flag[10m])",
        "rate(m_bytes[1m])",
        "max_over_time(m_v[2m])",
        "stddev_over_time(m_v[5m])",
        "avg_over_time(rate(m_bytes[1m])[30m:1m])",
    ],
)
def test_promql_chart_keeps_its_level_and_its_gaps(node, text):
    found, raw = (promql(node, text, name, 20, (LOW, HIGH)) for name in ("d", "raw"))
    assert found.get("warnings"), found
    for one, other in zip(found["data"]["result"], raw["data"]["result"], strict=True):
        assert_same_chart(one["values"], other["values"])


@pytest.mark.parametrize(
    "text",
    [
        "m_v > 60",
        'count_values("v", m_v)',
        "m_v * 2 > 2 * 60",
        "quantile_over_time(0.9, rate(m_bytes[1m])[1d:1m])",
    ],
)
def test_unknown_promql_result_is_an_error(node, text):
    assert "needs raw samples" in promql(node, text)["error"]


@pytest.mark.parametrize("match", [{}, {"match[]": "single"}, {"match[]": "m_v"}])
@pytest.mark.parametrize("start", [FIRST + 600, FIRST + 80_100])
def test_label_values_inside_an_interval_are_unchanged(node, match, start):
    times = {"start": str(start), "end": str(start + 100)}
    found, raw = (node.get(f"/prometheus/{name}/api/v1/label/host/values", **match, **times) for name in ("d", "raw"))
    assert found.json == raw.json


@with_each_dialect
def test_refreshed_sql_panels_read_summaries_like_workers(node, dialect):
    def answered():
        return node.rows("SHOW STATS FOR 'sql'")[0][0]

    before, warnings, rng = answered(), set(), np.random.default_rng(88)
    shapes = (("hour", "avg(v), count(*)"), ("minute", "avg(v)"), ("minute", "sum(n), max(code)"), ("day", "min(v)"))
    for unit, calls in shapes:
        for host, step in (("a", HOUR), ("b", HOUR), ("sparse", 437), ("a", 437), ("unknown", 60)):
            first, last = sorted(FIRST + step * rng.choice(50 * HOUR // step, 2, replace=False))
            text = (
                f"SELECT date_trunc('{unit}', time), {calls} FROM m WHERE host = '{host}' AND "
                f"time >= '{np.datetime64(int(first), 's')}Z' AND time < '{np.datetime64(int(last), 's')}Z' "
                "GROUP BY 1 ORDER BY 1"
            )
            found, plain = (sql(node, one, dialect=dialect) for one in (text, f"{text} -- only a worker runs this"))
            assert is_close(found[0], plain[0]) and found[1] == plain[1], text
            warnings.add(bool(found[1]))
    assert answered() >= before + 8 and warnings == {True, False}
