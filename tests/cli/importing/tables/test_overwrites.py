"""Rows that would overwrite each other stop an import before it writes, and the suggested tags separate them."""

import random
import re
import shlex

import pytest

from dsdb_cli.commands.import_options import parse_import
from dsdb_cli.importing.kinds import open_source
from dsdb_cli.importing.source import SourceError
from tests.cli.importing.tables.reading import read_text
from tests.helpers.examples import by_profile


def error_of(tmp_path, text, *flags):
    path = tmp_path / "t.csv"
    path.write_text(text)
    options = parse_import(["-database", "d", *flags, str(path)], {})
    with pytest.raises(SourceError) as caught:
        next(open_source(str(path), options.source).read())
    return caught.value.message


@pytest.mark.slow
@pytest.mark.parametrize(
    ("header", "series", "flags", "suggestion"),
    [
        ("site,sensor", ["n,air", "n,soil", "s,air", "s,soil"], [], "site,sensor"),
        ("site,sensor", ["n,air", "n,soil", "s,air", "s,soil"], ["-tags", "site"], "site,sensor"),
        ("unit,channel", ["V,1", "V,2", "V,3"], [], "channel"),
        ("depth,note", ["0.5,ok", "1.5,ok"], [], "depth"),
        ('"name, long",country', ["Ulm,DE", "Bonn,DE", "Wien,AT"], [], "'name, long'"),
    ],
)
def test_the_suggested_tags_separate_the_rows(tmp_path, header, series, flags, suggestion):
    rows = [(day, one) for day in range(1, 9) for one in series]
    text = f"time,{header},v\n" + "".join(f"2026-01-0{day},{one},{n}\n" for n, (day, one) in enumerate(rows))
    assert f"Use -tags {suggestion} to" in error_of(tmp_path, text, *flags)
    assert len(read_text(tmp_path, text, "-tags", *shlex.split(suggestion))[0]) == len(rows)


def test_measured_values_are_not_suggested_as_tags(tmp_path):
    text = "time,a,b\n2026-01-01,1,5\n2026-01-02,2,6\n2026-01-01,3,7\n"
    message = error_of(tmp_path, text)
    assert re.search(r"t\.csv:4: this row has the same time \(2026-01-01T00:00:00Z\) as \S+t\.csv:2", message)
    assert "-tags" not in message
    assert read_text(tmp_path, text, "-keep-last")[0] == read_text(tmp_path, text, "-tags", "")[0] != []


def test_a_repeated_hour_suggests_a_time_zone(tmp_path):
    assert "-timezone" in error_of(tmp_path, "time,v\n2025-10-26 02:00,1\n2025-10-26 02:00,2\n")


def test_conflicts_outside_the_selected_time_range_are_ignored(tmp_path):
    text = "time,v\n2026-01-01,1\n2026-01-01,2\n2026-01-03,3\n"
    assert read_text(tmp_path, text, "-since", "2026-01-02")[0] == ["t v=3i 2026-01-03T00:00:00Z"]


@pytest.mark.parametrize("seed", range(by_profile(quick=6, full=20)))
@pytest.mark.slow
def test_conflicts_anywhere_in_a_file_agree_with_a_dictionary(tmp_path, monkeypatch, seed):
    monkeypatch.setattr("dsdb_cli.importing.text_input._CHUNK_BYTES", 2_000)
    monkeypatch.setattr("dsdb_cli.importing.reconciling.key_file.RUN_ROWS", 50)
    generator = random.Random(seed)
    rows = []
    for _ in range(400):  # Equal and complementary rows are not conflicts.
        second, room = generator.randrange(150), generator.choice("ab")
        values = [f"{second}.5", f"{room}{second}", str(second % 2 == 0)]
        rows.append([str(1767225600 + second), room, *(value * (generator.random() < 0.7) for value in values)])
    if seed % 2:
        field = generator.randrange(3)
        generator.choice(rows)[2 + field] = ["-1.5", "other", "True"][field]
    seen = {}
    has_conflict = any(
        seen.setdefault((*row[:2], field), row[field]) != row[field]
        for row in rows
        for field in (2, 3, 4)
        if row[field]
    )
    text = "time,room,f,s,b\n" + "".join(",".join(row) + "\n" for row in rows)
    if has_conflict:
        assert "would overwrite" in error_of(tmp_path, text, "-tags", "room")
    else:
        assert len(read_text(tmp_path, text, "-tags", "room")[0]) == sum(any(row[2:]) for row in rows)


def test_timestamps_are_not_suggested_as_tags(tmp_path):
    message = error_of(tmp_path, "date,v,seen\n2026-01-01,1,2027-03-01 10:00\n2026-01-01,2,2027-03-01 11:00\n")
    assert "-tags" not in message
    assert "Use -time seen to" in message
