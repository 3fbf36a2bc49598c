"""A title or a form above a table never names its fields."""

import openpyxl
import pytest

from dsdb_cli.importing.source import SourceError
from tests.cli.importing.tables.reading import read

pytestmark = pytest.mark.slow

DATA = "".join(f"16/03/2026 0{hour}:00,{hour}.5,1.5\n" for hour in range(4))


@pytest.fixture(params=["csv", "xlsx"])
def write(request, tmp_path):
    def write(text):
        path = tmp_path / f"t.{request.param}"
        if request.param == "csv":
            path.write_text(text)
            return path
        book = openpyxl.Workbook()
        for line in text.splitlines():
            book.active.append([cell or None for cell in line.split(",")])
        book.save(path)
        return path

    return write


def fields(path, *flags):
    return {line.split()[1].split("=")[0] for line in read(path, *flags)[0]}


@pytest.mark.parametrize(
    "above",
    [
        "Report date,Miller,Ulm\nMeter,40012345678901,Active\n\n",
        "Start time,End time,Customer\n16/03/2026,22/03/2026,Miller\n\n",
        "Customer,Miller,Ulm\n2026-03-17,exported,again\n\n",
        "Time interval,hourly,mean\nCustomer,Miller,Ulm\n\n",
        "Date:,today,\n",
        "Period,last week,all meters\n",
    ],
)
def test_a_doubtful_header_needs_a_flag(write, above):
    path, line = write(f"{above}From,Load,Limit\n{DATA}"), above.count("\n") + 1
    with pytest.raises(SourceError, match=f"Use -header {line} if"):
        read(path)
    assert fields(path, "-header", str(line)) == {"Load"}
    assert read(path, "-header", str(line))[1] == []


@pytest.mark.parametrize("gap", ["", "\n"])
def test_a_form_above_a_table_without_a_header_names_no_field(write, gap):
    path = write(f"Station:,Bern\nOperator:,Miller\n{gap}" + DATA.replace(",1.5\n", "\n"))
    with pytest.raises(SourceError, match=r"Use -header 2 if .*, or -header 0"):
        read(path)
    assert (fields(path, "-header", "2"), fields(path, "-header", "0")) == ({"Miller"}, {"column2"})


def test_a_row_of_a_form_does_not_replace_a_header_that_names_every_column(write):
    form = ",,Readings:,Unchecked\nMeter:,40012345678901,Quantity:,Power\n,,First day:,16/03/2026\n\n"
    path = write(f"{form},From,Load,Limit\n" + "".join(f",{line}\n" for line in DATA.splitlines()))
    assert (fields(path), read(path)[1]) == ({"Load"}, [])


@pytest.mark.parametrize(
    "text",
    [
        f"time,Load,Limit\nsensor,garden,house\n{DATA}",
        f"time,Load,Limit\n\nUTC,kW,V\n{DATA}",
        f"Date:,Load,Limit\nPlace:,garden,house\n{DATA}",
        f"Date,Load,Limit\nOpening,Bank,100\n{DATA}",
        f"Date,Load,Limit\n15/03/2026 23:00,1.5,1.5\nMonday,cloudy,windy\n{DATA}",
    ],
)
def test_other_rows_of_words_raise_no_doubt(write, text):
    assert fields(write(text)) == {"Load"}


@pytest.mark.parametrize(
    "row", ["Invalid Date,2.5,a,b", "no date,x,a,b", "date unknown,2.5,a,b", "updated,2.5,a,b", "notadate,,a,7"]
)
def test_a_row_with_a_broken_time_is_not_a_new_header(write, row):
    rows = [f"2026-03-{day},{day}.5,a,b" for day in range(10, 20)]
    lines, problems = read(write("\n".join(["date,load,state,mode", *rows[:5], row, *rows[5:]])))[:2]
    assert len(lines) == 10 and all(" load=" in line for line in lines)
    assert len(problems) == 1 and "7: the row has no valid timestamp" in problems[0]


@pytest.mark.parametrize("header", ["Time,flow,10,mode", "date,flow,10,mode", "Reading date,flow,kind,mode"])
def test_a_second_header_still_names_its_rows(write, header):
    rows = [f"2026-03-{day},{day}.5,a,b" for day in range(10, 20)]
    assert fields(write("\n".join(["date,load,state,mode", *rows[:5], header, *rows[5:]]))) == {"load", "flow"}
