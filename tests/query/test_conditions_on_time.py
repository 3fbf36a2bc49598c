"""Time conditions joined by AND and OR select exactly the matching rows in every kind of statement."""

from __future__ import annotations

import json
import random
from collections.abc import Callable
from typing import Any

import pytest

from dsdbd.influxql.where import split_by_time
from dsdbd.limits import MAX_TIME_RANGES
from dsdbd.model.predicate import EVERY_SERIES, matches
from dsdbd.model.series import Series
from dsdbd.query import MeasurementSchema, plan_deletions
from tests.helpers.examples import examples
from tests.query.query_engine import MemoryShard, Row, json_answer, parse_one

S = 1_000_000_000
HOSTS = ("a", "b", "")
ROWS = [
    Row("m", (("host", host),) if host else (), second * S, (("v", second % 7), ("w", -1)))
    for second in range(0, 60, 2)
    for host in (HOSTS[second // 2 % 3],)
]
NODES = [[MemoryShard(ROWS[:10]), MemoryShard(ROWS[10:20])], [MemoryShard(ROWS[20:])]]
Condition = tuple[str, Callable[[int, str, int], bool]]
"""The condition's text, and a predicate on the timestamp in seconds, the host and the value."""


def comparison(rng: random.Random, *, fields: bool) -> Condition:
    kind, number = rng.randrange(5 if fields else 4), rng.randrange(62)
    match kind:
        case 0:
            return f"time >= {number}s", lambda time, host, value: time >= number
        case 1:
            return f"{number}s > time", lambda time, host, value: number > time
        case 2:
            return f"time = {number}s", lambda time, host, value: time == number
        case 3:
            wanted = rng.choice(("a", "b", "zz"))
            return f"host = '{wanted}'", lambda time, host, value: host == wanted
    return f"v < {number % 7}", lambda time, host, value: value < number % 7


def condition(rng: random.Random, depth: int, *, fields: bool = True) -> Condition:
    if depth == 0:
        return comparison(rng, fields=fields)
    (left, holds_left), (right, holds_right) = (condition(rng, rng.randrange(depth), fields=fields) for _ in range(2))
    if rng.random() < 0.5:
        return f"({left} AND {right})", lambda *row: holds_left(*row) and holds_right(*row)
    return f"({left} OR {right})", lambda *row: holds_left(*row) or holds_right(*row)


def rows(statement: str, now_s: int = 60) -> list[list[Any]]:
    result = json.loads(json_answer(statement, NODES, now_s * S))["results"][0]
    assert "error" not in result, result
    return [row for series in result.get("series", []) for row in series["values"]]


def second(text: str) -> int:
    return int(text[17:19])


@pytest.mark.slow_except(seed=[16])
@pytest.mark.parametrize("seed", range(examples(100)))
def test_select_returns_exactly_the_matching_rows(seed: int) -> None:
    text, holds = condition(random.Random(seed), depth=3)
    wanted = []
    for row in ROWS:
        time, host, value = row.time_ns // S, dict(row.tags).get("host", ""), dict(row.fields)["v"]
        if holds(time, host, int(value)):
            wanted.append([time, value])
    for statement in (
        f"SELECT v FROM m WHERE {text}",
        f"SELECT v FROM m WHERE {text} ORDER BY time DESC",
        f"SELECT v FROM (SELECT v FROM m GROUP BY host) WHERE {text}",
        f"SELECT v FROM (SELECT v, w FROM m WHERE {text})",
    ):
        assert sorted([second(time), value] for time, value in rows(statement)) == wanted, statement
    assert [count for _, count in rows(f"SELECT count(v) FROM m WHERE {text}")] == [len(wanted)] * bool(wanted)
    windows = rows(f"SELECT count(v) FROM m WHERE {text} GROUP BY time(10s) fill(none)")
    starts = [time // 10 * 10 for time, _ in wanted]
    assert [[second(time), count] for time, count in windows] == [[at, starts.count(at)] for at in sorted(set(starts))]


@pytest.mark.parametrize("seed", range(examples(100)))
def test_delete_covers_exactly_the_matching_rows(seed: int) -> None:
    text, holds = condition(random.Random(seed), depth=3, fields=False)
    found = plan_deletions(
        parse_one(f"DELETE FROM m WHERE {text}"), {"m": MeasurementSchema({}, frozenset())}, {"v"}, 0
    )
    for row in ROWS:
        deleted = [
            one
            for one in found
            if one.min_ns <= row.time_ns <= one.max_ns and matches(one.predicate or EVERY_SERIES, Series("m", row.tags))
        ]
        assert len(deleted) == holds(row.time_ns // S, dict(row.tags).get("host", ""), 0), (text, row)


def test_windows_between_time_ranges_are_omitted() -> None:
    ranges = "(time >= 0 AND time < 10s OR time >= 40s AND time < 50s)"
    filled = rows(f"SELECT count(v) FROM m WHERE {ranges} AND host = 'a' GROUP BY time(5s)")
    assert [[second(time), count] for time, count in filled] == [[0, 1], [5, 1], [40, 1], [45, 1]]
    carried = rows(f"SELECT last(v) FROM m WHERE {ranges} AND host = 'a' GROUP BY time(2s) fill(previous)")
    assert [second(time) for time, _ in carried] == [*range(0, 10, 2), *range(40, 50, 2)]
    assert None not in [value for _, value in carried]
    changes = rows(f"SELECT difference(last(v)) FROM m WHERE {ranges} GROUP BY time(10s)")
    assert [second(time) for time, _ in changes] == [40]


@pytest.mark.slow
def test_number_of_time_ranges_is_limited() -> None:
    times = [f"time = {at}s" for at in range(0, 2 * MAX_TIME_RANGES, 2)]
    assert len(rows(f"SELECT v FROM m WHERE {' OR '.join(times[:100])}")) == len(ROWS)
    select: Any = parse_one(f"SELECT v FROM m WHERE {' OR '.join(times)}")
    assert len(split_by_time(select.condition, 0)) == MAX_TIME_RANGES
    result = json.loads(json_answer(f"SELECT v FROM m WHERE {' OR '.join([*times, 'time = 1s'])}", NODES, 0))
    assert str(MAX_TIME_RANGES) in result["results"][0]["error"]


def test_today_starts_at_midnight_in_statement_time_zone() -> None:
    # Noon on 26 March 2018 in Berlin, the day after daylight saving time started.
    noon_s = 1_522_058_400
    nodes = [[MemoryShard([Row("m", (), (noon_s - hours * 3600) * S, (("ago", hours),)) for hours in range(60)])]]

    def hours_ago(where: str, rest: str = "") -> list[int]:
        answer = json.loads(json_answer(f"SELECT ago FROM m WHERE {where} {rest}", nodes, noon_s * S))
        return sorted(value for series in answer["results"][0]["series"] for _, value in series["values"])

    assert hours_ago("time >= today()") == list(range(11))
    assert hours_ago("time >= today()", "tz('Europe/Berlin')") == list(range(13))
    yesterday = "time >= today() - 1d AND time < today()"
    assert hours_ago(yesterday) == list(range(11, 35))
    assert hours_ago(yesterday, "tz('Europe/Berlin')") == list(range(13, 36))
