"""A body with points of many items is stored as if each line had been sent alone."""

from __future__ import annotations

import time

import pytest

from tests.inprocess.cluster import InProcessCluster, Node

pytestmark = pytest.mark.slow

HOUR_NS = 3600 * 10**9
DAY_NS = 24 * HOUR_NS
ITEMS = 12


@pytest.fixture
def daemon(cluster: InProcessCluster) -> Node:
    return cluster.add().start()


def lines(day_ns: int, changed: str = "") -> list[str]:
    """Return two points per item. Items 3 and 4 use the value ``changed``, if given."""
    return [
        f"item{item},room=r{item % 3} value={changed if changed and item in (3, 4) else number + item / 4},ok=t "
        f"{day_ns + 60 * 10**9 * number}"
        for number in range(2)
        for item in range(ITEMS)
    ]


def test_batch_matches_single_lines_with_expired_points_and_type_changes(daemon: Node) -> None:
    today_ns = time.time_ns() // DAY_NS * DAY_NS
    bodies = [
        lines(today_ns - 9 * DAY_NS),
        # Two items conflict with the field type in the same shard, so only their points are rejected.
        lines(today_ns - 9 * DAY_NS + 3600 * 10**9, '"on"'),
        # A field may have a different type in another shard. The oldest points are outside the retention period.
        [*lines(today_ns - 5 * DAY_NS, '"on"'), *lines(today_ns - 3 * DAY_NS, "7i"), *lines(today_ns - 40 * DAY_NS)],
    ]
    dropped = {}
    for database in ("together", "alone"):
        daemon.query(f"CREATE DATABASE {database} WITH DURATION 30d SHARD DURATION 1d")
        dropped[database] = 0
        for body in bodies:
            for part in ["\n".join(body)] if database == "together" else body:
                answer = daemon.write(part, db=database)
                if answer.status != 204:
                    assert answer.status == 400, answer
                    dropped[database] += int(answer.json["error"].rpartition("dropped=")[2])
    assert dropped["together"] == dropped["alone"] == 4 + 2 * ITEMS
    for statement in (
        "SELECT * FROM /item/",
        "SELECT value::string, value::integer, value::float, ok FROM /item/",
        "SHOW FIELD KEYS",
        "SHOW SERIES",
    ):
        found = [daemon.query(statement, db=database, epoch="ns") for database in ("together", "alone")]
        assert found[0] == found[1], statement
        assert found[0]["results"][0]["series"]


def test_many_days_of_few_items_in_one_body(daemon: Node) -> None:
    """The body is split into many small batches, which must store the same points as one request per day."""
    days = range(40)
    values = ("{n}", "{n},ok=t", '{n},text="at {n}"')
    by_item = [
        [
            f"item{item},room=r{item % 2} value={values[hour % 3].format(n=day + hour)} {(24 * day + hour) * HOUR_NS}"
            for day in days
            for hour in range(6)
        ]
        for item in range(3)
    ]
    bodies = {
        "together": ["\n".join(line for lines in by_item for line in lines)],
        "by_day": ["\n".join(line for lines in by_item for line in lines[6 * day : 6 * day + 6]) for day in days],
    }
    for database, texts in bodies.items():
        daemon.query(f"CREATE DATABASE {database} WITH SHARD DURATION 1d")
        assert [daemon.write(text, db=database).status for text in texts] == [204] * len(texts)
    for _ in range(2):
        for statement in ("SELECT * FROM /item/", "SELECT count(*) FROM /item/ GROUP BY *", "SHOW SERIES"):
            found = [daemon.query(statement, db=database, epoch="ns") for database in bodies]
            assert found[0] == found[1], statement
        assert len(daemon.rows("SELECT value FROM item1", db="together")) == 6 * len(days)
        assert daemon.stop() == 0
        daemon.start()
