"""The Python client passes estimated points on to other libraries only on request."""

import asyncio
import random

import dsdb
import pyarrow as pa
import pytest

from tests.inprocess.cluster import InProcessCluster
from tests.rules.downsampling import history
from tests.rules.downsampling.history import HOUR, RAW_FROM

pytestmark = pytest.mark.filterwarnings("ignore:.*is downsampled")

SECONDS = range(RAW_FROM - 3 * HOUR, RAW_FROM + HOUR, 10)
VALUES = dict(zip(SECONDS, random.Random(1).sample(range(10**6), len(SECONDS)), strict=True))
BOUND = RAW_FROM - 2 * HOUR + 777
CONVERSIONS = [
    lambda result: len(result.arrow()),
    lambda result: len(result.polars()),
    lambda result: sum(map(len, result.batches())),
    lambda result: len(pa.table(result)),
]


@pytest.fixture(scope="module")
def address(tmp_path_factory, eager_summaries):
    with InProcessCluster(tmp_path_factory.mktemp("data_frames")) as cluster:
        (node,) = cluster.grow(1, settings=history.SETTINGS)
        history.create(node)
        history.write(node, (f"m v={value},door={second % HOUR < 600} {second}" for second, value in VALUES.items()))
        history.downsample(node)
        yield f"{node.address}/d"


@pytest.fixture
def db(address):
    with dsdb.connect(address) as client:
        yield client


@pytest.mark.slow_except(language=["influxql"])
@pytest.mark.parametrize(
    ("language", "text"),
    [
        ("sql", "SELECT time, v FROM m"),
        ("sql", "SELECT v / 2 FROM (FROM m) ORDER BY time"),
        ("influxql", "SELECT v FROM m"),
        ("influxql", "SELECT v * 2 FROM (SELECT v FROM m)"),
        ("influxql", "SELECT count(v) FROM m WHERE time < 0; SELECT cumulative_sum(v) FROM m"),
    ],
)
def test_points_are_estimated_only_on_request(db, language, text):
    run = getattr(db, language)
    for convert in CONVERSIONS:
        with run(text) as result, pytest.raises(dsdb.StatementError, match='downsampled="estimates"'):
            convert(result)
        assert convert(run(text, downsampled="estimates")) == len(VALUES)
        assert convert(run(text, downsampled="stored")) < len(VALUES) / 2
    with pytest.warns(UserWarning, match="estimated points"):
        result = run(text)
    assert len(result.rows()) == len(VALUES)
    assert repr(result)
    with pytest.raises(dsdb.StatementError):
        result.arrow()


@pytest.mark.parametrize(
    "text",
    [
        "SELECT v, avg(v) OVER (ORDER BY time ROWS 10 PRECEDING) FROM m",
        "SELECT v - (SELECT avg(v) FROM m) FROM m",
        "WITH top AS (SELECT max(v) AS peak FROM m) SELECT v, peak FROM m, top",
        "SELECT avg(v) FROM m UNION ALL SELECT v FROM m",
        "SELECT time, avg(v) FROM m GROUP BY time",
        "SELECT time FROM m WHERE time >= (SELECT min(time) FROM m)",
    ],
)
def test_an_aggregate_does_not_hide_the_points_next_to_it(db, text):
    with db.sql(text) as result, pytest.raises(dsdb.StatementError, match='downsampled="estimates"'):
        result.arrow()
    assert len(db.sql(text, downsampled="estimates").arrow()) >= len(VALUES)


def test_stored_points_are_real(db):
    found = db.sql("SELECT time_ns // 1000000000 AS second, v FROM m", downsampled="stored").arrow().to_pydict()
    assert len(found["v"]) > HOUR / 10
    assert found["v"] == [VALUES[second] for second in found["second"]]


@pytest.mark.parametrize(
    ("language", "text"),
    [
        ("sql", f"SELECT avg(v) FROM m WHERE time > to_timestamp({BOUND})"),
        ("sql", "SELECT hour(time) % 2, avg(v + 1) FROM m GROUP BY 1"),
        ("sql", f"SELECT v FROM m WHERE time >= to_timestamp({RAW_FROM})"),
        ("influxql", f"SELECT mean(v) FROM m WHERE time > {BOUND}s AND time < {RAW_FROM}s GROUP BY time(10m)"),
        ("influxql", "SELECT mean(x) FROM (SELECT v + 1 AS x FROM m)"),
        ("influxql", f"SELECT last(v) FROM m WHERE time < {BOUND}s"),
        ("influxql", f"SELECT v FROM m WHERE time < {BOUND}s ORDER BY time DESC LIMIT 1"),
        (
            "sql",
            f"SELECT time_bucket(INTERVAL 1 HOUR, time), last(v) FROM m WHERE time < to_timestamp({BOUND}) GROUP BY 1",
        ),
        ("sql", "SELECT min(time) FROM m"),
        ("sql", f"SELECT min(time), max(time), last(v) FROM m WHERE time < to_timestamp({BOUND})"),
        ("sql", f"SELECT time, v FROM m WHERE time < to_timestamp({BOUND}) AND v NOTNULL ORDER BY 1 DESC LIMIT 1"),
        ("influxql", "SELECT door FROM m"),
        ("sql", "SELECT time, door FROM m"),
    ],
)
def test_aggregates_and_real_points_need_no_option(db, language, text):
    assert len(getattr(db, language)(text).polars()) > 0


def test_asynchronous_client_follows_the_same_rule(address):
    async def read():
        async with dsdb.connect_async(address) as db:
            result = await db.sql("FROM m")
            assert len(result.rows()) == len(VALUES)
            with pytest.raises(dsdb.StatementError):
                result.polars()
            with pytest.raises(dsdb.StatementError):
                [batch async for batch in db.sql("FROM m")]
            return sum([len(batch) async for batch in db.sql("FROM m", downsampled="estimates")])

    assert asyncio.run(read()) == len(VALUES)
