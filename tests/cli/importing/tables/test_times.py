"""Each row's timestamp is detected and converted, or the import stops and suggests a flag."""

import random
from datetime import UTC, datetime, timedelta
from zoneinfo import ZoneInfo

import pyarrow as pa
import pytest

from dsdb_cli.importing.source import SourceError
from dsdb_cli.importing.table_options import TableOptions
from dsdb_cli.importing.tables.times.strings import TimeStrings
from tests.cli.importing.tables.reading import read_text


def times(tmp_path, text, *flags):
    lines, mistakes, _ = read_text(tmp_path, text, *flags)
    assert mistakes == []
    return [line.rpartition(" ")[2] for line in lines]


def column(cells, name="time"):
    return f"{name};v\n" + "".join(f"{cell};{number}\n" for number, cell in enumerate(cells))


@pytest.mark.parametrize(
    ("form", "step_s"),
    [
        *((form, 1) for form in (
            "%Y%m%d%H%M%S", "%Y%m%d%H%M%S000", "%Y%m%dT%H%M%SZ", "%Y%m%d_%H%M%S", "%Y-%m-%d %H:%M:%S,000",
            "%Y/%m/%d %H:%M:%S UTC", "%Y:%m:%d %H:%M:%S", "%Y-%m-%d_%H-%M-%S", "%-d.%-m.%Y %-H:%-M:%-S.000",
            "%m/%d/%y %I:%M:%S %p", "%d-%b-%y %H:%M:%S", "%a, %d %b %Y %H:%M:%S GMT", "%a %b %d %H:%M:%S %Y",
            "%d/%b/%Y:%H:%M:%S +0000", "%B %-d, %Y at %-I:%M:%S %p", "%Y-%m-%d %H:%M:%S +0000 UTC", "%a %d.%m.%Y %T",
            "%Y-%m-%dT%H:%M:%S.000000000000Z", "%Y-%m-%d %H%M%S",
        )),
        *((form, 60) for form in ("%Y%m%d%H%M", "%Y%m%d:%H%M", "%Y%m%d%H:%M", "%d.%m.%Y %H:%M - %d.%m.%Y 23:59")),
        *((form, 3_600) for form in ("%Y%m%d%H", "%Y-%m-%d %H", "%m/%d/%Y %-I %p")),
        *((form, 86_400) for form in ("%Y%m%d", "%b %d %Y", "%d %B %Y", "%Y-%j", "%d.%m.%y")),
    ],
)  # fmt: skip
@pytest.mark.slow
def test_formats_agree_with_strftime(tmp_path, form, step_s):
    generator = random.Random(form)
    seconds = generator.sample(range(1_200_000_000 // step_s, 1_750_000_000 // step_s), 60)
    moments = [datetime.fromtimestamp(number * step_s, UTC) for number in sorted(seconds)]
    assert times(tmp_path, column(one.strftime(form) for one in moments)) == [f"{one:%FT%TZ}" for one in moments]


@pytest.mark.slow_except(form=["%Y;%m;%d;%H;%M"])
@pytest.mark.parametrize(
    ("header", "form"),
    [
        ("DATE;START TIME;END TIME", "%F;%H:%M;23:59"),
        ("Uhrzeit;Datum", "%H:%M;%d.%m.%Y"),
        ("Tag;Zeitraum", "%d.%m.%Y;%H:%M - 23:59"),
        ("Date;Time", "%F 00:00:00;%-I:%M %p"),
        ("<DATE>;<TIME>", "%Y%m%d;%H%M00"),
        ("YYYYMMDD;HH;MM", "%Y%m%d;%-H;%-M"),
        ("Year;Month;Day;Hour;Minute", "%Y;%-m;%-d;%-H;%-M"),
        ("#YY;MM;DD;hh;mm", "%Y;%m;%d;%H;%M"),
        ("Year;DOY;Time", "%Y;%-j;%H%M"),
    ],
)
def test_a_time_in_several_columns(tmp_path, header, form):
    moments = [datetime(2025, 1, 18, 22, tzinfo=UTC) + timedelta(minutes=30 * number) for number in range(60)]
    text, expected = column((one.strftime(form) for one in moments), header), [f"{one:%FT%TZ}" for one in moments]
    assert times(tmp_path, text) == expected


@pytest.mark.slow_except(expected=["2025-01-19T09:00:00Z"])
@pytest.mark.parametrize(
    ("text", "flags", "expected"),
    [
        ("a;b;v\n19.01.2025;9:05;1", ["-time", "a,b"], "2025-01-19T09:05:00Z"),
        ("a;b;v\n930;19.01.2025;1", ["-time", "a,b"], "2025-01-19T09:30:00Z"),
        ("a;b;c;d;v\n2025;1;19;24;1", ["-time", "a,b,c,d"], "2025-01-20T00:00:00Z"),
        ("a;b;v\n19012025;09h05;1", ["-time", "a,b", "-time-format", "%d%m%Y %Hh%M"], "2025-01-19T09:05:00Z"),
        ("time;v\n1901202509;1", ["-time-format", "%d%m%Y%H"], "2025-01-19T09:00:00Z"),
        ("time;v\n45676,375;1", ["-time-format", "excel"], "2025-01-19T09:00:00Z"),
        ("time;v\n2025011909;1", ["-precision", "s"], "2034-03-03T15:18:29Z"),
        ("Date Time, GMT-05:00;v\n2025-01-19 09:00;1", [], "2025-01-19T14:00:00Z"),
        ("a, b;v\n2025-01-19 09:00;1", ["-time", "a, b", "-timezone", "+05:30"], "2025-01-19T03:30:00Z"),
        ("datetime;tz_cd;v\n2025-07-19 09:00;EDT;1", [], "2025-07-19T13:00:00Z"),
        ("time;v\n2025-07-19 09:00 CEST;1", [], "2025-07-19T07:00:00Z"),
        ("Date;Time;v\n2025-01-19 09:00;00:31:10;1", [], "2025-01-19T09:00:00Z"),
        ("Time;Date;v\n12.5;2025-01-19 09:00;1", [], "2025-01-19T09:00:00Z"),
        ("date;sunrise;v\n2025-01-19;07:58;1", [], "2025-01-19T00:00:00Z"),
        ("date;ts;v\n2025-01-19;2025-01-19 09:00;1", [], "2025-01-19T09:00:00Z"),
        ("date;created_at;v\n2025-01-19;2025-03-02 09:00;1", [], "2025-01-19T00:00:00Z"),
        ("Date;Time;AM/PM;v\n2025-01-19;01:00;PM;1", [], "2025-01-19T13:00:00Z"),
        ("Date;Time;Millis;v\n2025-01-19;01:00:00;50;1", [], "2025-01-19T01:00:00.05Z"),
        ("Year;Month;v\n1948;2;1", [], "1948-02-01T00:00:00Z"),
        ("Year;v\n1948;1", [], "1948-01-01T00:00:00Z"),
        ("period;v\n1999Q3;1", [], "1999-07-01T00:00:00Z"),
        ("date;v\n1999-03;1", [], "1999-03-01T00:00:00Z"),
        ("date;v\n19.01.68;1", [], "1968-01-19T00:00:00Z"),
    ],
)
def test_single_timestamp_is_parsed(tmp_path, text, flags, expected):
    assert times(tmp_path, text, *flags) == [expected]


@pytest.mark.parametrize(
    ("cells", "expected"),
    [
        (["1737277200.25", "1737277201"], ["2025-01-19T09:00:00.25Z", "2025-01-19T09:00:01Z"]),
        (["1737277200123", "1737277201123456"], ["2025-01-19T09:00:00.123Z", "2025-01-19T09:00:01.123456Z"]),
        (["1737277200000000001"], ["2025-01-19T09:00:00.000000001Z"]),
        (["-315619200", "0", "315532800"], ["1960-01-01T00:00:00Z", "1970-01-01T00:00:00Z", "1980-01-01T00:00:00Z"]),
        (["1801010100", "1801010160"], ["2027-01-27T00:35:00Z", "2027-01-27T00:36:00Z"]),
    ],
)
def test_epoch_units_by_magnitude(tmp_path, cells, expected):
    assert times(tmp_path, column(cells)) == expected


def test_an_interval_is_not_a_utc_offset(tmp_path):
    assert times(tmp_path, column(["2025-01-19 09:00-10:00", "2025-01-19 10:00-11:00"]))[0] == "2025-01-19T09:00:00Z"
    assert times(tmp_path, column(["2025-01-19 04:00-05:00", "2025-01-19 04:30-05:00"]))[0] == "2025-01-19T09:00:00Z"


def test_invalid_timestamps_are_rejected_without_overflow(tmp_path):
    for cells in (["1737277200", "1737277201", "99999999999"], ["2025011900", "2025011901", "2025013200"]):
        lines, mistakes, _ = read_text(tmp_path, column(cells))
        assert (len(lines), mistakes) == (2, [f"4: the row has no valid timestamp: {cells[2]}"])


@pytest.mark.slow
@pytest.mark.parametrize(
    ("cells", "flags", "expected"),
    [
        (["2501190900", "2501191000"], ["-time-format", "%y%m%d%H%M"], "2025-01-19T09:00:00Z"),
        (["25-01-19", "25-01-20"], ["-dates", "year-first"], "2025-01-19T00:00:00Z"),
        (["01/02/2025 10:00", "01/03/2025 10:00"], ["-dates", "day-first"], "2025-02-01T10:00:00Z"),
        (["2025-07-19 09:00 BST"], ["-timezone", "Europe/London"], "2025-07-19T08:00:00Z"),
        (["200101", "200102"], ["-time-format", "%y%m%d"], "2020-01-01T00:00:00Z"),
        (["45676", "45677"], ["-time-format", "excel"], "2025-01-19T00:00:00Z"),
    ],
)
def test_ambiguous_timestamps_suggest_resolving_flag(tmp_path, cells, flags, expected):
    with pytest.raises(SourceError, match=rf"t\.csv:2: .*{' '.join(flags)}"):
        read_text(tmp_path, column(cells))
    assert times(tmp_path, column(cells), *flags)[0] == expected


def test_rows_that_continue_across_midnight_show_the_order_of_day_and_month(tmp_path):
    assert times(tmp_path, column(["1/5/2025 23:45", "1/6/2025 0:00"]))[1] == "2025-01-06T00:00:00Z"
    assert times(tmp_path, column(["6/1/2025 0:00", "5/1/2025 23:45"]))[0] == "2025-01-06T00:00:00Z"


@pytest.mark.parametrize("newest_first", [False, True])
@pytest.mark.parametrize("minutes", [15, 60])
@pytest.mark.parametrize("order", ["by time", "by series", "by local time"])
@pytest.mark.parametrize(
    ("zone", "start"),
    [
        ("Europe/Berlin", "2025-10-25T23:00Z"),
        ("America/Santiago", "2025-04-06T01:00Z"),
        ("Europe/Berlin", "2025-03-29T23:00Z"),
    ],
)
@pytest.mark.slow
def test_local_times_around_a_clock_change(tmp_path, monkeypatch, zone, start, order, minutes, newest_first):
    monkeypatch.setattr("dsdb_cli.importing.text_input._CHUNK_BYTES", 128)
    moments = [datetime.fromisoformat(start) + timedelta(minutes=step) for step in range(0, 240, minutes)]
    rows = [(f"{one.astimezone(ZoneInfo(zone)):%F %R}", meter, f"{one:%FT%TZ}") for one in moments for meter in "ab"]
    rows.sort(key=lambda row: {"by time": row[2], "by series": row[1], "by local time": row[0]}[order])
    text = "time,meter,utc\n" + "".join(",".join(row) + "\n" for row in (rows[::-1] if newest_first else rows))
    lines, _, notes = read_text(tmp_path, text, "-tags", "meter", "-time", "time", "-timezone", zone)
    assert sorted(lines) == sorted(f't,meter={meter} utc="{utc}" {utc}' for _, meter, utc in rows)
    assert "warning" not in notes


@pytest.mark.parametrize(
    ("text", "flags", "warning"),
    [
        (column(["2025-10-26 01:30", "2025-10-26 02:30"]), ["-timezone", "Europe/Berlin"], "t.csv:3 occurs twice"),
        (column(["2025-03-30 02:30"]), ["-timezone", "Europe/Berlin"], "t.csv:2 does not exist"),
        (column(["1737277200"]), ["-precision", "ms"], "is in January 1970"),
        (column(["2025-01-19", "2205-01-20"]), [], "more than a year in the future"),
        ("Time zone;Europe/Berlin\n" + column(["2025-01-19 09:00"]), [], 'mentions "Europe/Berlin"'),
    ],
)
def test_suspicious_timestamps_produce_warning(tmp_path, text, flags, warning):
    assert warning in read_text(tmp_path, text, *flags)[2]


def test_a_historical_series_through_1970_has_no_warning(tmp_path):
    assert "warning" not in read_text(tmp_path, column(["1969-01-01", "1970-01-01", "1971-01-01"]))[2]


@pytest.mark.parametrize(
    "form", ["%F", "%F %H", "%FT%H:%M", "%F %T.%f", "%FT%TZ", "%FT%T.%f+05:30", "%F %T-0800", "%FT%R+01"]
)
def test_the_iso_shortcut_agrees_with_the_patterns(form):
    generator = random.Random(form)
    moments = [datetime.fromtimestamp(generator.uniform(-2e9, 4e9), UTC) for _ in range(300)]
    cells, strings = pa.array([one.strftime(form) for one in moments]), TimeStrings(TableOptions())
    strings.add(cells)
    for fast, plain in zip(strings.convert(cells), strings.convert_with_patterns(cells), strict=True):
        assert fast.tolist() == plain.tolist()


@pytest.mark.parametrize("form", ["{month}/1/{year}", "01/{month:02}/{year}"])
def test_one_row_per_month_shows_the_order_of_day_and_month(tmp_path, form):
    cells = [form.format(month=month, year=year) for year in (2024, 2025) for month in range(1, 13)]
    assert times(tmp_path, column(cells))[1] == "2024-02-01T00:00:00Z"


def test_a_long_history_suggests_a_longer_shard_duration(tmp_path):
    cells = [f"{year}-{month:02}" for year in range(1975, 2025) for month in range(1, 13)]
    assert "SHARD DURATION" in read_text(tmp_path, column(cells))[2]


def test_the_suggested_zones_use_the_ambiguous_abbreviation(tmp_path):
    with pytest.raises(SourceError, match="-timezone America/Chicago or -timezone Asia/Shanghai"):
        read_text(tmp_path, "time,x\n2026-01-19 09:00 CST,1\n")


@pytest.mark.slow_except(expected=["2020-11-24T00:00:00Z"])
@pytest.mark.parametrize(
    ("text", "flags", "expected"),
    [
        ("time,v\n2021年4月8日,1\n", (), "2021-04-08T00:00:00Z"),
        ("time,v\n2021年4月,1\n", (), "2021-04-01T00:00:00Z"),
        ("time,v\n2021/4/8 下午 03:00:00,1\n", (), "2021-04-08T15:00:00Z"),
        ("time,v\n2021-04-08 오전 12:30,1\n", (), "2021-04-08T00:30:00Z"),
        ("date,time,v\n2021-04-08,11:00:00 odp.,1\n2021-04-08,11:15:00 odp.,2\n", (), "2021-04-08T23:00:00Z"),
        ("time,v\nDesember 2021,1\n", (), "2021-12-01T00:00:00Z"),
        (
            "time,v\nDu 24/11/2020 au 29/11/2020,1\n",
            ("-time-format", "Du %d/%m/%Y au %d/%m/%Y"),
            "2020-11-24T00:00:00Z",
        ),
    ],
)
def test_local_spellings(tmp_path, text, flags, expected):
    assert read_text(tmp_path, text, *flags)[0][0] == f"t v=1i {expected}"


def test_an_unreadable_time_of_day_is_not_taken_for_a_field(tmp_path):
    with pytest.raises(SourceError, match="not a recognized date"):
        read_text(tmp_path, "date,time,v\n2021-04-08,11:00 ip.,1\n2021-04-08,11:15 ip.,2\n", "-keep-all")


def test_the_time_of_an_export_is_not_taken_for_the_time_of_its_rows(tmp_path):
    rows = "".join(f"2019-05-0{day},1,2021-04-20T10:21:46.{day}\n" for day in range(1, 5))
    with pytest.raises(SourceError, match="Use -time period if"):
        read_text(tmp_path, f"period,v,timestamp\n{rows}")


@pytest.mark.slow
@pytest.mark.parametrize(
    ("header", "joint", "flags"),
    [("Dia,Hora", ",", ("-time", "Dia,Hora")), ("time", " ", ("-time-format", "%d/%m/%Y %H-%H"))],
)
def test_a_range_of_hours_is_not_a_utc_offset(tmp_path, header, joint, flags):
    text = f"{header},v\n" + "".join(f"30/10/2021{joint}{hour:02}-{hour + 1:02},{hour}\n" for hour in range(24))
    with pytest.raises(SourceError, match=" '?".join(flags)):
        read_text(tmp_path, text)
    assert read_text(tmp_path, text, *flags)[0] == [f"t v={hour}i 2021-10-30T{hour:02}:00:00Z" for hour in range(24)]


@pytest.mark.slow
@pytest.mark.parametrize(
    ("cells", "form", "first"),
    [
        (["2026-03-14 0800-0900", "2026-03-14 0900-1000"], "%Y-%m-%d %H%M-%H%M", "2026-03-14T08"),
        (["2026-03-14 08-09", "2026-03-14 09-10"], "%Y-%m-%d %H-%H", "2026-03-14T08"),
        (["2004-05", "2005-06"], "%Y-%y", "2004-01-01T00"),
    ],
)
def test_ranges_without_colons_need_a_format(tmp_path, cells, form, first):
    text = "time,v\n" + "".join(f"{cell},1\n" for cell in cells)
    with pytest.raises(SourceError, match=f"'{form}' if they are intervals"):
        read_text(tmp_path, text)
    assert read_text(tmp_path, text, "-time-format", form)[0][0] == f"t v=1i {first}:00:00Z"


def test_the_advice_mentions_a_time_of_day_that_was_not_read(tmp_path):
    with pytest.raises(SourceError, match="time of day, use -time Date,Time"):
        read_text(tmp_path, "Date,Time,v\n2026-03-14,8.30,1\n2026-03-14,8.45,2\n")


def test_a_fraction_is_not_read_as_minutes(tmp_path):
    with pytest.raises(SourceError, match="may be a fraction of a day"):
        read_text(tmp_path, "Date,Time,v\n2026-03-14,0.25,1\n2026-03-14,0.5,2\n", "-time", "Date,Time")


def test_a_month_is_not_read_as_a_year(tmp_path):
    with pytest.raises(SourceError, match="does not contain years"):
        read_text(tmp_path, "a,b,c,v\n1,13,10,1.5\n", "-time", "a,b,c")
