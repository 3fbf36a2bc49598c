"""``date_bin`` and ``date_bin_gapfill`` agree with InfluxQL and with the calendar, in every dialect."""

import calendar
import itertools
import random
from collections import Counter
from datetime import UTC, datetime, timedelta
from zoneinfo import ZoneInfo

import psycopg
import pytest

from tests.helpers.examples import by_profile
from tests.inprocess.cluster import InProcessCluster
from tests.live.daemons import free_port

EPOCH = datetime(1970, 1, 1, tzinfo=UTC)
BIN = "date_bin_gapfill(INTERVAL '1 second', time)"
RANGE = "FROM s WHERE time >= '1970-01-01T00:00:00Z' AND time < '1970-01-01T00:00:05Z'"
DAYS = sorted(random.Random(1).sample(range(-900, 900), 25))


@pytest.fixture(scope="module")
def node(tmp_path_factory):
    with InProcessCluster(tmp_path_factory.mktemp("gaps")) as cluster:
        daemon = cluster.add(pgsql_port=free_port()).start()
        daemon.rows("CREATE DATABASE d WITH SHARD DURATION 1000d")
        source = random.Random(58)
        lines = [
            f"m{source.choice([',host=a', ',host=b', ''])} v={source.random()} {time}"
            for time in source.sample(range(-3000, 3000, 10), 60)
        ]
        lines += ["s,host=a,rack=x v=1,n=9i 1", "s,host=a,rack=y v=5,n=2i 3"]
        lines += ["holes v=1 0", "holes w=1 2", "holes v=5 4", *(f"far v=1 {day * 86400 + 86399}" for day in DAYS)]
        assert daemon.write("\n".join(lines), db="d", precision="s").status == 204
        yield daemon
        assert "Traceback" not in daemon.log


@pytest.fixture(scope="module", params=["duckdb", "postgresql"])
def session(node, request):
    options = f"-c TimeZone=Europe/Berlin -c dsdb.dialect={request.param}"
    address = {"host": node.host, "port": node.pgsql_port, "dbname": "d", "user": "u"}
    with psycopg.connect(**address, autocommit=True, cursor_factory=psycopg.RawCursor, options=options) as opened:
        yield opened


@pytest.mark.slow
@pytest.mark.parametrize("seed", range(by_profile(quick=2, full=6)))
def test_filling_matches_influxql(node, session, seed):
    source = random.Random(seed)
    width = source.choice([60, 70, 300])
    low, high = (EPOCH + timedelta(seconds=sign * source.randrange(9, 40) * width // 2) for sign in (-1, 1))
    where = (
        f"time {source.choice(['>', '>='])} '{low.isoformat()}' AND time {'<='[: 1 + seed % 2]} '{high.isoformat()}'"
    )
    text = (
        f"SELECT date_bin_gapfill('{width} seconds', time) AS t, host, avg(v), locf(avg(v)), interpolate(avg(v)), "
        f"count(v) FROM m WHERE {where} GROUP BY t, host"
    )
    rows = session.execute(text).fetchall()
    for index, (call, fill) in enumerate([("mean", "null"), ("mean", "previous"), ("mean", "linear"), ("count", 0)], 2):
        query = f"SELECT {call}(v) FROM m WHERE {where} GROUP BY time({width}s), host fill({fill})"
        series = node.get("/query", q=query, db="d", epoch="s").json["results"][0]["series"]
        expected = {(time, one["tags"]["host"]): value for one in series for time, value in one["values"]}
        assert len(rows) == len(expected)
        assert {(row[0].timestamp(), row[1] or ""): row[index] for row in rows} == pytest.approx(expected)
    linear = pytest.approx([row[4] for row in rows])
    assert [row[4] for row in node.get("/sql", q=text, db="d").json["rows"]] == linear
    assert [row.get("interpolate(avg(m.v))") for row in node.get("/api/v3/query_sql", q=text, db="d").json] == linear


@pytest.mark.slow
@pytest.mark.parametrize(
    ("width", "days", "months"), [("1 day", 1, 0), ("1 day 12 hours", 1.5, 0), ("1 week", 7, 0), ("5 months", 0, 5)]
)
def test_buckets_start_at_the_epoch_in_utc(session, width, days, months):
    starts = [
        datetime(1970 + step * months // 12, step * months % 12 + 1, 1, tzinfo=UTC) + timedelta(step * days)
        for step in range(-1000, 1000)
    ]
    times = [EPOCH + timedelta(day, 86399) for day in DAYS]
    buckets = [(start, end) for start, end in itertools.pairwise(starts) if end > times[0] and start <= times[-1]]
    expected = [(start, sum(start <= time < end for time in times)) for start, end in buckets]
    rest = f"('{width}', time), count(*) FROM far WHERE time BETWEEN $1 AND $2 GROUP BY 1 ORDER BY 1"
    for name, rows in (("date_bin_gapfill", expected), ("date_bin", [row for row in expected if row[1]])):
        found = session.execute(f"SELECT {name}{rest}", [times[0], times[-1].isoformat()])
        assert [(time.astimezone(UTC), count) for time, count in found] == rows


@pytest.mark.slow_except(months=[1], origin=["2001-01-01 00:00Z"])
@pytest.mark.parametrize("zone", ["UTC", "Europe/Berlin", "America/New_York"])
@pytest.mark.parametrize("origin", ["1970-01-15", "2020-01-31", "2001-03-01", "1960-02-29 12:30", "2001-01-01 00:00Z"])
@pytest.mark.parametrize("months", [1, 5, 12])
def test_months_are_counted_from_the_origin(node, zone, origin, months):
    first = datetime.fromisoformat(origin)
    starts = []
    for step in range(-700, 200):
        year, month = divmod(first.year * 12 + first.month - 1 + step * months, 12)
        day = min(first.day, calendar.monthrange(year, month + 1)[1])
        starts.append(int(first.replace(year, month + 1, day, tzinfo=first.tzinfo or ZoneInfo(zone)).timestamp()))
    edges = [start + shift for start in starts[688:712] for shift in (-1, 0)]
    sources = {"far": [day * 86400 + 86399 for day in DAYS], f"(SELECT to_timestamp(unnest({edges})) AS time)": edges}
    for source, times in sources.items():
        text = f"SELECT date_bin('{months} months', time, '{first}'), count(*) FROM {source} GROUP BY 1"
        rows = node.get("/sql", q=text, db="d", epoch="s", tz=zone).json["rows"]
        assert dict(rows) == Counter(max(start for start in starts if start <= time) for time in times)


@pytest.mark.slow
@pytest.mark.parametrize("name", ["date_bin", "date_bin_gapfill"])
def test_aggregates_are_pushed_down(session, name):
    plan = session.execute(f"EXPLAIN SELECT {name}('1 minute', time) AS time, host, avg(v) {RANGE} GROUP BY 1, 2")
    assert "partial:" in str(plan.fetchall())


@pytest.mark.slow_except(expected=[[]])
@pytest.mark.parametrize(
    ("text", "expected"),
    [
        (f"SELECT interpolate(max(n)) {RANGE} GROUP BY {BIN}", [None, 9, 6, 2, None]),
        (f"SELECT interpolate(avg(n)) {RANGE} GROUP BY {BIN}", [None, 9, 5.5, 2, None]),
        (f"SELECT avg(n) {RANGE} GROUP BY {BIN}", [None, 9, None, 2, None]),
        (f"SELECT locf(last(rack)) {RANGE} GROUP BY {BIN}", [None, *"xxyy"]),
        (
            f"SELECT coalesce(2 * locf(sum(v)), 0), {BIN} AS time {RANGE} GROUP BY 2 ORDER BY time DESC",
            [10, 10, 2, 2, 0],
        ),
        (f"SELECT sum(sum(v)) OVER (ORDER BY {BIN}) {RANGE} GROUP BY {BIN} LIMIT 4", [None, 1, 1, 6]),
        (f"SELECT extract(second FROM {BIN}) {RANGE} GROUP BY {BIN} HAVING count(*) = 0", [0, 2, 4]),
        (f"SELECT upper(rack) AS r, s.host, max(v) {RANGE} GROUP BY r, host, {BIN}", list("XXXXXYYYYY")),
        (f"SELECT host AS rack, max(v) {RANGE} GROUP BY host, rack, {BIN}", ["a"] * 10),
        (f"WITH c AS (SELECT {BIN}, locf(avg(v)) AS v {RANGE} GROUP BY 1) SELECT sum(v) FROM c", [12]),
        (f"WITH s AS (SELECT * FROM holes) SELECT locf(max(v)) {RANGE} GROUP BY {BIN}", [1, 1, 1, 1, 5]),
        (f"WITH s AS (SELECT * FROM holes) SELECT interpolate(max(v)) {RANGE} GROUP BY {BIN}", [1, *[None] * 3, 5]),
        (f"SELECT count(*) {RANGE} AND (SELECT max(time) FROM s) > time GROUP BY {BIN}", [0, 1, 0]),
        (f"SELECT count(*) {RANGE} GROUP BY date_bin_gapfill('2 seconds', time, '2000-01-01 00:00:01Z')", [0, 1, 1]),
        (f"SELECT count(*) {RANGE} GROUP BY date_bin_gapfill('1 day 2 seconds', time, '1969-12-31 00:00:00Z')", [1, 1]),
        (f"SELECT count(*) {RANGE} GROUP BY date_bin_gapfill('3 months', time, '2000-02-01 00:00:00Z')", [2]),
        (f"SELECT count(*) {RANGE} AND host = 'none' GROUP BY {BIN}", []),
    ],
)
def test_statement_forms(session, text, expected):
    assert [row[0] for row in session.execute(text)] == expected


@pytest.mark.slow
def test_duckdb_syntax_and_column_names(node):
    text = f"SELECT {BIN} AS t, host, locf(avg(v)) {RANGE} AND v > ? GROUP BY ALL ORDER BY ALL DESC LIMIT ?"
    result = node.get("/sql", q=text, db="d", epoch="s", params="[2, 3]").json
    assert result["rows"] == [[4, "a", 5], [3, "a", 5], [2, "a", None]]
    assert [column["name"] for column in result["columns"]] == ["t", "host", "locf(avg(v))"]


@pytest.mark.slow_except(message=["a lower and an upper bound"])
@pytest.mark.parametrize(
    ("text", "message"),
    [
        (f"SELECT {BIN} FROM s WHERE time > '1970-01-01' GROUP BY 1", "needs an upper bound"),
        (f"SELECT {BIN} {RANGE} OR v > 0 GROUP BY 1", "a lower and an upper bound"),
        (f"SELECT {BIN} {RANGE}", "exactly one call"),
        (f"SELECT {BIN}::date {RANGE} GROUP BY 1", "exactly one call"),
        (f"SELECT {BIN}, v {RANGE} GROUP BY 1", "must be in GROUP BY"),
        (f"SELECT {BIN}, locf(v) {RANGE} GROUP BY 1", "must be an aggregate"),
        (f"SELECT {BIN}, locf(interpolate(avg(v))) {RANGE} GROUP BY 1", "cannot be used here"),
        (f"SELECT {BIN} {RANGE} GROUP BY 1, ROLLUP (host)", "grouping sets"),
        (f"SELECT date_bin_gapfill('1 month', time, '2020-01-15 00:00:00Z') {RANGE} GROUP BY 1", "start of a month"),
        (f"SELECT date_bin_gapfill('1 year', time, '2020-01-01') {RANGE} GROUP BY 1", "start of a month in UTC"),
        ("SELECT locf(avg(v)) FROM s", "cannot be used here"),
        (f"SELECT date_bin_gapfill('0 seconds', time) {RANGE} GROUP BY 1", "bucket using zero"),
        (f"SELECT date_bin_gapfill('8 microseconds', time), rack {RANGE} GROUP BY 1, 2", "MAX_SQL_GAP_FILL_ROWS"),
        (f"SELECT {BIN} FROM s WHERE time > '1970-01-01' AND time < now() GROUP BY 1", "MAX_SQL_GAP_FILL_ROWS"),
    ],
)
def test_unsupported_forms(session, text, message):
    with pytest.raises(psycopg.Error, match=message):
        session.execute(text)
