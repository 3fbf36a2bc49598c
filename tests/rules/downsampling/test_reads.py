"""InfluxQL, SQL, PromQL, exports and backups of downsampled data, compared with a database of the raw points."""

import json
from pathlib import Path

import pytest

from tests.inprocess.cluster import InProcessCluster
from tests.inprocess.programs import run_cli
from tests.live.backup.programs import must_run, run
from tests.rules.downsampling import history
from tests.rules.downsampling.history import DAY, END, HOUR, RAW_FROM, START, is_close, promql, result, sql, warning

ALL = f"time >= {START}s AND time < {END}s"
DAILY = f"SELECT count(*), mean(*), stddev(v), min(v), first(*) FROM m WHERE {ALL} GROUP BY time(1d), *"
SQL_SYNTAX = Path(__file__).with_name("sql_syntax.txt").read_text().splitlines()


@pytest.fixture(scope="module")
def node(tmp_path_factory):
    with InProcessCluster(tmp_path_factory.mktemp("downsampled")) as cluster:
        nodes = history.grow(cluster, 2)
        for database in ("d", "raw"):
            history.create(nodes[0], database=database)
            history.write_regular(nodes[0], database)
        history.downsample(*nodes)
        yield nodes[0]


@pytest.mark.parametrize(
    "rest",
    [
        f"time >= {START + 600}s",
        f"time <= {START + DAY}s",
        f"{ALL} GROUP BY time(90m)",
        f"{ALL} GROUP BY time(1d, 10m)",
        f"{ALL} GROUP BY time(1d) tz('Asia/Kolkata')",
    ],
)
def test_boundary_inside_an_interval_has_a_warning(node, rest):
    assert "is an estimate" in warning(result(node, f"SELECT mean(v) FROM m WHERE {rest}"))


@pytest.mark.parametrize(
    "text",
    [
        "SELECT percentile(v, 95) FROM m WHERE %s",
        "SELECT mean(v), median(v) FROM m WHERE %s",
        "SELECT top(v, 3) FROM m WHERE %s",
        "SELECT count(distinct(total)) FROM m WHERE %s",
        "SELECT elapsed(v) FROM m WHERE %s",
        "SELECT max(v), total FROM m WHERE %s",
        "SELECT count(v) FROM m WHERE v > 29.99 AND %s",
        "SELECT sum(v::integer) FROM m WHERE %s",
        "SELECT sum(x) FROM (SELECT difference(v) AS x FROM m GROUP BY *) WHERE x > 0 AND %s",
        "SELECT sum(x) FROM (SELECT abs(difference(v)) AS x FROM m GROUP BY *) WHERE %s",
        "SELECT percentile(x, 95) FROM (SELECT mean(v) AS x FROM m GROUP BY time(5m)) WHERE %s",
    ],
)
def test_misleading_query_fails_only_on_downsampled_data(node, text):
    assert "needs raw points" in result(node, text % ALL)["error"]
    recent = text % f"time >= {RAW_FROM}s AND time < {END}s"
    assert is_close(result(node, recent), result(node, recent, "raw"))


@pytest.mark.parametrize("function", ["non_negative_difference", "difference"])
@pytest.mark.parametrize("field", ["total", "v"])
def test_counter_increases_are_unchanged(node, function, field):
    text = f"SELECT sum(x) FROM (SELECT {function}({field}) AS x FROM m GROUP BY *) WHERE {ALL} GROUP BY time(1h), *"
    assert is_close(result(node, text)["series"], result(node, text, "raw")["series"])


@pytest.mark.parametrize("start", [START + 2 * DAY, RAW_FROM])
def test_earlier_bucket_of_a_transformation_has_a_warning(node, start):
    times = f"time >= {start + 19 * HOUR}s AND time < {start + 21 * HOUR}s"
    text = f"SELECT moving_average(sum(v), 3) FROM m WHERE {times} GROUP BY time(1d) tz('Asia/Kolkata')"
    assert "is an estimate" in warning(result(node, text))


def test_cumulative_sum_includes_the_removed_points(node):
    found, raw = (node.rows("SELECT cumulative_sum(total) FROM m WHERE host = 'a'", db=name) for name in ("d", "raw"))
    assert len(found) > 100
    assert found[59::60] == raw[59::60]


# --- SQL


@pytest.mark.slow_except(dialect=["postgresql"])
@pytest.mark.parametrize("dialect", ["duckdb", "postgresql"])
@pytest.mark.parametrize(
    "text",
    [
        "SELECT count(*) FROM m",
        (
            "SELECT date_trunc('day', time), host, count(*), count(v), sum(total), avg(v), min(v), max(total) FROM m "
            "GROUP BY 1, 2 ORDER BY 1, 2"
        ),
        (
            "SELECT date_bin_gapfill('1 day', time), host, count(v), locf(avg(v)), interpolate(max(v)) FROM m "
            "WHERE time >= '2024-03-27' AND time < '2024-04-08' GROUP BY 1, 2"
        ),
        "SELECT date_trunc('month', time), avg(v) FROM m WHERE host = 'a' GROUP BY 1 ORDER BY 1",
        "SELECT date_trunc('day', time AT TIME ZONE 'Europe/Berlin'), avg(v) FROM m GROUP BY 1 ORDER BY 1",
        "SELECT stddev(v) FROM m WHERE time >= '2024-04-02'",
    ],
)
def test_sql_aggregates_are_unchanged(node, text, dialect):
    (found, warned), (raw, _) = (sql(node, text, database, dialect) for database in ("d", "raw"))
    assert "error" not in found
    assert is_close(found, raw)
    assert not warned


@pytest.mark.slow_except(number=[0])
@pytest.mark.parametrize("number", range(len(SQL_SYNTAX)))
def test_sql_syntax_has_the_same_result(node, number):
    """For much of this syntax, the parser generates calls that have no position in the text."""
    (found, _), (raw, _) = (sql(node, SQL_SYNTAX[number], database) for database in ("d", "raw"))
    assert raw["rows"]
    assert is_close(found, raw), found


@pytest.mark.parametrize(
    ("call", "name"),
    [
        ("percentile_cont(0.9) WITHIN GROUP (ORDER BY v)", "percentile_cont"),
        ("percentile_disc(0.9) WITHIN GROUP (ORDER BY v::numeric)", "percentile_disc"),
        ("mode() WITHIN GROUP (ORDER BY total)", "mode"),
        ("stddev(DISTINCT total)", "stddev"),
        ("stddev(DISTINCT v)", "stddev"),
        ("avg(DISTINCT total)", "avg"),
        ("array_agg(v ORDER BY time)", "array_agg"),
        ("max(v::numeric + total)", "max"),
    ],
)
def test_error_of_the_postgresql_dialect_names_the_written_function(node, call, name):
    error = sql(node, f"SELECT 'é', {call} FROM m", dialect="postgresql")[0]["error"]
    assert error.startswith(f"{name}() ") and "needs raw points" in error


@pytest.mark.parametrize(
    ("dialect", "calls"),
    [
        ("duckdb", "stddev(total), variance(total)"),
        ("postgresql", "stddev(total), variance(total), var_pop(total), avg(total)"),
        ("postgresql", "stddev_pop(total * 1.5), max(total / 2.5)"),
        ("postgresql", "avg(v::numeric), stddev(v::numeric), min(v::numeric)"),
    ],
)
def test_statistics_of_whole_intervals_are_unchanged(node, dialect, calls):
    rest = f"FROM m WHERE time < to_timestamp({START + 9 * HOUR}) GROUP BY 1, 2 ORDER BY 1, 2"
    text = f"SELECT floor(extract(epoch FROM time) / 3600) * 3600, host, {calls} {rest}"
    found, raw = (sql(node, text, database, dialect)[0] for database in ("d", "raw"))
    assert len(raw["rows"]) == 18 and is_close(found, raw), found


@pytest.mark.parametrize("name", ["first", "last", "min", "max"])
def test_values_of_influxdb3_selectors_are_unchanged(node, name):
    text = f"SELECT selector_{name}(v, time){{}} AS x FROM m GROUP BY host, date_bin('1 day', time) ORDER BY 1"
    found = node.get("/api/v3/query_sql", q=text.format("['value']"), db="d").json
    raw = node.get("/api/v3/query_sql", q=text.format(""), db="raw").json
    assert found == [{"x": row["x"]["value"]} for row in raw]


@pytest.mark.parametrize(
    "text",
    [
        "SELECT * FROM m",
        "SELECT lag(v) OVER (ORDER BY time) FROM m",
    ],
)
def test_sql_rows_have_a_warning(node, text):
    found, warned = sql(node, text)
    assert "is an estimate" in warned, found
    assert "__summary" not in json.dumps(found)


@pytest.mark.parametrize(
    "text",
    [
        "SELECT median(v) FROM m",
        "SELECT wavg(v, total) FROM m",
        "SELECT count(*) FROM m WHERE v > 10",
    ],
)
def test_sql_aggregate_of_rows_fails(node, text):
    assert "needs raw points" in sql(node, text)[0]["error"]


@pytest.mark.parametrize("zone", ["Asia/Kolkata", "asia/kolkata"])
def test_sql_days_with_a_fractional_offset_are_not_silently_wrong(node, zone):
    found, warned = sql(node, f"SELECT date_trunc('day', time AT TIME ZONE '{zone}'), avg(v) FROM m GROUP BY 1")
    assert "is downsampled" in (warned or found["error"])


# --- PromQL


@pytest.mark.parametrize(
    "text",
    [
        "m_v",
        "m_on",
        "timestamp(m_v)",
        *(f"{name}(m_total[1h1s])" for name in ("increase", "rate")),
        "sum(increase(m_total[1d] offset 1s))",
        "delta(m_v[2h1s])",
        "avg_over_time(m_on[1h])",
        *(f"{name}_over_time(m_v[3h])" for name in ("avg", "sum", "count", "last")),
        *(f"{name}_over_time(m_v[3h] offset 1s)" for name in ("min", "max", "first")),
    ],
)
def test_promql_over_whole_intervals_is_unchanged(node, text):
    found, raw = promql(node, text), promql(node, text, "raw")
    assert "downsampled to 1h" in found["warnings"][0]
    assert raw["data"]["result"]
    assert is_close(found["data"], raw["data"])


def test_short_promql_windows_have_no_gaps(node):
    found, raw = (
        promql(node, "sum(rate(m_total[5m]))", name, 300)["data"]["result"][0]["values"] for name in ("d", "raw")
    )
    assert dict(found).keys() == dict(raw).keys()
    assert sum(dict(found).values()) == pytest.approx(sum(dict(raw).values()), rel=0.02)


@pytest.mark.parametrize("text", ["quantile_over_time(0.9, m_v[1d])", "avg_over_time((m_v > bool 10)[3h:1m])"])
def test_misleading_promql_fails(node, text):
    assert "needs raw samples" in promql(node, text)["error"]


# --- copies


@pytest.mark.slow
def test_select_into_copies_whole_summaries_or_fails(node):
    history.create(node, database="copied")
    assert "would store estimated points" in result(node, "SELECT v INTO copied..m FROM m GROUP BY *")["error"]
    assert warning(result(node, f"SELECT * INTO copied..cut FROM m WHERE time > {START + 600}s GROUP BY *"))
    assert not warning(result(node, "SELECT * INTO copied..m FROM m GROUP BY *"))
    assert is_close(result(node, DAILY, "copied"), result(node, DAILY, "raw"))
    assert "is an estimate" in warning(result(node, "SELECT v FROM m", "copied"))
    assert "downsampled time range" in result(node, "SELECT * INTO copied..m FROM m GROUP BY *", "raw")["error"]


def test_summary_is_not_stored_across_shard_groups(node):
    node.rows("CREATE DATABASE uneven WITH SHARD DURATION 90m")
    found = result(node, f"SELECT * INTO uneven..m FROM m WHERE time < {START + 3 * HOUR}s GROUP BY *")
    assert "crosses the boundary between two shard groups" in found["error"]


@pytest.mark.parametrize("minute", ["00", "30"])
def test_export_warns_if_a_bound_divides_an_interval(node, tmp_path, minute):
    done = run_cli(
        "export", "-host", node.address, "-database", "d", "-to", f"2024-03-29T01:{minute}:00Z", tmp_path / "x"
    )
    assert (done.returncode, "cannot be divided" in done.stdout + done.stderr) == (0, minute == "30")


@pytest.mark.parametrize("form", ["parquet", "csv", "lines"])
@pytest.mark.slow
def test_export_and_import_keep_the_aggregates(node, cluster, tmp_path, form):
    (target,) = cluster.grow(1)
    path = tmp_path / "export"
    for words in (
        ("export", "-host", node.address, "-database", "d", "-format", form, path),
        ("import", "-host", target.address, path),
    ):
        done = run_cli(*words)
        assert done.returncode == 0, done.stdout + done.stderr
    assert is_close(result(target, DAILY), result(node, DAILY, "raw"))


@pytest.mark.slow
def test_restore_keeps_downsampled_ranges_apart_from_raw_points(node, tmp_path):
    must_run("backup", "-host", node.address, "-database", "d", tmp_path)
    restore = ("restore", "-host", node.address, "-database", "d", "-newdb")
    assert "DOWNSAMPLE TO 1h" in must_run(*restore, "restored", tmp_path)
    assert node.write(f"m,host=a v=1 {START}", db="restored", precision="s").status == 400
    history.create(node, database="occupied")
    history.write_regular(node, "occupied")
    rejected = run(*restore, "occupied", tmp_path)
    assert rejected.code == 1
    assert "another resolution" in rejected.output
    for database in ("restored", "occupied"):
        assert is_close(result(node, DAILY, database), result(node, DAILY, "raw"))


@pytest.mark.slow
def test_import_from_a_running_node_keeps_the_aggregates(node, cluster):
    (target,) = cluster.grow(1)
    done = run_cli("-host", target.address, "import", "-database", "d", f"http://{node.address}")
    assert done.returncode == 0, done.stdout + done.stderr
    assert is_close(result(target, DAILY), result(node, DAILY, "raw"))
