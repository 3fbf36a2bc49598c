"""Column names in headers of several lines."""

import re

import pytest

from dsdb_cli.importing.source import SourceError
from tests.cli.importing.tables.reading import read_text

HEADERS = {
    "Price,Close,Open|Ticker,X,X|Date,,": "Close,Open",
    "Price,Close|Ticker,AAPL|Date,": "Close",
    "Price,Close|Ticker,AAPL": "Close",
    "Price,Close,Close|Ticker,X,Y|Date,,": "Close X,Close Y",
    "Price,Close,Close,Open,Open|Ticker,X,Y,X,Y|Date,,,,": "Close X,Close Y,Open X,Open Y",
    "Price,Close,Close,Open,Open|Ticker,X,Y,X,Y": "Close X,Close Y,Open X,Open Y",
    "Price,Close,,Open,|Ticker,A,V,A,V|Date,,,,": "Close A,Close V,Open A,Open V",
    "Ticker,X,X|Price,Close,Open|Date,,": "Close,Open",
    "Ticker,X,X,Y,Y|Price,Close,Open,Close,Open|Date,,,,": "X Close,X Open,Y Close,Y Open",
    ",temp,temp|,min,max|time,,": "temp min,temp max",
    ",temp,|,min,max": "temp min,temp max",
    ",temp,rain|,mean,sum|when,,": "temp mean,rain sum",
    ",temp,rain|,mean,sum": "temp mean,rain sum",
    "sensor,temp,rain|statistic,mean,sum": "temp mean,rain sum",
    "time,temp,temp,rain|,min,max,sum": "temp min,temp max,rain",
    ",temp,temp|depth,10,20|time,,": "temp 10,temp 20",
    ",temp,temp|,10,20": "temp 10,temp 20",
    ",x,,y,|,p,,p,|,lo,hi,lo,hi|time,,,,": "x lo,x hi,y lo,y hi",
    ",x,,,|,p,,q,|,lo,hi,lo,hi|time,,,,": "x p lo,x p hi,x q lo,x q hi",
    ",In,,Out,|time,temp,hum,temp,hum": "In temp,In hum,Out temp,Out hum",
    "time,In,,Out,|,temp,hum,temp,hum": "In temp,In hum,Out temp,Out hum",
    ",In,,Out,|time,temp,hum,wind,rain": "temp,hum,wind,rain",
    "Room,Hall,Bath|time,temp,temp|,°C,°C": "Hall temp,Bath temp",
    "time,level|UTC,m": "level",
    "time,level|UTC,fathoms": "level",
    "time,level|,fathoms": "level",
    "Date,flow|yyyy-mm-dd,cusec": "flow",
    "datetime,flow|20d,14n": "flow",
    "TOA5,site,CR1000|TIMESTAMP,Batt|TS,Volts|,Min": "Batt",
    "time,sst,wind|UTC,degree_C,m s-1": "sst,wind",
    "time,T,P|UTC,degree_C,decibar": "T,P",
    "time,temp,temp|UTC,degree_C,degree_F": "temp degree_C,temp degree_F",
    "when,temp,hum|UTC,celsius,percent": "temp,hum",
    ",temp,hum|time,°C,%": "temp,hum",
    "UTC,degree_C,knots|time,sst,wind": "sst,wind",
    ",celsius,percent|,temp,hum": "temp,hum",
    "Unit,m|time,level": "level",
    "Station,Ulm|time,kWh": "kWh",
    "Time step,hourly|Date,kWh": "kWh",
    ",Report,|,temp,hum": "temp,hum",
    "site,x,y|Date,temp,hum|Winter,,": "temp,hum",
}


def table(header, width, count=2):
    rows = [f"2026-03-{day + 1:02}," + ",".join(f"{one}.5" for one in range(width)) for day in range(count)]
    return "\n".join([*header.split("|"), *rows, ""])


def names(line):
    return ",".join(re.findall(r"[ ,]([^=]+)=[\d.]+", line)).replace("\\", "")


@pytest.mark.slow_except(expected=["flow"])
@pytest.mark.parametrize(("header", "expected"), HEADERS.items(), ids=list(HEADERS))
def test_names_do_not_depend_on_the_rows(tmp_path, header, expected):
    for count, copies in ((1, 1), (31, 2)):
        lines, mistakes, _ = read_text(tmp_path, table(header, expected.count(",") + 1, count) * copies)
        assert (list(map(names, lines)), mistakes if copies == 1 else []) == ([expected] * count * copies, [])


def test_several_index_columns(tmp_path):
    text = ",,temp,temp\n,,min,max\nsite,time,,\neast,2026-03-01,1.5,2.5\n"
    expected = [r"t,site=east temp\ min=1.5,temp\ max=2.5 2026-03-01T00:00:00Z"]
    assert read_text(tmp_path, text, "-tags", "site")[:2] == (expected, [])


def test_units_of_a_buoy(tmp_path):
    text = "#YY  MM DD hh mm WSPD\n#yr  mo dy hr mn m/s\n2026 03 01 00 10 1.5\n"
    assert read_text(tmp_path, text)[:2] == (["t WSPD=1.5 2026-03-01T00:10:00Z"], [])


def test_units_of_a_later_table(tmp_path):
    lines, mistakes, _ = read_text(tmp_path, table("time,level|UTC,m", 1) + table("time,power|UTC,kW", 1))
    assert (list(map(names, lines)), mistakes) == (["level", "level", "power", "power"], [])


@pytest.mark.parametrize("name", ["Price", "Date"])
def test_each_name_selects_the_time_column(tmp_path, name):
    assert len(read_text(tmp_path, table("Price,Close,Open|Ticker,X,X|Date,,", 2), "-time", name)[0]) == 2


def test_the_flag_joins_several_lines(tmp_path):
    text = table("Report|,In,,Out|time,temp,hum,wind|height,2,2,10", 3)
    lines, mistakes, _ = read_text(tmp_path, text, "-header", "2-4")
    assert (names(lines[0]), mistakes) == ("In temp 2,In hum 2,Out wind 10", [])


def test_years_as_column_names_are_explained(tmp_path):
    with pytest.raises(SourceError, match="csv:1: years run across the columns"):
        read_text(tmp_path, ",2023,2024,2025\nrain,1.5,2.5,3.5\nsnow,0.5,1.5,2.5\n", "-header", "1")
