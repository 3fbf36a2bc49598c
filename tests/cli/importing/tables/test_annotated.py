"""The CSV formats of InfluxDB 2."""

import pytest

from dsdb_cli.importing.source import SourceError
from tests.cli.importing.tables.reading import read_text

AT = "2026-03-01T12:00:00Z"
RANGE = "2026-01-01T00:00:00Z,2026-12-01T00:00:00Z"
DECLARED = f"#datatype measurement,tag,double,ignored,dateTime:RFC3339\nm,site,v,x,time\nwell,007,4,a,{AT}\n"
FILES = {
    "datatype": DECLARED,
    "comments": f"# Wells\n{DECLARED}# End\n",
    "separator": "sep=;\n" + DECLARED.replace(",", ";"),
    "saved by a spreadsheet": DECLARED.replace(",", ";"),
    "defaults": f"#datatype measurement,tag,double,time\n#default well,007\nm,site,v,t\n,,4,{AT}\n",
    "shorthand": "m|measurement|well,site|tag,t|dateTime:number,v|double|4\n,007,1772366400000000000\n",
    "constants": f"#constant measurement,well\n#constant,tag,site,007\n#constant dateTime,{AT}\nv\n4\n",
    "concat": "#concat,dateTime:02/01/2006 3:04PM,${d} ${c}\n#concat,tag,site,00${n}\n#timezone -0500\n"
    "_measurement,d|ignored,c|ignored,n|ignored,v\nwell,01/03/2026,7:00AM,7,4\n",
    "pivoted": "#group,false,false,true,true,false,true,true,false\n"
    "#datatype,string,long,dateTime:RFC3339,dateTime:RFC3339,dateTime:RFC3339,string,string,double\n"
    f"#default,_result,,,,,,,\n,result,table,_start,_stop,_time,_measurement,site,v\n,,0,{RANGE},{AT},well,007,4\n",
}


@pytest.mark.parametrize("text", FILES.values(), ids=FILES)
def test_declared_roles(tmp_path, text):
    assert read_text(tmp_path, text)[:2] == ([f"well,site=007 v=4 {AT}"], [])


@pytest.mark.parametrize(
    ("datatype", "cell", "value"),
    [
        ("double:,.", "1.234,5", "1234.5"), ("long:strict._", "1_000", "1000i"), ("string", "12", '"12"'),
        ("unsignedLong", 2**63 - 1, f"{2**63 - 1}i"), ("boolean", "Yes", "true"), ("boolean:on:", "x", "false"),
        ("boolean:on,1:off", "on", "true"), ("duration", "-1m0.5s2us", "-60500002000i"), ("field", "3u", "3i"),
        ("field", '""a""', '"a"'), ("unsignedLong", 2**63, None), ("unsignedLong", -1, None), ("long", 1.5, None),
        ("boolean:on:off", "x", None), ("double", "1e999", None), ("duration", "soon", None),
    ],
)  # fmt: skip
def test_declared_types(tmp_path, datatype, cell, value):
    lines, mistakes, _ = read_text(tmp_path, f't|dateTime,"v|{datatype}"\n{AT},"{cell}"\n')
    assert lines == ([f"t v={value} {AT}"] if value else [])
    assert value or mistakes[0].startswith('2: the value of field "v"')


@pytest.mark.slow
@pytest.mark.parametrize(
    ("layout", "cell"),
    [("20060102150405", "20260301130000.25"), ("Jan _2 06 15:04:05.000 Z07:00", "Mar  1 26 14:00:00.250 +02:00")],
)
def test_time_layouts(tmp_path, layout, cell):
    text = f"#timezone Europe/Berlin\nt|dateTime:{layout},v\n{cell},1\n"
    assert read_text(tmp_path, text)[0] == ["t v=1 2026-03-01T12:00:00.25Z"]


@pytest.mark.parametrize(
    ("text", "message"),
    [
        (DECLARED.replace("double", "real"), 'csv:2: column v has the unknown type "real"'),
        (DECLARED.replace("tag,", ""), "5 columns, but #datatype has 4"),
        (DECLARED.replace("dateTime:RFC3339", "string"), "Select one with -time"),
        (DECLARED.replace("RFC3339", "yyyy"), 'format "yyyy" is not supported'),
        (DECLARED.replace("007", '"007'), "csv:3: the row is not valid CSV"),
        (f"#timezone Local\n{DECLARED}", "-timezone"),
        (f"{DECLARED}#timezone +0100\n{DECLARED}", "csv:7: #timezone changes"),
        ("#concat,tag,a,${b}\n" + DECLARED, '#concat refers to "b"'),
    ],
)
def test_invalid_declarations(tmp_path, text, message):
    with pytest.raises(SourceError, match=message):
        read_text(tmp_path, text)


def test_each_table_has_its_own_constants(tmp_path):
    text = f"#constant tag,a,1\n{DECLARED}#constant tag,b,2\n{DECLARED}"
    assert read_text(tmp_path, text)[0] == [f"well,{tag},site=007 v=4 {AT}" for tag in ("a=1", "b=2")]


def test_a_query_result_without_annotations(tmp_path):
    header, row = ",result,table,_start,_stop,_time,", f",_result,0,{RANGE},{AT},"
    text = f"{header}_value,_field,_measurement,name\n{row}1.5,v,disk,a\n{row}ok,state,disk,a\n\n"
    text += f"{header}_measurement,host,load\n{row}cpu,b,2.5\n"
    points = ["disk,name=a v=1.5", 'disk,name=a state="ok"', "cpu,host=b load=2.5"]
    assert read_text(tmp_path, text, "-tags", "host")[:2] == ([f"{point} {AT}" for point in points], [])
    assert read_text(tmp_path, text, "-tags", "_field")[0][0].startswith("t,_field=v ")


def test_ordinary_tables_remain_ordinary(tmp_path):
    assert read_text(tmp_path, DECLARED, "-header", "2")[0][0].startswith('t m="well"')
    assert read_text(tmp_path, "#default settings\ndate|time|a,b\n2026-03-01|12:00|1.5\n")[0] == [rf"t a\,b=1.5 {AT}"]


@pytest.mark.parametrize("types", ["", "#datatype,string,long,dateTime:RFC3339,double\r\n"])
def test_an_error_table_is_reported(tmp_path, types):
    rows = f"{types},result,table,_time,v\r\n,,0,{AT},4\r\n\r\n"
    error = "#datatype,string,string\r\n" * bool(types) + ',error,reference\r\n,"memory limit, 5 MB",\r\n\r\n'
    with pytest.raises(SourceError, match="ended the query with an error: memory limit, 5 MB"):
        read_text(tmp_path, rows + error)
