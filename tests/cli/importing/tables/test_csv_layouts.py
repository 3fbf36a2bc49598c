"""Detection of the header, delimiter and rows in various CSV layouts."""

import random

import pytest

from dsdb_cli.importing.source import SourceError
from dsdb_cli.importing.table_options import TableOptions
from dsdb_cli.importing.tables.csv.reader import CsvReader, CsvText
from tests.cli.importing.tables.reading import read, read_text

ROWS = "2026-03-01 00:00,1.5,7\n2026-03-01 01:00,2.5,8\n"
TABLE = f"time,level,pumps\n{ROWS}"
POINTS = ["t level=1.5,pumps=7i 2026-03-01T00:00:00Z", "t level=2.5,pumps=8i 2026-03-01T01:00:00Z"]
LAYOUTS = {
    "wider metadata table": f"lat,lon,height,offset,zone\n48.4,9.9,478,0,GMT\n\n{TABLE}",
    "metadata table of the same width": f"site,lat,lon\n7,48.4,9.9\n{TABLE}",
    "dates in metadata": f"Report of 2026-03-02\nFrom,2026-03-01\nTo,2026-03-02\nStart time,00:00\n{TABLE}",
    "title that starts with a date": f"2026-03-02,export,complete\n{TABLE}",
    "title that is line protocol": f"Station height=478\n{TABLE}",
    "long metadata": "".join(f"Setting {number},{number},unit\n" for number in range(300)) + TABLE,
    "comments": f'# The 5" gauge, north\n#\n{TABLE}# end, 2 rows\n',
    "header in a comment": f"# level: metres, above zero, at noon\n# {TABLE}",
    "units": f"time,level,pumps\n[UTC],[m],[1]\n{ROWS}",
    "logger": f'"TOA5","a","b","7"\n"TIMESTAMP","level","pumps"\n"TS","deep","RN"\n"","Avg","Smp"\n{ROWS}',
    "unnamed time index": f",level,pumps\n{ROWS}",
    "unnamed row index": ",time,level,pumps\n0,2026-03-01 00:00,1.5,7\n5,2026-03-01 01:00,2.5,8\n",
    "row index saved twice": "Unnamed: 0,time,level,pumps\n0,2026-03-01 00:00,1.5,7\n5,2026-03-01 01:00,2.5,8\n",
    "row names of R": '"time";"level";"pumps"\n"1";2026-03-01 00:00;1,5;7\n"2";2026-03-01 01:00;2,5;8\n',
    "pandas column levels": f"Price,level,pumps\nTicker,X,X\nDate,,\n{ROWS}",
    "repeated header": TABLE.replace("7\n", "7\ntime,level,pumps\n"),
    "second table": "time,level,pumps\n2026-03-01 00:00,1.5,7\n\nlevel,pumps,time\n2.5,8,2026-03-01 01:00\n",
    "whitespace": "  date  time   level  pumps\n  2026-03-01  00:00    1.5  7\n  2026-03-01  01:00 \t 2.5   8\n",
    "rows wrapped in quotes": '"time,""level"",pumps"\n"2026-03-01 00:00,""1.5"",7"\n"2026-03-01 01:00,""2.5"",8"\n',
    "spaces before quotes": 'time, "level", "pumps"\n2026-03-01 00:00, "1.5", 7\n2026-03-01 01:00, "2.5", 8\n',
    "legend": f"{TABLE}\nlevel: depth at 2 m\nAll rights reserved\n",
    "end of a DOS file": f"{TABLE}\x1a",
}  # fmt: skip


@pytest.mark.parametrize("text", LAYOUTS.values(), ids=LAYOUTS)
@pytest.mark.slow
def test_every_layout_has_the_same_points(tmp_path, text):
    assert read_text(tmp_path, text)[:2] == (POINTS, [])


@pytest.mark.slow
@pytest.mark.parametrize("header", ["time,v", ",v", "when,v"])
@pytest.mark.parametrize("above", ["", "Station,Ulm\n", "Height,478\nDate,2026-03-02\n", "Created,2026-03-02\n\n"])
def test_two_columns_below_metadata_with_two_columns(tmp_path, above, header):
    assert (
        read_text(tmp_path, f"{above}{header}\n2026-03-01,1.5\n2026-03-02,2\n")[0][0] == "t v=1.5 2026-03-01T00:00:00Z"
    )


def test_an_earlier_table_is_not_skipped_as_metadata(tmp_path):
    daily = "".join(f"{day},2026-03-{day:02}\n" for day in range(2, 30))
    lines, mistakes, _ = read_text(tmp_path, f"lat,lon\n48.4,9.9\n\n{TABLE}\nrain,time\n{daily}")
    assert (lines[:3], len(lines), mistakes) == ([*POINTS, "t rain=2i 2026-03-02T00:00:00Z"], 30, [])


def test_data_above_the_header_is_not_skipped(tmp_path):
    text = f"2026-02-28 23:00,0.5,6\n{TABLE}"
    with pytest.raises(SourceError, match=r"t\.csv:1: this line looks like data.* -header 2"):
        read_text(tmp_path, text)
    assert read_text(tmp_path, text, "-header", "2")[0] == POINTS
    assert read_text(tmp_path, text, "-header", "time,level,pumps")[0][1:] == POINTS


def test_numbers_can_be_column_names(tmp_path):
    assert read_text(tmp_path, "Date,10,20.5\n2026-03-01,1,2\n")[0] == ["t 10=1i,20.5=2i 2026-03-01T00:00:00Z"]


def test_flags_override_the_header_and_the_delimiter(tmp_path):
    text = "time~a~b\nwhen~level~pumps\n" + ROWS.replace(",", "~")
    with pytest.raises(SourceError, match=r"-header .* -delimiter"):
        read_text(tmp_path, text.replace(" ", "T"))
    assert read_text(tmp_path, text, "-delimiter", "~", "-header", "2")[0] == POINTS
    assert read_text(tmp_path, text, "-delimiter", "~", "-header", "time,level,pumps")[0] == POINTS


def test_a_file_without_a_header_keeps_its_first_row(tmp_path):
    lines, _, notes = read_text(tmp_path, ROWS)
    assert lines == [line.replace("level", "column2").replace("pumps", "column3") for line in POINTS]
    assert "no header" in notes


def test_ragged_rows(tmp_path):
    text = "time,a,b\n2026-03-01,1\n2026-03-02,2,3,,\n2026-03-03,4,5,6\n2026-03-04,7,8\n"
    lines, mistakes, notes = read_text(tmp_path, text)
    assert [line.split()[1] for line in lines] == ["a=1i", "a=2i,b=3i", "a=7i,b=8i"]
    assert mistakes == ["4: the row has more cells than the header"]
    assert "found 1 row with fewer cells than the header" in notes


def test_a_column_that_the_header_omits_is_stored(tmp_path):
    assert read_text(tmp_path, "time\ta\n2026-03-01\t1\t2\n")[0] == ["t a=1i,column3=2i 2026-03-01T00:00:00Z"]


def test_columns_with_unusable_names_are_renamed(tmp_path):
    lines, _, notes = read_text(tmp_path, "date,time,v,v\n2026-03-01 10:00,4.5,1,2\n", "-time", "date")
    assert lines == ["t time_2=4.5,v=1i,v_2=2i 2026-03-01T10:00:00Z"]
    assert 'v_2: integer, renamed from "v"' in notes
    lines, _, _ = read_text(tmp_path, "Date,Close,Close\n,ABC,XYZ\n2026-03-01,1,2\n")
    assert lines == [r"t Close\ ABC=1i,Close\ XYZ=2i 2026-03-01T00:00:00Z"]


def test_a_first_row_without_a_time_is_not_mistaken_for_units(tmp_path):
    assert read_text(tmp_path, f"time,level,pumps\n,0.5,6\n{ROWS}")[:2] == (
        POINTS,
        ["2: the row has no valid timestamp"],
    )


@pytest.mark.parametrize("end", ["", '2026-03-04,5" pipe\n'])
def test_a_stray_quote_does_not_swallow_rows(tmp_path, end):
    with pytest.raises(SourceError, match=r"t\.csv:3: a quote in this row is not closed"):
        read_text(tmp_path, f'time,s\n2026-03-01,a\n2026-03-02,"b\n2026-03-03,c\n{end}')


def test_each_series_of_the_influx_shell_has_its_own_header(tmp_path):
    text = (
        'name,tags,time,value\nair,"room=a,floor=",1767225600000000000,2\n'
        "name,tags,time,value\nair,room=b,1767225600000000000,2.5\n"
        "name,tags,time,value\ndoor,room=a,1767225600000000000,open\n"
        "name,time,host,load\ncpu,1767225600000000000,db1,4\n"
    )
    lines, mistakes, _ = read_text(tmp_path, text)
    points = ["air,room=a value=2", "air,room=b value=2.5", 'door,room=a value="open"', 'cpu host="db1",load=4i']
    assert (lines, mistakes) == ([f"{point} 2026-01-01T00:00:00Z" for point in points], [])


@pytest.mark.slow
@pytest.mark.parametrize("seed", range(6))
def test_arrow_and_python_parse_the_same_rows(tmp_path, monkeypatch, seed):
    monkeypatch.setattr("dsdb_cli.importing.text_input._CHUNK_BYTES", 300)
    generator = random.Random(seed)
    usual = ["1.5", "", " x ", '"a,b"', '"say ""hi"""', '5" pipe', "ü", '"end "']
    rare = ['"two\nlines"', '"many' + "\nlines" * 100 + '"', ' "a,b"', "1,2,3,4"]
    lines = ["time,a,b"]
    for number in range(600):
        cells = [generator.choice(rare if generator.random() < 0.01 else usual) for _ in "ab"]
        lines.append(",".join([str(1767225600 + number), *cells]))
        lines += [generator.choice(["", "# note", "time,a,b", "Total,1,2", "1767225600"])] * (generator.random() < 0.02)
    path = tmp_path / "t.csv"
    path.write_bytes(generator.choice(["\n", "\r\n"]).join(lines).encode())

    def rows(use_arrow):
        blocks = list(CsvReader(CsvText(path, TableOptions()), TableOptions()).blocks(use_arrow=use_arrow))
        found = [
            row
            for block in blocks
            for row in zip(block.lines.tolist(), *(column.to_pylist() for column in block.columns), strict=True)
        ]
        return found, [line for block in blocks for line in block.unmatched_lines.tolist()]

    assert rows(True) == rows(False)
    assert len(rows(True)[0]) > 550


@pytest.mark.parametrize("second", ["#b", "b"])
def test_a_data_row_can_start_with_a_comment_sign(tmp_path, second):
    text = f"channel,time,v\n#a,2026-03-01,1\n# a comment\n{second},2026-03-02,2\n"
    assert [line.split(",")[0] for line in read_text(tmp_path, text)[0]] == ['t channel="#a"', f't channel="{second}"']


def test_a_blank_cell_between_whitespace_does_not_shift_values(tmp_path):
    text = "date        a    b\n2026-03-01  1.5  2.5\n2026-03-02       3.5\n2026-03-03  4.5  5.5\n"
    lines, mistakes, _ = read_text(tmp_path, text)
    assert (len(lines), mistakes) == (2, ["3: the row has more or fewer cells than the header"])


def test_the_influx_shell_does_not_escape_commas_in_tags(tmp_path):
    text = 'name,tags,time,v\ncpu,"host=a,b,r=x=y",1767225600000000000,1\n'
    assert read_text(tmp_path, text)[0] == [r"cpu,host=a\,b,r=x\=y v=1i 2026-01-01T00:00:00Z"]


def test_a_title_above_the_only_field_is_not_its_name(tmp_path):
    assert read_text(tmp_path, ",Report\ntime,kWh\n2026-01-31,1.5\n")[0] == ["t kWh=1.5 2026-01-31T00:00:00Z"]


@pytest.mark.slow
@pytest.mark.parametrize("cell", ["1767225600000", "20260101", "2026"])
def test_numbers_that_look_like_times_are_suggested(tmp_path, cell):
    with pytest.raises(SourceError, match=r"use -time x\."):
        read_text(tmp_path, f"x,y\n{cell},1.5\n")
    assert read_text(tmp_path, f"x,y\n{cell},1.5\n", "-time", "x")[0] == ["t y=1.5 2026-01-01T00:00:00Z"]


@pytest.mark.slow
def test_a_wider_table_does_not_add_columns_to_the_one_above(tmp_path):
    text = "date,a,b\n2026-01-01,1.5,2\n\nWalks\ndate,c,d,e,f\n" + "2026-01-02,1.5,2,3,4\n" * 3
    lines, problems, notes = read_text(tmp_path, text)
    assert (len(lines), problems) == (4, [])
    assert "column4" not in notes
    assert "fewer cells" not in notes


def test_a_list_of_input_files_is_not_a_table(tmp_path):
    preamble = ",File,File date,Remark\nSite,a.sit,14/02/18 10h00,north\nModel,b.mod,15/02/18 11h00,new\n\n"
    rows = "".join(f"2026-01-{day:02},1,2,3\n" for day in range(1, 21))
    lines, mistakes, _ = read_text(tmp_path, f"{preamble}date,a,b,c\n{rows}")
    assert (len(lines), mistakes) == (20, [])


def test_a_numbered_row_without_a_time_is_not_a_header(tmp_path):
    text = "Index,Timestamp,Event,Info,v\n4,,StartDate,x,\n5,2026-01-01,read,,1.5\n6,2026-01-02,read,,2.5\n"
    lines, mistakes, _ = read_text(tmp_path, text, "-header", "1")
    assert (len(lines), len(mistakes)) == (2, 1)


@pytest.mark.parametrize(
    ("header", "fields"),
    [("s1,s2", "s1=1.5,s2=2.5"), ("Open,High", "Open=1.5,High=2.5"), ("Tarih,a", "a=1.5,column3=2.5")],
)
def test_a_header_that_lacks_one_name(tmp_path, header, fields):
    (tmp_path / "t.csv").write_text(f"{header}\n2026-03-01,1.5,2.5\n")
    [point], _, notes = read(tmp_path / "t.csv")
    assert point.split()[1] == fields
    assert ("fewer names than columns" in notes) == ("column3" in fields)
