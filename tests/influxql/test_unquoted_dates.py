"""Time bounds that look like unquoted dates are recognized, and real timestamps are not."""

from __future__ import annotations

import datetime
import random

import pytest

from dsdbd.errors import QueryParseError, RequestError
from dsdbd.influxql import parse
from dsdbd.influxql.unquoted_dates import unquoted_date
from dsdbd.influxql.where import split_by_time

PLACES = (
    "DELETE WHERE time > {}",
    'DELETE FROM m WHERE a = 1 OR (({}) <= "time" AND b = 2)',
    "DELETE WHERE {} < (time)",
    "EXPLAIN DELETE WHERE TIME = {}",
    "SELECT v FROM (SELECT v FROM m WHERE time < {}) WHERE time > now() - 1h",
    "SHOW TAG VALUES WITH KEY = k WHERE time >= {}",
    "BACKFILL CONTINUOUS QUERY q ON d FROM 0 TO {}",
)


def verdicts(bound: str) -> set[bool | None]:
    found = [unquoted_date(parse(place.format(bound))[0]) for place in PLACES]
    return {one and one.is_certain for one in found}


@pytest.mark.slow_except(layouts=["%Y%m%d %Y%m%d%H%M %Y%m%d%H%M%S"])
@pytest.mark.parametrize(
    ("layouts", "expected"),
    [
        ("%Y-%m-%d %Y-%m-%d+1w (%Y-%m-%d)-1h %Y/%m/%d %m/%d/%Y %d-%m-%Y %d-%m-%y %y/%m/%d %Y-%m %m/%Y", True),
        ("%Y%m%d %Y%m%d%H%M %Y%m%d%H%M%S", True),
        ("%Y %Y%m %Y.%m %Y%m%d%H %y%m%d %m%d%Y %m/%d %d.%m %s %s.5 %s000 %s000000", False),
        ("%Y%j %s*1000 45809 45809.5 %dd -%dd (-%mh) -%mm %dd*2", False),
        ("%sms 1748736000ms %su %s000u %sms-1h %Y%m%ds %Y%m%dms", False),
        ("%ss %s000ms %s000000000 %s*1000000000 %Y%m%dns '%Y-%m-%d' %s000000000-%Y-1 %ss+%Y %Y+%ss now()-%Y", None),
    ],
)
def test_spellings(layouts: str, expected: bool | None) -> None:
    rng = random.Random(1)
    for layout in layouts.split():
        for _ in range(20):
            bound = datetime.datetime.fromtimestamp(rng.randrange(13 * 10**8, 19 * 10**8), datetime.UTC).strftime(
                layout
            )
            assert verdicts(bound) == {expected}, bound


@pytest.mark.parametrize(
    "bound",
    ["0", "0h", "1s", "3600000000001ns", "-1", "100", "5 + 3", "1000000000", "60 * 60 * 24", "5000 - 1", "10s / 2"],
)
def test_small_timestamps_are_accepted(bound: str) -> None:
    assert verdicts(bound) == {None}


@pytest.mark.parametrize(
    "bound",
    [
        "01.06.2025",
        "2025-06-01T12:00:00Z",
        "2025-06-01 12:00",
        "20250601T120000Z",
        "1-Jun-2025",
        "1d + 2025-06-01",
        "2025/06/01 - 1h",
        '"2025-06-01"',
        '"6/1/25"',
    ],
)
def test_invalid_spellings_get_advice(bound: str) -> None:
    for condition in (f"time > {bound}", f"({bound}) < time"):
        with pytest.raises((QueryParseError, RequestError), match=r"'20\d\d-\d\d-\d\d'"):
            split_by_time(parse(f"DELETE WHERE {condition}")[0].condition, 0)
