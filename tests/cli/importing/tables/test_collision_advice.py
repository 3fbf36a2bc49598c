"""The flags that are suggested for colliding rows store every row in one step."""

import random
import re
import shlex
from collections import Counter
from datetime import UTC, datetime, timedelta
from itertools import product
from zoneinfo import ZoneInfo

import openpyxl
import pyarrow as pa
import pyarrow.parquet as pq
import pytest

from dsdb_cli.commands.import_options import parse_import
from dsdb_cli.importing.kinds import open_source
from dsdb_cli.importing.source import Points, SourceError
from tests.cli.importing.tables.reading import read
from tests.helpers.examples import by_profile


def write(path, header, rows):
    path.write_text("".join(",".join(map(str, row)) + "\n" for row in [header, *rows]))
    return path


def follow(path, *flags):
    """Return the suggested flags, and the number of distinct points that they give."""
    with pytest.raises(SourceError, match=r"-keep-last would discard \d") as caught:
        read(path, *flags)
    advice = re.search(r"Use (.*) to store every row", caught.value.message)[1]
    lines = read(path, *flags, *shlex.split(advice))[0]
    return advice, len({(line.split()[0], line.split()[-1]) for line in lines})


@pytest.mark.slow
@pytest.mark.parametrize("seed", range(by_profile(quick=4, full=24)))
def test_combined_causes_are_resolved_in_one_step(tmp_path, seed):
    generator = random.Random(seed)
    has_clock_change, has_hour_column, has_stray_row = (seed >> bit & 1 for bit in range(3))
    columns = {"direction": ["in", "out"], "meter_id": [17, 4711], "floor": [1, 2, 3]}
    tags = generator.sample(list(columns), generator.randint(1, 2))
    zone, day = generator.choice([("Europe/Berlin", "2025-10-26"), ("America/New_York", "2025-11-02")])
    start = datetime.fromisoformat(day if has_clock_change else "2025-06-01").replace(tzinfo=UTC)
    rows = []
    for hour, series in product(range(-4, 20), product(*map(columns.get, tags))):
        local = (start + timedelta(hours=hour)).astimezone(ZoneInfo(zone))
        time = f"{local:%F,%-H}" if has_hour_column else f"{local:%F %R}"
        rows.append([time, *series, generator.randrange(3), generator.choice(["dry", "wet"]), generator.random()])
    rows += [[*rows[-1][:-3], 1, "icy", 0.5]] * has_stray_row
    header = ["date,delivery hour" if has_hour_column else "time", *tags, "pulses", "road", "kwh"]
    path = write(tmp_path / "t.csv", header, rows[:: generator.choice([1, -1])])
    given = generator.choice([[], ["-timezone", zone]])
    expected = ["-time 'date,delivery hour'"] * has_hour_column + [f"-tags {','.join(tags)}"]
    expected += [f"-timezone {zone}"] * (has_clock_change and not given) + ["-keep-all"] * has_stray_row
    assert follow(path, *given) == (" ".join(expected), len(rows))


@pytest.mark.slow
@pytest.mark.parametrize(
    ("header", "row"),
    [("id,amount", "{n},{n}.5"), ("description,x", "shop {n},1"), ("door,x", "{state},{n}"), ("user", "user{half}")],
)
def test_events_are_numbered(tmp_path, header, row):
    rows = [[f"2025-01-1{n // 2}", row.format(n=n, half=n % 2, state=["on", "off"][n % 2])] for n in range(12)]
    assert follow(write(tmp_path / "t.csv", ["date", header], rows)) == ("-keep-all", 12)


@pytest.mark.slow
def test_files_and_sheets_become_tags(tmp_path):
    for number in range(2):
        book = openpyxl.Workbook()
        for index, sheet in enumerate([book.active, book.create_sheet("other")]):
            sheet.append(["time", "x"])
            sheet.append(["2025-01-19 09:00", 2 * number + index])
        book.save(tmp_path / f"{number}.xlsx")
    assert follow(tmp_path / "0.xlsx") == ("-sheet-tag sheet", 2)
    assert follow(tmp_path, "-measurement", "m") == ("-file-tag file -sheet-tag sheet", 4)


def test_parquet_files_become_tags(tmp_path):
    for number in range(2):
        pq.write_table(pa.table({"time": ["2025-01-19"], "x": [number]}), tmp_path / f"{number}.parquet")
    assert follow(tmp_path) == ("-file-tag file", 2)


def test_overlapping_files_are_not_a_repeated_hour(tmp_path):
    rows = [[f"2025-10-26 0{hour}:00", number] for number, hour in enumerate([1, 2, 2, 3])]
    whole = read(write(tmp_path / "a.csv", ["time", "x"], rows), "-measurement", "m", "-timezone", "Europe/Berlin")[0]
    write(tmp_path / "b.csv", ["time", "x"], rows[:2])
    write(tmp_path / "c.csv", ["time", "x"], rows[::-1])
    assert set(read(tmp_path, "-measurement", "m", "-timezone", "Europe/Berlin")[0]) == set(whole)


@pytest.fixture
def events(tmp_path, monkeypatch):
    monkeypatch.setattr("dsdb_cli.importing.text_input._CHUNK_BYTES", 1_000)
    monkeypatch.setattr("dsdb_cli.importing.reconciling.key_file.RUN_ROWS", 50)
    generator = random.Random(2)
    rows = [[1767225600 + generator.randrange(90), *generator.choices([1, 2, ""], k=2)] for _ in range(400)]
    return write(tmp_path / "t.csv", ["time", "occurrence", "x"], rows), [row for row in rows if any(row[1:])]


@pytest.mark.slow
def test_the_discarded_rows_agree_with_a_dictionary(events):
    path, rows = events
    last = {(row[0], field): row[field] for row in rows for field in (1, 2) if row[field]}
    lost = sum(any(row[field] and row[field] != last[row[0], field] for field in (1, 2)) for row in rows)
    with pytest.raises(SourceError, match=f"-keep-last would discard {lost} rows"):
        read(path)
    for flags in (["-keep-last"], ["-tags", ""]):
        assert f"discards {lost} rows" in read(path, *flags)[2]


@pytest.mark.slow
def test_occurrences_agree_with_a_counter_and_survive_a_resume(events):
    path, rows = events
    seen, expected = Counter(), []
    for time, *_ in rows:
        seen[time] += 1
        expected.append(f"t,occurrence_2={seen[time]}" if seen[time] > 1 else "t")
    assert [line.split()[0] for line in read(path, "-keep-all")[0]] == expected
    options = parse_import(["-database", "d", "-keep-all", str(path)], {}).source
    whole, rest = (
        [item.body for item in open_source(str(path), options).read(after) if isinstance(item, Points)]
        for after in ("", "2")
    )
    assert rest == whole[2:] != []


def test_series_with_several_rows_per_timestamp_keep_their_tag(tmp_path):
    rows = [[1767225600 + n // 24, "ab"[n % 2], n + 0.5] for n in range(96)]
    assert follow(write(tmp_path / "t.csv", ["time", "probe", "x"], rows)) == ("-tags probe -keep-all", 96)


def test_names_need_not_repeat_in_a_tiny_file(tmp_path):
    rows = [[1767225600 + n // 2, room, n] for n, room in enumerate(["hall", "attic", "cellar"])]
    assert follow(write(tmp_path / "t.csv", ["time", "room", "x"], rows)) == ("-tags room", 3)


@pytest.mark.slow
@pytest.mark.parametrize("offset", ["", "Z", "+03:00", "-05:00"])
@pytest.mark.parametrize("clock", ["{}", "{}:00"])
def test_hours_are_added_to_midnight_in_any_zone(tmp_path, offset, clock):
    rows = [[f"2026-01-01T00:00:00{offset}", hour + 0.5, clock.format(hour)] for hour in range(24)]
    path = write(tmp_path / "t.csv", ["date", "x", "interval"], rows)
    assert follow(path) == ("-time date,interval", 24)
    lines = read(path, "-time", "date,interval")[0]
    rows = [[f"2026-01-01T{hour:02}:00:00{offset}", hour + 0.5] for hour in range(24)]
    assert lines == read(write(path, ["time", "x"], rows))[0]
