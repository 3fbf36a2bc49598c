"""Tests of the Python client against a real node, writing and reading tables."""

from __future__ import annotations

import asyncio
import datetime
from typing import TYPE_CHECKING

import dsdb
import numpy as np
import polars as pl
import pyarrow as pa
import pytest

from tests.live.daemons import Daemon, free_port, wait_until

if TYPE_CHECKING:
    from collections.abc import Iterator

pytestmark = pytest.mark.slow

NOON = datetime.datetime(2026, 1, 1, 12, tzinfo=datetime.UTC)
PASSWORD = "her/pass:word"
LOGIN = {"u": "ann", "p": PASSWORD}


@pytest.fixture(scope="module")
def node(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Daemon]:
    """A node that requires authentication and accepts only small request bodies."""
    settings = {"http": ["auth-enabled = true", 'max-body-size = "200k"']}
    daemon = Daemon(tmp_path_factory.mktemp("client"), settings=settings).start()
    try:
        daemon.query(f"CREATE USER ann WITH PASSWORD '{PASSWORD}' WITH ALL PRIVILEGES")
        daemon.query("CREATE DATABASE weather", **LOGIN)
        yield daemon
        assert "Traceback" not in daemon.log
    finally:
        daemon.kill()


@pytest.fixture(scope="module")
def db(node: Daemon) -> Iterator[dsdb.Client]:
    """A client that first tries a node that is down. It uses the only database without specifying it."""
    with dsdb.connect(f"127.0.0.1:{free_port()}", node.address, user="ann", password=PASSWORD) as client:
        yield client


def many(rows: int) -> pl.DataFrame:
    times = pl.datetime_range(NOON, NOON + datetime.timedelta(seconds=rows - 1), "1s", time_unit="us", eager=True)
    number = pl.int_range(rows, eager=True)
    return pl.DataFrame(
        {"time": times, "city": pl.Series(["Bern", "Oslo"]).gather(number % 2), "degrees": number / 8, "count": number}
    )


def test_conflicting_field_types_get_separate_columns(node: Daemon, db: dsdb.Client) -> None:
    assert node.write('item_a v=true 1\nitem_b v=1.5 1\nitem_c v="on" 1', db="weather", **LOGIN).status == 204
    rows = db.influxql("SELECT v FROM /^item_/").rows()
    assert [(row["measurement"], row["v"], row["v_string"], row["v_boolean"]) for row in rows] == [
        ("item_a", None, None, True),
        ("item_b", 1.5, None, None),
        ("item_c", None, "on", None),
    ]
    for name in "abc":
        node.query(f"DROP MEASUREMENT item_{name}", db="weather", **LOGIN)


@pytest.mark.parametrize("kind", [pl.String, pl.Categorical, pl.Enum(["", "a"])])
def test_rows_without_timestamps_need_distinct_tags(node: Daemon, db: dsdb.Client, kind: pl.DataType) -> None:
    frame = pl.DataFrame({"host": pl.Series(["a", "", None], dtype=kind), "v": [1, 2, 3]})
    with pytest.raises(ValueError, match="have no timestamps"):
        db.write(frame, "untimed", tags="host")
    db.write(frame.head(2), "untimed", tags="host")
    assert sorted(row["v"] for row in db.influxql("SELECT v FROM untimed").rows()) == [1, 2]
    node.query("DROP MEASUREMENT untimed", db="weather", **LOGIN)


def test_data_frame_round_trip(node: Daemon, db: dsdb.Client) -> None:
    frame = many(30_000)
    db.write(frame, measurement="air", tags=["city"])
    asked = db.sql("SELECT time, city, degrees, count FROM air ORDER BY time")
    assert asked.polars().equals(frame)
    assert asked.polars().schema == frame.schema
    batches = db.sql("SELECT count FROM air").batches()
    assert sum(batch["count"].sum().as_py() for batch in batches) == frame["count"].sum()
    found = db.influxql("SELECT degrees FROM air WHERE city = $city GROUP BY city", city="Oslo").polars()
    assert found["degrees"].to_list() == frame.filter(city="Oslo")["degrees"].to_list()
    assert found.columns == ["measurement", "city", "time", "degrees"]
    assert pl.DataFrame(db.sql("SELECT max(count) AS most FROM air")).rows() == [(29_999,)]
    assert (db.databases(), db.tables()) == (["weather"], ["air"])
    with (
        dsdb.connect(node.address, database="wether", user="ann", password=PASSWORD) as other,
        pytest.raises(dsdb.Error, match=r'database "wether" does not exist; pass one of these .*: weather'),
    ):
        other.tables()


@pytest.mark.parametrize(
    ("condition", "value", "count"),
    [
        ("city = $1", "Oslo", 50),
        ("count < $1", 10, 10),
        ("degrees <= $1", 1.0, 9),
        ("time >= $1", NOON + datetime.timedelta(seconds=90), 10),
        ("time >= $1", "2026-01-01 13:01:30", 10),
        ("count < $1", np.int64(3), 3),
    ],
)
def test_parameters(db: dsdb.Client, condition: str, value: object, count: int) -> None:
    db.write(many(100), "hundred", tags="city")
    db.time_zone = "Europe/Berlin"
    try:
        assert len(db.sql(f"SELECT 1 FROM hundred WHERE {condition}", value).rows()) == count
        assert len(db.sql(f"SELECT 1 FROM hundred WHERE {condition.replace('1', 'x')}", x=value).rows()) == count
    finally:
        db.time_zone = ""


def test_writes_from_dicts_lists_and_arrow_tables(db: dsdb.Client) -> None:
    db.write({"temperature": 4.5, "city": "Bern"}, "now", tags="city")
    db.write([{"time": NOON, "wet": True}, {"time": NOON + datetime.timedelta(1), "mm": 3, "wet": None}], "rain")
    db.write(pa.table({"day": [NOON.date()], "note": ['"a", b\\\nc']}), "diary", time="day")
    (row,) = db.influxql("SELECT * FROM now").rows()
    assert (row["city"], row["temperature"]) == ("Bern", 4.5)
    assert abs(datetime.datetime.now(datetime.UTC) - row["time"]) < datetime.timedelta(hours=1)
    rows = db.influxql("SELECT mm, wet FROM rain; SELECT note FROM diary").rows()
    assert [(row["mm"], row["wet"], row["note"]) for row in rows] == [
        (None, True, None),
        (3, None, None),
        (None, None, '"a", b\\\nc'),
    ]


def test_rejected_rows_are_reported_and_remaining_rows_stored(db: dsdb.Client) -> None:
    frame = many(20_000).with_columns(note=pl.lit("a\nb"))
    bad = frame.with_columns(
        note=pl.when(pl.col("count") == 12_345).then(pl.lit("x" * 70_000)).otherwise("note"),
        degrees=pl.when(pl.col("count") == 17).then(float("inf")).otherwise("degrees"),
    )
    with pytest.raises(
        dsdb.WriteError, match="row 17: 'degrees' is infinite; row 12345: string value of field"
    ) as refused:
        db.write(bad, "notes", tags=["city"])
    assert refused.value.rows.keys() == {17, 12_345}
    assert db.influxql("SELECT count(note) FROM notes").rows()[0]["count"] == 19_998
    with pytest.raises(dsdb.WriteError, match=r'field type conflict: input field "count".*20000 rows') as refused:
        db.write(frame.cast({"count": pl.String}), "notes", tags=["city"])
    assert refused.value.rows.keys() == set(range(20_000))


def test_errors_include_server_message(node: Daemon, db: dsdb.Client) -> None:
    with pytest.raises(dsdb.StatementError, match='"degres" not found'):
        db.sql("SELECT degres FROM air")
    with pytest.raises(dsdb.StatementError) as refused:
        db.sql("SELECT 1\nFORM air\nLIMIT 1")
    assert str(refused.value) == 'syntax error at or near "air"\nFORM air\n     ^'
    with pytest.raises(dsdb.StatementError, match="at line 1, char 8"):
        db.influxql("SELECT FROM air")
    with pytest.raises(dsdb.AccessDenied, match="authorization failed"):
        dsdb.connect(node.address, user="ann", password="another").databases()
    with pytest.raises(dsdb.WriteError, match="database not found"):
        dsdb.connect(f"http://ann:her%2Fpass%3Aword@{node.address}/wether").write({"v": 1}, "m")


def test_asyncio(node: Daemon, db: dsdb.Client) -> None:
    async def ask() -> None:
        async with dsdb.connect_async(node.address, user="ann", password=PASSWORD) as client:
            await client.write(many(10), "few", tags=["city"])
            answers = await asyncio.gather(*(client.sql(f"SELECT {number} AS n") for number in range(20)))
            assert [answer.rows()[0]["n"] for answer in answers] == list(range(20))
            assert [len(batch) async for batch in client.influxql("SELECT count FROM few")] == [10]

            with pytest.raises(TimeoutError):
                await asyncio.wait_for(client.sql(f"SELECT sum(a.n * b.n) FROM {endless} a, {endless} b"), 0.5)

    endless = "(SELECT range AS n FROM range(1000000000))"
    asyncio.run(ask())
    wait_until(lambda: len(db.influxql("SHOW QUERIES").rows()) == 1, "the cancelled statement ends at the node")
