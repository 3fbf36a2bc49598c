"""Workbooks, written by openpyxl and XlsxWriter, compared with the equivalent CSV files."""

import random
import shlex
import zipfile
from datetime import date, datetime, time, timedelta

import openpyxl
import pytest
import xlsxwriter
from openpyxl.utils.datetime import CALENDAR_MAC_1904

from dsdb_cli.importing.source import SourceError
from tests.cli.importing.tables.reading import read
from tests.helpers.examples import by_profile

DAY, NEXT_DAY = date(2026, 3, 1), date(2026, 3, 2)
TABLE = [["time", "level"], [DAY, 1.5], [NEXT_DAY, 2.5]]
CSV = "time,level\n2026-03-01,1.5\n2026-03-02,2.5\n"


def workbook(**sheets):
    book = openpyxl.Workbook()
    book.remove(book.active)
    for name, rows in sheets.items():
        sheet = book.create_sheet(name)
        for row in rows:
            sheet.append(row)
    return book


@pytest.fixture
def load(tmp_path):
    def load(book, *flags):
        book.save(tmp_path / "t.xlsx")
        return read(tmp_path / "t.xlsx", *flags)

    return load


@pytest.fixture
def points(tmp_path):
    def points(text, *flags):
        (tmp_path / "t.csv").write_text(text)
        return read(tmp_path / "t.csv", *flags)[0]

    return points


@pytest.mark.slow
@pytest.mark.parametrize("seed", range(by_profile(quick=2, full=12)))
def test_variants_have_the_points_of_the_csv_file(load, points, seed):
    choose = random.Random(seed).choice
    header, start = ["time", "level", "pumps", "open", "state"], datetime.fromisoformat("2026-03-13 22:00")
    choices = [1.234, -0.5, 1e-7, None], [7, 1200, None], [True, False], ["ok", "low water", None]
    data = [[start + timedelta(minutes=10 * step), *map(choose, choices)] for step in range(30)]
    text = "\n".join(",".join("" if cell is None else str(cell) for cell in row) for row in [header, *data])
    spelling, margin = choose(["%d.%m.%Y %H:%M", "%m/%d/%Y %I:%M %p", "%d %b %Y %H:%M"]), [None] * choose([0, 1, 9])
    rows = choose([[], [[], []], [["Report 2026"], []], [[*margin, "Created", DAY], [*margin, "Height", 478]]])
    rows += [margin + header, choose([[], [*margin, None, "m"]])]
    for moment, level, *rest in data:
        level = choose([None, "", " ", "n/a", "#DIV/0!"]) if level is None else level
        rows += [[*margin, choose([moment, moment.strftime(spelling)]), level, *rest], *choose([[], [[]]])]
    book = workbook(Data=rows + choose([[], [[], [*margin, "1) Provisional values"], ["Source: the utility"]]]))
    book.epoch = choose([book.epoch, CALENDAR_MAC_1904])
    assert load(book)[:2] == (points(text, "-types", "pumps=float"), [])


@pytest.mark.slow
def test_whole_numbers_are_floats_unless_they_would_lose_digits(load):
    book = workbook(Data=[["time", "rain", "id", "count"], [DAY, 0, "9007199254740993", 3]])
    assert load(book, "-types", "count=integer")[0][0].split()[1] == "rain=0,id=9007199254740993i,count=3i"


@pytest.mark.slow
@pytest.mark.parametrize("is_1904", [False, True])
def test_times_of_day_and_the_end_of_a_day(load, points, is_1904):
    clocks = [time(0, 0), 0.0416666666666, time(1, 2, 3, 250_000), timedelta(hours=24), 1, 1.000000000001]
    book = workbook(Data=[["Date", "Time", "v"], *([DAY + timedelta(n), one, 1.5] for n, one in enumerate(clocks))])
    book.epoch = CALENDAR_MAC_1904 if is_1904 else book.epoch
    for cell in ("B3", "B6", "B7"):
        book["Data"][cell].number_format = "h:mm"
    times = ["01 00:00", "02 01:00", "03 01:02:03.25", "05 00:00", "06 00:00", "07 00:00"]
    assert load(book)[:2] == (points("time,v\n" + "".join(f"2026-03-{one},1.5\n" for one in times)), [])


@pytest.mark.slow
def test_noise_in_serial_times_is_rounded(load, points):
    book = workbook(Data=TABLE)
    book["Data"]["A2"], book["Data"]["A3"] = 46081.9999999999, 46083.0000000001
    assert load(book)[0] == points(CSV)


@pytest.mark.slow
def test_merged_labels_apply_to_each_row_but_merged_values_do_not(load, points):
    book = workbook(Data=[["Year", "Month", "v", "sum"], [2025, 1, 1.25, 3.5], [None, 2, 2.25]])
    book["Data"].merge_cells("A2:A3")
    book["Data"].merge_cells("D2:D3")
    assert load(book)[0] == points("time,v,sum\n2025-01,1.25,3.5\n2025-02,2.25,\n")


@pytest.mark.slow
def test_a_total_is_rejected_with_its_row_number(load, points):
    lines, mistakes, _ = load(workbook(Data=[[], [], *TABLE, [], ["Total", 4, "=B4+B5"]]))
    assert (lines, len(mistakes)) == (points(CSV), 1)
    assert "t.xlsx, sheet Data, row 7: the row has no valid timestamp" in mistakes[0]


@pytest.mark.slow
@pytest.mark.parametrize("row", [[date(2026, 3, 3), "=B3*2"], ["=A3+1", "=B3*2"]])
def test_a_formula_without_a_result_is_an_error(load, row):
    with pytest.raises(SourceError, match="sheet Data, row 4: a formula has no stored result"):
        load(workbook(Data=[*TABLE, row]))


@pytest.mark.slow
def test_the_placeholder_of_xlsxwriter_is_not_a_result(tmp_path, points):
    def load(**result):
        with xlsxwriter.Workbook(tmp_path / "t.xlsx", {"default_date_format": "d.m.yy"}) as book:
            sheet = book.add_worksheet()
            for number, row in enumerate(TABLE):
                sheet.write_row(number, 0, row)
            sheet.write_formula("B3", "=B2+1", **result)
        return read(tmp_path / "t.xlsx")[0]

    assert load(value=2.5) == points(CSV)
    with pytest.raises(SourceError, match="row 3: a formula has no stored result"):
        load()


@pytest.mark.slow
def test_notes_and_hidden_sheets_are_listed(load, points):
    events = [["when", "event", "by"], [DAY, "opened", "Ann"]]
    about = [["Created", DAY], ["Changed", NEXT_DAY]]
    book = workbook(Info=about, Help=[["level", "in metres"]], Data=TABLE, Old=TABLE, Log=events, Empty=[])
    book["Old"].sheet_state = "hidden"
    lines, _, notes = load(book, "-tags", "by")
    assert lines == points(CSV) + points("time,event,by\n2026-03-01,opened,Ann", "-tags", "by")
    assert all(f"sheet {name}: skipped" in notes for name in ("Info", "Help", "Old"))
    assert load(book, "-sheet", "old")[0] == points(CSV)
    with pytest.raises(SourceError, match=r'no sheet "New" for -sheet\. Its sheets are: Info, Help'):
        load(book, "-sheet", "New")


@pytest.mark.slow
def test_an_unreadable_data_sheet_is_not_skipped(load):
    with pytest.raises(SourceError, match=r"sheet Raw, row 1: no column .*\n.* -sheet Data\.$"):
        load(workbook(Data=TABLE, Raw=[["a", "b"], *[[1.5, 2.5]] * 20]))


@pytest.mark.slow
def test_sheets_that_collide_need_a_tag(load, points):
    book = workbook(East=TABLE[:2], West=[TABLE[0], [DAY, 9.5]])
    with pytest.raises(SourceError, match=r"sheet West, row 2.*sheet East, row 2.* -sheet-tag sheet"):
        load(book)
    expected = points("time,sheet,level\n2026-03-01,East,1.5\n2026-03-01,West,9.5", "-tags", "sheet")
    assert load(book, "-sheet-tag", "sheet")[0] == expected


@pytest.mark.slow
@pytest.mark.parametrize("times", [(DAY, NEXT_DAY), (2024, 2025), ("2025 Q1", "2025 Q2")])
def test_times_across_the_columns(load, points, times):
    rows = [["Year", *times], ["coal", 1.5, 2.5], ["gas", 1767225600.5, 4.5]]
    expected = points(f"time,coal,gas\n{times[0]},1.5,1767225600.5\n{times[1]},2.5,4.5")
    long = "".join(f"{time},{row[0]},{row[at]}\n" for row in rows[1:] for at, time in enumerate(times, 1))
    assert load(workbook(Data=[["Energy"], *rows]))[:2] == (points(f"time,Year,value\n{long}", "-tags", "Year"), [])
    assert load(workbook(Data=zip(*rows, strict=True)))[:2] == (expected, [])


@pytest.mark.slow
def test_times_of_day_across_the_columns_are_not_silently_fields(load):
    book = workbook(Data=[["Date", time(0), time(8), time(16)], [DAY, 1, 2, 3], [NEXT_DAY, 4, 5, 6]])
    with pytest.raises(SourceError, match=r"-unpivot value.* -header 1 "):
        load(book)
    assert len(load(book, "-header", "1")[0]) == 2


@pytest.mark.slow
def test_the_time_flag_applies_to_the_sheets_that_have_its_columns(load, points):
    book = workbook(A=[["Seen", "level"], TABLE[1]], B=[TABLE[0], TABLE[2]])
    assert load(book, "-time", "Seen")[0] == points(CSV)
    with pytest.raises(SourceError, match='no column "Sen"'):
        load(book, "-time", "Sen")


@pytest.mark.slow
@pytest.mark.parametrize(("order", "spelling"), [("day-first", "%d/%m/%Y %H:%M"), ("month-first", "%m/%d/%Y %H:%M")])
def test_swapped_dates_are_restored_even_if_the_text_starts_late(load, points, order, spelling):
    times = [datetime.fromisoformat("2026-03-11") + timedelta(minutes=n) for n in range(2900)]
    cells = [one.strftime(spelling) if one.day > 12 else one.replace(month=one.day, day=3) for one in times]
    book = workbook(Data=[TABLE[0], *([cell, 1.5] for cell in cells)])
    with pytest.raises(SourceError, match=f"Use -dates {order} "):
        load(book, "-header", "1")
    assert load(book, "-dates", order)[0] == points("time,level\n" + "".join(f"{one},1.5\n" for one in times))


@pytest.mark.slow
def test_dates_that_a_spreadsheet_has_swapped(load):
    def march(*dates):
        return load(workbook(Data=[TABLE[0], *([one, 1.5] for one in (*dates, "13/03/2026"))]))[0]

    assert len(march(date(2026, 3, 11), date(2026, 3, 12))) == 3
    with pytest.raises(SourceError, match="row 2: the day and the month of 2026-11-03"):
        march(date(2026, 11, 3), date(2026, 12, 3))


@pytest.mark.slow
def test_a_time_format_also_covers_dates_and_numbers(load, points):
    book = workbook(Data=[*TABLE[:2], ["2026.04", 2.5], [2026.1, 3.5]])
    assert load(book, "-time-format", "%Y.%m")[:2] == (points("time,level\n2026-03,1.5\n2026-04,2.5\n2026-10,3.5"), [])


@pytest.mark.slow
def test_sheets_agree_on_the_type_of_a_field(load, points):
    assert load(workbook(A=TABLE[:2], B=[TABLE[0], [NEXT_DAY, 2]]))[0] == points(CSV.replace("2.5", "2"))


@pytest.mark.slow
@pytest.mark.parametrize("cell", ["XFD1048576", "XFD2"])
def test_a_far_away_cell_is_refused(load, cell):
    book = workbook(Data=TABLE)
    book["Data"][cell] = 1
    with pytest.raises(SourceError, match=r"sheet Data: .* limit .* stray cells"):
        load(book)


@pytest.mark.slow
def test_empty_rows_do_not_count_as_cells(load, points):
    book = workbook(Data=[["time", "site", "level"], [DAY, "east", 1.5]])
    for cell, value in {"A500000": NEXT_DAY, "B500000": "west", "C500000": 2.5, "A500001": DAY, "C500001": 3.5}.items():
        book["Data"][cell] = value
    book["Data"].merge_cells("B500000:B500002")
    book["Data"]["CB1048576"] = 1
    lines, (problem,), _ = load(book, "-tags", "site")
    assert lines == points(f"time,site,level\n{DAY},east,1.5\n{NEXT_DAY},west,2.5\n{DAY},west,3.5", "-tags", "site")
    assert "sheet Data, row 1048576: the row has no valid timestamp" in problem


@pytest.mark.slow
def test_a_workbook_that_expands_too_far_is_refused(tmp_path):
    workbook(Data=TABLE).save(path := tmp_path / "t.xlsx")
    with zipfile.ZipFile(path, "a") as archive:
        archive.writestr("xl/large.xml", "")
        archive.getinfo("xl/large.xml").file_size = 1 << 30
    with pytest.raises(SourceError, match="expands beyond the limit of 1 GiB"):
        read(path)


@pytest.mark.slow
def test_damaged_and_encrypted_files(tmp_path):
    workbook(Data=TABLE).save(path := tmp_path / "t.xlsx")
    path.write_bytes(path.read_bytes()[:2_000])
    with pytest.raises(SourceError, match=r"t\.xlsx: the file is truncated"):
        read(path)
    path.write_bytes(bytes.fromhex("d0cf11e0a1b11ae1") + "EncryptedPackage".encode("utf-16-le"))
    with pytest.raises(SourceError, match=r"t\.xlsx: the workbook is encrypted"):
        read(path)


@pytest.mark.slow
def test_the_suffix_does_not_matter(tmp_path, points):
    workbook(Data=TABLE).save(tmp_path / "t.dat")
    assert read(tmp_path / "t.dat")[0] == points(CSV)


@pytest.mark.slow
def test_consecutive_years_under_an_annual_heading_are_times(load, points):
    rows = [["Annual mean", "x"], [2001, 1.5], [2002, 2.5]]
    assert load(workbook(a=rows))[0] == points("year,x\n2001,1.5\n2002,2.5\n")
    with pytest.raises(SourceError, match="-time 'Annual mean'"):
        load(workbook(a=[*rows, [1950, 3.5]]))


def test_times_of_day_without_dates_are_named_as_the_cause(load):
    rows = [[None, DAY], [None, "x", "y", None, None, None], *([time(n), 1, 2, *[None] * 5, 3] for n in range(1, 9))]
    with pytest.raises(SourceError, match=r"row 3: the rows have times of day.*but no dates"):
        load(workbook(a=rows))


@pytest.mark.slow
def test_a_day_heading_is_skipped_and_an_empty_date_is_named(load):
    rows = [["date", "hour", "x"], ["March 01, 2026"], [DAY, 1, 1.5], [DAY, 2, 2.5], [None, 1, 3.5]]
    lines, (problem,), notes = load(workbook(a=rows))
    assert len(lines) == 2
    assert "row 5: the row has no valid timestamp, because date is empty" in problem
    assert 'such as "2026-03-01 01"' in notes


@pytest.mark.slow
def test_an_unformatted_date_names_its_flag(load, points):
    book = workbook(a=[*TABLE, [46084, 3.5]])
    assert "-time-format excel" in load(book)[1][0]
    assert load(book, "-time-format", "excel")[0] == points(CSV + "2026-03-03,3.5\n")


@pytest.mark.slow
@pytest.mark.parametrize(
    ("cells", "expected"), [([0.5, "45%"], "0.5 0.45"), (["50 %", "4,5 %"], "0.5 0.045"), ([50, "45%"], "50 45")]
)
def test_percentages_as_text_need_a_unit(load, cells, expected):
    book = workbook(Data=[["time", "v"], *zip((DAY, NEXT_DAY), cells, strict=True)])
    with pytest.raises(SourceError, match=r'sheet Data, row \d: ".*%" in column v is text') as raised:
        load(book)
    lines = load(book, *shlex.split(str(raised.value).rpartition("as in ")[2]))[0]
    assert [line.split()[1] for line in lines] == [f"v={value}" for value in expected.split()]


@pytest.mark.slow
def test_a_tag_must_be_a_column_of_some_sheet(load):
    with pytest.raises(SourceError, match=r'no column "stie" for -tags. Its columns are: time, level, site\.$'):
        load(workbook(A=TABLE, B=[["time", "site", "level"], [DAY, "east", 1.5]]), "-tags", "stie")


@pytest.mark.slow
def test_an_opendocument_spreadsheet(tmp_path, points):
    def cell(kind, value, repeated=1):
        key = "value" if kind in ("float", "percentage") else f"{kind}-value"
        content = f'office:value-type="{kind}" office:{key}="{value}"' if kind else ""
        return f'<table:table-cell table:number-columns-repeated="{repeated}" {content}/>'

    kinds = "date", "time", "percentage", "boolean"
    data = [(DAY, "PT10H30M00S", 0.45, "true"), (DAY, "PT24H00M00S", 0.5, "false")]
    rows = [
        cell("string", "Report"),
        "".join(cell("string", name) for name in ("Date", "Time", "load", "on", "a", "b")),
    ]
    rows += ["".join(map(cell, kinds, row)) + cell("float", 1.234, 2) for row in data]
    body = "".join(f"<table:table-row>{row}{cell('', '', 1_000)}</table:table-row>" for row in rows)
    body += f'<table:table-row table:number-rows-repeated="1048000">{cell("", "", 1_024)}</table:table-row>'
    with zipfile.ZipFile(tmp_path / "t.ods", "w") as archive:
        archive.writestr("mimetype", "application/vnd.oasis.opendocument.spreadsheet")
        archive.writestr("META-INF/manifest.xml", "<manifest:manifest/>")
        archive.writestr("content.xml", f'<table:table table:name="Data">{body}</table:table>')
    text = "time,load,on,a,b\n2026-03-01 10:30,0.45,true,1.2340,1.2340\n2026-03-02 00:00,0.5,false,1.2340,1.2340\n"
    assert read(tmp_path / "t.ods")[:2] == (points(text), [])


@pytest.mark.slow
def test_fractions_do_not_continue_percentages(tmp_path):
    (tmp_path / "a.csv").write_text(f"time,v\n{DAY},45%\n")
    workbook(Data=[["time", "v"], [NEXT_DAY, 0.46]]).save(tmp_path / "b.xlsx")
    with pytest.raises(SourceError, match=r"row 2: column v has fractions such as 0\.46, .* -units v=%"):
        read(tmp_path, "-measurement", "m")
    lines = read(tmp_path, "-measurement", "m", "-units", "v=1")[0]
    assert [line.split()[1] for line in lines] == ["v=0.45", "v=0.46"]


@pytest.mark.slow
def test_values_below_an_unreadable_year_do_not_become_names(load, points):
    lines, mistakes, _ = load(workbook(Data=[[None, "mid-2017", *range(2018, 2028)], ["wage", *[1.5] * 11]]))
    assert lines == points(
        "column1,year,value\n" + "".join(f"wage,{year},1.5\n" for year in range(2018, 2028)), "-tags", "column1"
    )
    assert "mid-2017" in mistakes[0]


@pytest.mark.slow
def test_files_and_sheets_without_rows_do_not_stop_a_folder(tmp_path):
    workbook(May=TABLE, June=TABLE[:1]).save(tmp_path / "a.xlsx")
    workbook(July=TABLE[:1]).save(tmp_path / "b.xlsx")
    (tmp_path / "c.json").write_text("[]")
    lines, _, notes = read(tmp_path)
    assert len(lines) == 2
    assert "without data in a supported format: b.xlsx, c.json" in notes


@pytest.mark.slow
@pytest.mark.parametrize("header", [[[None, "level"]], [["Tarih", "level"]], []])
def test_a_distant_note_does_not_change_the_header(load, header):
    rows = [*header, *TABLE[1:]]
    assert load(workbook(Data=[["Report"], [], *rows, [*[None] * 12, "Note"]]))[0] == load(workbook(Data=rows))[0]


@pytest.mark.slow
def test_rows_of_attributes_do_not_replace_the_names(load, points):
    attributes = [[label, "daily", "daily"] for label in "ABCDEFGHIJKL"]
    book = workbook(Data=[["Code", "gold", "oil"], *attributes, *([DAY + timedelta(n), 1.5, 2.5] for n in range(40))])
    assert load(book)[0][:1] == points("time,gold,oil\n2026-03-01,1.5,2.5")


def test_sparse_rows_below_a_wide_header_are_not_the_header(load, points):
    settings = [[None, None, "Alert", "High"]] * 10
    book = workbook(Data=[[*TABLE[0], *"abcdefgh"], *settings, *([DAY + timedelta(n), 1.5] for n in range(40))])
    assert load(book)[0][0] == points(CSV)[0]
