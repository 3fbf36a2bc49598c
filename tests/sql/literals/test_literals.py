"""Date, time and interval literals have the same values as in PostgreSQL 15."""

from __future__ import annotations

import json
from datetime import UTC, date, datetime, timedelta

import duckdb
import pytest

from dsdbd.sql.literals.timestamps import Context
from dsdbd.sql.literals.values import TEMPORAL_TYPES, parse_temporal
from tests.sql.literals.compare import BERLIN, RECORDED, dsdb_value


def test_values_match_postgresql() -> None:
    recorded = [json.loads(line) for line in RECORDED.read_text().splitlines()]
    with duckdb.connect() as connection:
        assert [[kind, text, dsdb_value(connection, kind, text, BERLIN)] for kind, text, _ in recorded] == recorded


@pytest.mark.parametrize(
    ("order", "expected"), [("MDY", date(2003, 1, 2)), ("DMY", date(2003, 2, 1)), ("YMD", date(2001, 2, 3))]
)
def test_date_style_decides_ambiguous_dates(order: str, expected: date) -> None:
    assert parse_temporal("01/02/03", "date", Context(date_style=f"ISO, {order}")) == expected


def test_relative_dates_use_the_session_time_zone() -> None:
    before = datetime.now(UTC)
    now, yesterday = (parse_temporal(text, "timestamptz", Context("Asia/Tokyo")) for text in ("now", "yesterday 9:00"))
    assert before <= now <= datetime.now(UTC)
    assert (yesterday.hour, yesterday.minute) == (0, 0)
    assert timedelta(hours=15) <= now - yesterday <= timedelta(hours=40)


@pytest.mark.parametrize("text", ["2026-W09-7T10:00:00Z", "2026-03-01T10:00:00,0Z", "2026-03-01 11:00:00 +0100 UTC"])
def test_forms_that_earlier_releases_accepted(text: str) -> None:
    assert parse_temporal(text, "timestamptz", BERLIN) == datetime(2026, 3, 1, 10, tzinfo=UTC)


@pytest.mark.parametrize("type_name", sorted(TEMPORAL_TYPES))
@pytest.mark.parametrize("text", ["9" * 250, "P" + "9" * 250 + "Y", "9" * 200 + "-1-1", "J" + "9" * 99, " " * 300])
def test_extreme_literals_are_rejected(type_name: str, text: str) -> None:
    with pytest.raises((ValueError, OverflowError)):
        parse_temporal(text, type_name, BERLIN)


def test_session_zone_as_duckdb_accepts_it() -> None:
    expected = datetime(2026, 2, 28, 23, tzinfo=UTC)
    assert parse_temporal("March 1, 2026", "timestamptz", Context("europe/berlin")) == expected
    with pytest.raises(ValueError, match="PST"):
        parse_temporal("today", "timestamptz", Context("PST"))
