"""Rendering of results in a terminal and in a notebook."""

from __future__ import annotations

import datetime
import re

import pyarrow as pa
import pytest
from dsdb.display import html_of, text_of

NOON = datetime.datetime(2026, 1, 1, 12, tzinfo=datetime.UTC)
HOUR = datetime.timedelta(hours=1)


def curves(picture: str) -> dict[str, int]:
    """Return the number of points in each line of a chart."""
    names = re.findall(r"<tspan[^>]*>([^<]*)</tspan>", picture)
    return dict(zip(names, (path.count("L") + 1 for path in re.findall(r'd="(M[^"]*h0)"', picture)), strict=True))


def test_terminal_table_format() -> None:
    rows = [
        {"time": NOON + number * HOUR, "v": number / 3, "note": "a\n" * 30 if number else None} for number in range(12)
    ]
    shown = text_of(pa.Table.from_pylist(rows)).splitlines()
    assert shown[:2] == ["time                 v         note", "2026-01-01 12:00:00  0"]
    assert shown[2] == "2026-01-01 13:00:00  0.333333  a a a a a a a a a a a a a a a a a a a a…"
    assert (len(shown), shown[-1]) == (12, "12 rows")
    assert text_of(pa.table({})) == "0 rows"


def test_chart_has_one_line_per_string_value_or_numeric_column() -> None:
    times = [NOON + number * HOUR for number in range(4)]
    table = pa.table({"time": times, "kind": ["air"] * 4, "low": [1, 2, None, 4], "high": [2.5, float("nan"), 3, 5]})
    assert curves(html_of(table)) == {"low": 3, "high": 3}
    assert curves(html_of(table.append_column("city", [["<i>", "Oslo", "Oslo", "Oslo"]]))) == {
        "&lt;i&gt;": 1,
        "Oslo": 2,
    }


def test_downsampled_chart_keeps_peaks() -> None:
    values = [0.0] * 100_000
    values[77_777] = 9.0
    table = pa.table({"time": pa.array(range(100_000), pa.timestamp("ns", "UTC")), "v": values})
    picture = html_of(table)
    assert curves(picture)["v"] < 700
    assert ">9</text>" in picture


@pytest.mark.parametrize(
    "table",
    [
        pa.table({}),
        pa.table({"v": [1]}),
        pa.table({"time": [NOON], "v": [1]}),
        pa.table({"time": [NOON, None], "v": [1, 2]}),
        pa.table({"time": [NOON, NOON + HOUR], "v": pa.array([None, None], pa.float64())}),
    ],
)
def test_unplottable_tables_have_no_chart(table: pa.Table) -> None:
    assert "<svg" not in html_of(table)
