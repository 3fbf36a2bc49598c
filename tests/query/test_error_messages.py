"""Error messages mention the user's field, value or type, and never a type of the implementation language."""

from __future__ import annotations

import json

import pytest

from tests.query.query_engine import MemoryShard, Row, json_answer

SHARD = MemoryShard([Row("state", (("room", "hall"),), 1, (("value", "open"), ("on", True), ("n", 3)))])


@pytest.mark.parametrize(
    ("statement", "message"),
    [
        ("SELECT mean(value) FROM state", 'mean() requires a float or integer field, but "value" is a string field'),
        (
            "SELECT max(value) FROM state",
            'max() requires a float, integer or boolean field, but "value" is a string field',
        ),
        (
            'SELECT non_negative_derivative(last("on")) FROM state GROUP BY time(1h)',
            'non_negative_derivative() requires a float or integer field, but "on" is a boolean field',
        ),
        (
            "SELECT holt_winters(first(value), 2, 0) FROM state GROUP BY time(1h)",
            'holt_winters() requires a float or integer field, but "value" is a string field',
        ),
        (
            "SELECT derivative(n, 60) FROM state",
            "second argument to derivative must be a duration, got 60; use a number with a unit, such as 60s",
        ),
        ("SELECT moving_average(n, 5m) FROM state", "second argument for moving_average must be an integer, got 5m"),
        ("SHOW MEASUREMENTS WHERE room", "invalid condition room: compare a tag with a value, as in host = 'a'"),
    ],
)
def test_message(statement: str, message: str) -> None:
    assert json.loads(json_answer(statement, [[SHARD]], 10))["results"][0]["error"] == message
