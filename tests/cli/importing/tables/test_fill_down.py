"""With -fill-down, a table that states each date once gives the points of the complete table."""

import pytest

from tests.cli.importing.tables.reading import read_text
from tests.cli.importing.tables.test_time_advice import MONTHS, error_of, every, table


def without_repeats(text):
    lines, above = [], ""
    for line in text.splitlines(keepends=True):
        first = line.partition(",")[0]
        lines.append(line.removeprefix(first) if first == above else line)
        above = first
    return "".join(lines)


@pytest.mark.slow
@pytest.mark.parametrize(
    ("header", "form", "moments", "flags"),
    [
        ("date,time", "%F,%R", every(20, hours=5), ()),
        pytest.param(  # several blocks
            "date,time,note", "%F,%R," + "x" * 1_000, every(6_000, minutes=5), (), marks=pytest.mark.slow
        ),
        ("a,b", "%F,%R", every(20, hours=5), ()),
        ("year,month", "%Y,%b", MONTHS[::-1], ()),
        ("year,quarter", "%Y,Q{q}", MONTHS[::3], ("-time", "year,quarter")),
        ("date,room", "%F,room%H", every(9, hours=8), ("-tags", "room")),
    ],
    ids=range(6),
)
def test_the_flag_restores_the_dates(tmp_path, header, form, moments, flags):
    text, column = table(header, form, moments), header.partition(",")[0]
    assert f"se -fill-down {column}" in error_of(tmp_path, without_repeats(text))
    lines, problems, _ = read_text(tmp_path, without_repeats(text), "-fill-down", column, *flags)
    assert (lines, problems) == (read_text(tmp_path, text, *flags)[0], [])
    assert len(lines) == len(moments)


def test_the_labels_of_a_grid(tmp_path):
    text = "land,item,2020,2021,2022,2023\nDE,gdp,1,2,3,4\nDE,pop,5,6,7,8\nFR,gdp,1,2,3,9\n"
    assert "use -fill-down land" in read_text(tmp_path, without_repeats(text), "-unpivot", "v")[2]
    filled = read_text(tmp_path, without_repeats(text), "-unpivot", "v", "-fill-down", "land")
    assert filled == read_text(tmp_path, text, "-unpivot", "v")


def test_a_part_cannot_start_within_a_group(tmp_path):
    text = "date,room,v\n2026-01-01,,1\n2026-01-02,hall,2\n"
    assert "t.csv:2: room is empty in the first row" in error_of(tmp_path, text, "-fill-down", "room")
    assert 'no column "rom"' in error_of(tmp_path, text, "-fill-down", "rom")
