"""Fitting tables and strings to the terminal width."""

from __future__ import annotations

import pytest
from hypothesis import given
from hypothesis import strategies as st

from dsdb_cli.top.cells import Cell, Column, fitted, number_text, table, text_width, time_text


@pytest.mark.parametrize(
    ("number", "text"),
    [
        (0, "0"),
        (0.01, "<0.1"),
        (0.44, "0.4"),
        (9.94, "9.9"),
        (9.96, "10"),
        (999.4, "999"),
        (999.6, "1.0k"),
        (12_345, "12k"),
        (999_600, "1.0M"),
        (3.21e9, "3.2G"),
        (4.6e12, "5T"),
    ],
)
def test_numbers(number: float, text: str) -> None:
    assert number_text(number) == text


@pytest.mark.parametrize(
    ("seconds", "text"),
    [(0.04, "0.0s"), (9.96, "10s"), (59.6, "1m00s"), (185, "3m05s"), (7980, "2h13m"), (9 * 86400 + 4 * 3600, "9d04h")],
)
def test_durations(seconds: float, text: str) -> None:
    assert time_text(seconds) == text


@given(st.text(max_size=30), st.integers(0, 12))
def test_string_is_truncated_to_column_width(text: str, width: int) -> None:
    cut = fitted(text, width)
    assert text_width(cut) <= width
    assert cut == text or not cut or (cut.endswith("…") and text.startswith(cut[:-1]))


def test_wide_and_combining_characters_stay_aligned() -> None:
    assert (text_width("wärme"), text_width("日本"), text_width("e\u0301")) == (5, 4, 1)
    rows = [[Cell("日本"), Cell("1")], [Cell("ab"), Cell("22")]]
    lines = ["".join(text for _, text in line) for line in table([Column("A"), Column("B", to_right=True)], rows, None)]
    assert lines == ["A      B", "日本   1", "ab    22"]


def test_control_characters_are_escaped() -> None:
    (_, line) = table([Column("A")], [[Cell("\x1b[31m\n")]], None)
    assert line[-1] == ("", "\\x1b[31m\\n")
