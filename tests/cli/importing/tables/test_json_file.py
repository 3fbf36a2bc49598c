"""The shapes of JSON files, and the messages about ambiguous and invalid ones."""

from __future__ import annotations

import re
import shlex
from pathlib import Path

import pytest

from dsdb_cli.importing import text_input
from dsdb_cli.importing.kinds import Input
from dsdb_cli.importing.source import SourceError
from dsdb_cli.importing.tables.json import parsing
from dsdb_cli.importing.tables.json.source import recognise
from tests.cli.importing.tables.reading import read


def read_json(directory: Path, text: str, *flags: str) -> tuple[list[str], list[str], str]:
    """Read a file without a suffix. In its text and in the result, T1 and T2 stand for two timestamps."""
    path = directory / "t"
    text = text.replace("T1", '"2026-01-01T00:00:00Z"').replace("T2", '"2026-01-02T00:00:00Z"')
    path.write_text(text, errors="surrogateescape")
    lines, problems, notes = read(path, *flags)
    lines = [line.replace("1767225600000000000", "T1").replace("1767312000000000000", "T2") for line in lines]
    return lines, problems, notes


SHAPES = {
    '[{"date":"2026-03-03","data":[[T1,1]]}]': 't column2=1i,parent.date="2026-03-03" T1',
    '[{"date":"2026-03-03","data":[{"year":2026,"a":1}]}]': 't a=1i,parent.date="2026-03-03" T1',
    '[{"target":"m","datapoints":[[1600000000,1767225600]]}]': 't value=1600000000i,target="m" T1',
    '{"d":[{"at":"/Date(1767225600000+0100)/","a":1}]}': "t a=1i T1",
    '[{"time":T1,"p":[{"name":"a","values":[1.5],"unit":"W"},{"name":"b","values":[2]}]}]': (
        't p.a=1.5,p.a.unit="W",p.b=2i T1'
    ),
    '[{"time":T1,"value":[{"n":7}]}]': "t value.n=7i T1",
    '{"d":[{"at":{"_seconds":1767225600,"_nanoseconds":5},"d":{"seconds":3,"nanos":0}}]}': (
        "t d.seconds=3i,d.nanos=0i 1767225600000000005"
    ),
    '{"k":{"at":{"seconds":1767225600,"nanos":0}},"l":{"at":T2}}': 't key="k" T1|t key="l" T2',
    '[{"timestep":"1h","v":[{"time":T1,"a":1}]}]': "t,timestep=1h a=1i T1",
    '[{"d":{"a":1},"v":[{"time":T1,"d":{"a":2}}]}]': "t d.a=2i,parent.d.a=1i T1",
    '{"2026-01":{"2026-01-01":{"00:00":1},"2026-01-02":{T2:2}}}': "t value=1i T1|t value=2i T2",
    '{"h":{"start":T1,"interval":"1d","data":[1,2]}}': "t data=1i T1|t data=2i T2",
    '{"start":1767139200000,"end":T2,"interval":24,"a":[null,1,2]}': "t a=1i T1|t a=2i T2",
    '{"from":"2025-12-01","resolution":"P1M","data":[null,2]}': "t data=2i T1",
    '{"start":T1,"step":2,"data":[1,2]}': 't step=2i,data="[1,2]" T1',
    '{"start":T1,"step":"P1D","position":[1,2]}': 't step="P1D",position="[1,2]" T1',
    '{"schema":{"fields":[{"name":"Time"},{"name":"a"}]},"data":{"values":[[T1,T2],[1,2]]}}': "t a=1i T1|t a=2i T2",
    '{"id":["geo","time"],"size":[2,2],"value":{"1":5,"2":6},"status":{"2":"e"},"dimension":{'
    '"geo":{"category":{"index":{"y":1,"x":0}}},"time":{"category":{"index":[T1,T2]}}}}': (
        't,geo=x value=5i T2|t,geo=y value=6i,status="e" T1'
    ),
    '{"dataSets":[{"series":{"1":{"observations":{"1":[5,0],"0":[6,null]}}}}],"structure":{"dimensions":{'
    '"series":[{"id":"G","values":[{"id":"x"},{"id":"y"}]}],'
    '"observation":[{"id":"TIME_PERIOD","values":[{"id":"2026"},{"id":"1970"}]}]},'
    '"attributes":{"observation":[{"id":"S","values":[{"id":"2020-01-01"}]}]}}}': (
        't,G=y OBS_VALUE=5i,S="2020-01-01" 0|t,G=y OBS_VALUE=6i T1'
    ),
    '{"2001":{"v":[[T1,1]]},"2002":{"v":[[T1,2]]}}': "t,group=2001 column2=1i T1|t,group=2002 column2=2i T1",
    '[{"site":[{"code":"x"}],"v":[{"time":T1}]}]': 't site.code="x" T1',
    '{"time":T1,"a":20.0,"b":9007199254740993,"c":"1.5"}': "t a=20,b=9007199254740993i,c=1.5 T1",
    '{"time":1767225600123456789,"a":1}': "t a=1i 1767225600123456789",
    '{"time":1767225600.123456789,"a":1}': "t a=1i 1767225600123456789",
    '[{"time":T1,"a":{"b":1},"c":NaN},{"c":true,"time":T2,"a":null}]': "t a.b=1i T1|t c=true T2",
    '[{"time":T1,"a":{"b":1}},{"time":T2,"a":2,"a.b":3}]': "t a.b=1i T1|t a=2i,a.b=3i T2",
    '[{"name":"x","time":T1}]': 't name="x" T1',
    '[{"time":T1,"a":[1.10,null],"b":"\'=1","c":"\\ud800"}]': 't a="[1.10,null]",b="\'=1",c="\\\\ud800" T1',
    '[{"page":1,"lastupdated":T2},[{"date":"2026","a":1}]]': "t a=1i T1",
    '{"features":[{"properties":{"time":1767225600000,"mag":1.5}}]}': "t properties.mag=1.5 T1",
    '{"x":[{"time":T1,"a":1}],"y":[{"time":T1,"a":2}]}': "t,group=x a=1i T1|t,group=y a=2i T1",
    '[{"s":"x","time":T2,"values":[{"t":T1,"a":1}]}]': 't a=1i,s="x",parent.time="2026-01-02T00:00:00Z" T1',
    '[[{"entity_id":"x","time":T1},{"time":T2}]]': 't entity_id="x" T1|t entity_id="x" T2',
    "[[1767225600000,1],[1767312000000,2]]": "t column2=1i T1|t column2=2i T2",
    '{"datapoints":[[null,1767225600],[2,1767312000]]}': "t column1=2i T2",
    '{"results":[{"statement_id":0,"series":[{"name":"m","tags":{"h":"a,b"},"columns":["time","a"],'
    '"values":[[T1,1]]}]}]}': "m,h=a\\,b a=1i T1",
    '{"timestamp":[1767225600],"quote":[{"open":[1.5]}]}': "t quote.open=1.5 T1",
    "{T1:1,T2:2}": "t value=1i T1|t value=2i T2",
    '{"2026-01-01":[{"time":"00:00:01","a":1}]}': "t a=1i 1767225601000000000",
    '{"k1":{"time":T1},"k2":{"time":T2}}': 't key="k1" T1|t key="k2" T2',
    '{"at":{"$date":{"$numberLong":"1000"}},"a":{"$numberInt":"1"}}\n{"at":{"$date":T2},"a":2}': (
        "t a=1i 1000000000|t a=2i T2"
    ),
    '[{"measurement":"m","tags":{"h":"x"},"time":T1,"fields":{"a":1}}]': "m,h=x a=1i T1",
    '{"metrics":[{"fields":{"a":1},"name":"m","tags":{"name":"x"},"timestamp":1767225600}]}': "m,name=x a=1i T1",
    '{"timezone":"Asia/Tokyo","data":[{"time":T1,"a":1}]}': "t a=1i T1",
}


def parts_of(lines: list[str]) -> list[list[str]]:
    return [sorted(re.split("(?<=[ ,])", line.replace(" T", ",T"))) for line in lines]


@pytest.mark.parametrize("text", SHAPES)
def test_shape(tmp_path: Path, text: str) -> None:
    lines, problems, _ = read_json(tmp_path, text)
    assert (parts_of(lines), problems) == (parts_of(SHAPES[text].split("|")), [])


ADVICE = {
    '[[{"time":T1,"a":1}],[{"time":T2,"a":2}]]': "t,group=1 a=1i T1|t,group=2 a=2i T2",
    '{"x":{T1:1,T2:2},"g":[{"start":T1}]}': "t x=1i T1|t x=2i T2",
    '{"x":[{"time":T1,"a":1},{"time":T2,"a":2}],"gaps":[{"start":T1}]}': "t a=1i T1|t a=2i T2",
    '[{"editTime":1767312000,"startTime":T1,"endTime":1767312000}]': "t editTime=1767312000i,endTime=1767312000i T1",
    f'{{"axis":[{{"time":T1,"a":1}}],"readings":{list(range(30))}}}': "t a=1i T1",
    '{"timezone":"Asia/Tokyo"}\n{"time":"2026-01-01 09:00","a":1}': "t a=1i T1",
    '{"time":T1,"sensors":{"2001":5}}': "t sensors.2001=5i T1",
    '{"ts":T1,"n":2,"time":[T1,T2],"a":[1,2]}': "t a=1i T1|t a=2i T2",
    '{"u":{"time":"iso"},"x":{"time":[T1],"a":[1]},"y":{"time":[T1],"b":[2]}}': "t,group=x a=1i T1|t,group=y b=2i T1",
    '{"n":1,"x":[{"time":T1,"a":1}],"y":[{"time":T1,"b":2}]}': "t,group=x a=1i T1|t,group=y b=2i T1",
    '{"s":"x","v":[{"time":T1,"a":1}]}\n{"s":"y","v":[{"time":T2,"a":2}]}': "t,s=x a=1i T1|t,s=y a=2i T2",
    '[{"s":"x","v":[{"time":T1,"a":1}]},{"s":"y","v":[{"time":T1,"a":2}]}]': "t,s=x a=1i T1|t,s=y a=2i T1",
    '{"Meta":{"6. Time Zone":"Asia/Tokyo"},"Series":{"2026-01-01 09:00":{"a":"1"}}}': "t a=1i T1",
    '{"timezone":"Europe/Berlin","utc_offset_seconds":7200,"h":{"time":["2026-01-01T02:00"],"a":[1]}}': "t a=1i T1",
    '{"date":"2026-01-01","v":[{"time":"00:00:01","a":1}]}': "t a=1i 1767225601000000000",
    '{"time":T1,"n":2,"v":[{"time":T1,"a":1},{"time":T2,"a":2}]}': "t a=1i T1|t a=2i T2",
    '{"a":T1,"b":T2}\n{"b":T1,"a":T2}': 't a="2026-01-01T00:00:00Z" T2|t a="2026-01-02T00:00:00Z" T1',
    '[{"time":T1,"a":"\udce4"}]': 't a="ä" T1',
}


@pytest.mark.parametrize("text", ADVICE)
def test_the_first_suggested_flag_works(tmp_path: Path, text: str) -> None:
    with pytest.raises(SourceError) as caught:
        read_json(tmp_path, text)
    flag = re.search(r" -[a-z]+ (?:'[^']*'|\S*\w)", str(caught.value))
    assert flag, caught.value
    assert read_json(tmp_path, text, *shlex.split(flag[0]))[:2] == (ADVICE[text].split("|"), [])


def test_everything_that_is_not_imported_is_listed(tmp_path: Path) -> None:
    notes = read_json(tmp_path, '{"meta":{"unit":"W"},"links":[{"a":1}],"data":[{"time":T1,"a":1,"a":2,"b":[1]}]}')[2]
    assert "not imported unless -tags names them: meta.unit, links." in notes
    assert "arrays are stored as JSON strings: b." in notes
    assert "repeats the key 'a'" in notes


def test_a_wrapper_whose_records_are_imported_is_not_listed(tmp_path: Path) -> None:
    lines, _, notes = read_json(tmp_path, '{"v":[{"time":1,"a":1},{"time":2,"a":2}]}', "-precision", "ms")
    assert len(lines) == 2
    assert "not imported" not in notes


def test_a_single_line_is_read_like_several(tmp_path: Path) -> None:
    path, line = (
        tmp_path / "t.jsonl",
        '{{"time":"2026-01-0{}","p":[{{"name":"a","value":1}},{{"name":"a","value":2}}]}}\n',
    )
    path.write_text(line.format(1) + line.format(2))
    first = read(path)[0][0]
    assert first.startswith('t p="[')  # A repeated name cannot become a column.
    path.write_text(line.format(1))
    assert read(path)[0] == [first]


def test_invalid_lines_are_rejected_individually(tmp_path: Path) -> None:
    lines, problems, _ = read_json(tmp_path, ':1}\n{"time":T1,"a":1}\n\n{"a":5}\n{"time":T2,"a":2}\n{"ti')
    assert lines == ["t a=1i T1", "t a=2i T2"]
    assert problems == [
        "1: invalid JSON: expecting value: :1}",
        '6: invalid JSON: the text ends in the middle of a value: {"ti',
        "4: the row has no valid timestamp",
    ]


ERRORS = {
    "JSON-stat dataset do not match": (
        '{"id":["t"],"size":[1],"value":[1,2],"dimension":{"t":{"category":{"index":[T1]}}}}'
    ),
    "deletes observations": '{"dataSets":[{"action":"Delete"}],"structure":{}}',
    "t:3: invalid JSON: expecting value, at: x}]": '[\n{"time":T1,"a":1},\n{"a":x}]',
    "t:2: invalid JSON: the text ends": '[{"time":T1,"a":1},\n{"time":T2,"a":1}',
    "t:1: the JSON value is nested too deeply": '{"a":' * 100_000,
    "nested too deeply": '{"b":[[1]],"a":' * 600 + "1" + "}" * 600,
    "more than 2,000 different keys": "".join(f'{{"time":T1,"k{number}":1}}\n' for number in range(2_001)),
    'the array "a" has 2 elements, but "time" has 3': '{"time":[T1,T2,T2],"a":[1,2]}',
    'both become the column "a.b"': '{"time":T1,"a":{"b":1},"a.b":2}',
    "The columns are: a, b": '{"data":[{"a":1,"b":2}]}',
    "mixes InfluxDB points": '{"name":"m","time":T1,"fields":{"a":1}}\n{"time":T2,"a":1}',
    "has no records": "[]",
}


@pytest.mark.parametrize("message", ERRORS)
def test_error(tmp_path: Path, message: str) -> None:
    with pytest.raises(SourceError, match=re.escape(message)):
        read_json(tmp_path, ERRORS[message])


def test_only_values_that_are_loaded_whole_are_limited(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(text_input, "_CHUNK_BYTES", 100)
    monkeypatch.setattr(parsing, "_BATCH_CHARS", 500)
    monkeypatch.setattr(parsing, "MAX_VALUE_BYTES", 1_000)
    records = ",".join(f'{{"time":{1767225600 + number},"a":1}}' for number in range(100))
    assert len(read_json(tmp_path, f"[{records}]")[0]) == 100
    with pytest.raises(SourceError, match="t:1: this JSON value is larger than"):
        read_json(tmp_path, f'{{"data":[{records}]}}')


@pytest.mark.parametrize(
    "head",
    [
        b"[Data]\ntime,a\n2026-01-01,1\n",
        b"[2026-01-01 00:00],1\n[2026-01-02 00:00],2\n",
        b'{"device":"x"}\ntime,a\n2026-01-01,1\n',
        b'{"my.metric",a="b"} 1\n',
        b"{m} a=1\n[m] a=2\n",
    ],
)
def test_other_formats_are_not_taken_for_json(head: bytes) -> None:
    assert not recognise(Input("t", Path("t"), head))


def test_a_wildcard_omits_metadata_but_not_a_single_record(tmp_path):
    text = '{"span":{"time":T1,"end":T2},"x":[{"time":T1,"a":1}],"y":{"time":T1,"a":2}}'
    lines, _, notes = read_json(tmp_path, text, "-records", "*")
    assert lines == ["t,group=x a=1i T1", "t,group=y a=2i T1"]
    assert "span.end" in notes


def test_a_repeated_key_in_json_lines_is_reported(tmp_path):
    assert "repeats the key 'a'" in read_json(tmp_path, '{"time":T1,"a":1}\n{"time":T2,"b":{"a":1,"a":2}}\n')[2]


def test_a_large_reading_before_the_time_is_ambiguous(tmp_path):
    text = "[[1600000000,1767225600],[1600000900,1767225610],[1600000400,1767225620]]"
    with pytest.raises(SourceError, match="-time column2 if it is a field"):
        read_json(tmp_path, text)
    assert read_json(tmp_path, text, "-time", "column2")[0][0] == "t column1=1600000000i T1"


@pytest.mark.parametrize("start", ["// export", "```json"])
def test_text_above_a_document_is_invalid_json(tmp_path, start):
    (tmp_path / "t.json").write_text(start + '\n[\n{"time": 1767225600,\n"a": 1}\n]')
    with pytest.raises(SourceError, match=":1: invalid JSON"):
        read(tmp_path / "t.json")


def test_an_integer_beyond_64_bits_needs_a_type(tmp_path):
    path, record = tmp_path / "t.jsonl", '{{"time": "2026-01-0{}", "n": {}}}\n'.format
    path.write_text(record(1, 2**63 - 1) + record(2, 2**63))
    with pytest.raises(SourceError, match=f"jsonl:2: the value {2**63} of field n .* -types n=string, .* n=float"):
        read(path)
    assert float(read(path, "-types", "n=float")[0][1].split()[1][2:]) == 2**63
    strings = read(path, "-types", "n=string")[0]
    path.write_text(record(1, 2**63 - 1) + record(2, f'"{2**63}"'))
    assert read(path)[0] == strings


def test_arrays_below_keys_that_resemble_times(tmp_path):
    path, expected = tmp_path / "t.json", ["t v=1.5 1767225600000000000"]
    path.write_text('{"12345678901234": {"name": "gas", "days": [{"dateOfReading": "2026-01-01", "v": 1.5}]}}')
    assert read(path)[0] == expected
    path.write_text('{"2026-01-01": {"days": [{"v": 1.5}]}}')
    with pytest.raises(SourceError, match="use -records days"):
        read(path)
    assert read(path, "-records", "days")[0] == expected


def test_the_time_format_locates_the_records(tmp_path):
    (path := tmp_path / "t.json").write_text('{"exported": "2026-05-05", "data": [{"date": "2026_01_01", "v": 1.5}]}')
    assert read(path, "-time-format", "%Y_%m_%d")[0] == ["t v=1.5 1767225600000000000"]


def test_rows_advance_by_the_step_of_their_wrapper(tmp_path):
    (path := tmp_path / "t.json").write_text('[{"beg_time": 1767225600, "step_time": 60, "value": [[1, 2], [3, 4]]}]')
    assert [int(line.split()[-1]) // 10**9 for line in read(path, "-records", "value")[0]] == [1767225600, 1767225660]
