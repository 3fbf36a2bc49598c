"""Columns continue the tag keys and the field keys of the target."""

import pyarrow as pa
import pyarrow.parquet as pq
import pytest

from dsdb_cli.importing.source import SourceError
from tests.cli.importing.tables.reading import read
from tests.cli.importing.tables.test_headings import names, table
from tests.cli.importing.tables.test_repeated_imports import Store

FILES = {
    "csv": "time,meter,v\n2026-01-01,7,1.5\n",
    "influx.csv": "name,time,meter,v\nt,2026-01-01T00:00:00Z,7,1.5\n",
    "annotated.csv": "#datatype dateTime,long,double\ntime,meter,v\n2026-01-01T00:00:00Z,7,1.5\n",
    "json": '[{"time": "2026-01-01", "meter": 7, "v": 1.5}]',
    "wrapped.json": '{"meter": 7, "data": [{"time": "2026-01-01", "v": 1.5}]}',
    "parquet": "",
}


class Keys(Store):
    """A target whose measurement t has the given tags and float fields."""

    def __init__(self, tags="", fields=""):
        super().__init__(None)
        self.readings = self.saved
        self.tags = set(tags.split())
        self.points = {(key, 0): 1.5 for key in fields.split(",")}

    def tag_keys(self, measurement):
        return self.tags if measurement == "t" else set()


@pytest.mark.slow
@pytest.mark.parametrize("suffix", FILES)
def test_an_existing_tag_needs_no_flag(tmp_path, suffix):
    (path := tmp_path / f"t.{suffix}").write_text(FILES[suffix])
    if suffix == "parquet":
        pq.write_table(pa.table({"time": ["2026-01-01"], "meter": [7], "v": [1.5]}), path)
    lines, _, notes = read(path, target=Keys("meter site"))
    assert lines == ["t,meter=7 v=1.5 1767225600000000000"]
    assert "meter: tag, as in the existing measurement" in notes
    assert read(path, "-types", "meter=integer", target=Keys("meter"))[0][0].startswith("t ")
    assert read(path, target=Keys("meter", "meter"))[0][0].startswith("t ")


def test_the_flag_lists_all_tags_and_so_does_the_advice(tmp_path):
    (path := tmp_path / "t.csv").write_text("time,meter,site,v\n2026-01-01,7,east,1.5\n2026-01-01,7,west,2.5\n")
    assert read(path, "-tags", "site", target=Keys("meter"))[0][0].startswith("t,site=east meter=7")
    with pytest.raises(SourceError, match="-tags meter,site"):
        read(path, target=Keys("meter"))


def test_a_json_group_does_not_overwrite_the_group_of_an_earlier_import(tmp_path):
    path, target = tmp_path / "t.json", Keys()
    path.write_text('{"Ulm": [{"time": "2026-01-01", "v": 1.5}]}')
    assert read(path, target=target) == read(path, target=target)
    path.write_text(path.read_text().replace("Ulm", "Bonn"))
    with pytest.raises(SourceError, match=r"use -records '\*'"):
        read(path, target=target)
    assert read(path, "-records", "*", target=target)[0][0].startswith("t,group=Bonn ")


def test_a_single_json_group_does_not_lose_its_tag(tmp_path):
    (path := tmp_path / "t.json").write_text('{"Ulm": [{"time": "2026-01-01", "v": 1.5}]}')
    with pytest.raises(SourceError, match=r"use -records '\*'"):
        read(path, target=Keys("group"))
    assert read(path, "-records", "*", target=Keys("group"))[0][0].startswith("t,group=Ulm ")


@pytest.mark.parametrize(
    ("stored", "flags", "expected"),
    [
        ("temp,temp_2", "", "temp,temp_2"),
        ("", "-types temp_2=float", "temp,temp_2"),
        ("temp", "", "In temp,Out temp"),
        ("temp,temp_2,Out temp", "", "In temp,Out temp"),
        ("temp,temp_2", "-header 1-2", "In temp,Out temp"),
    ],
)
def test_the_names_of_0_3_are_kept_only_if_they_are_in_use(tmp_path, stored, flags, expected):
    (path := tmp_path / "t.csv").write_text(table(",In,Out|time,temp,temp", 2))
    assert names(read(path, *flags.split(), target=Keys(fields=stored))[0][0]) == expected


def test_the_time_column_depends_on_neither_the_order_of_keys_nor_empty_cells(tmp_path):
    (path := tmp_path / "t.json").write_text('[{"deliveryEnd": "2026-01-02", "deliveryStart": "2026-01-01", "v": 1}]')
    assert read(path)[0][0].endswith(" 1767225600000000000")
    path.write_text('[{"deliveryEnd": "2026-01-02", "deliveryStart": null, "v": 1}]')
    with pytest.raises(SourceError, match="deliveryEnd is a field"):
        read(path, target=Keys(fields="deliveryEnd"))


def test_a_second_date_that_is_an_existing_field_does_not_start_a_table(tmp_path):
    (path := tmp_path / "t.csv").write_text("date1,a1,date2,a2\n2026-01-01,1.5,2026-02-01,2.5\n")
    target = Keys(fields="a1,a2")
    assert len(read(path, target=target)[0]) == 2
    target.points["date2", 0] = "2025-12-01"
    assert len(read(path, target=target)[0]) == 1


def test_a_column_of_zones_stops_only_a_new_import(tmp_path):
    (path := tmp_path / "t.csv").write_text("time,Time Zone,v\n2026-01-01 10:00,Eastern Time (US & Canada),1.5\n")
    with pytest.raises(SourceError, match=r"t\.csv:2: .* use -timezone America/New_York"):
        read(path)
    assert read(path, "-timezone", "America/New_York")[0][0].endswith(" 1767279600000000000")
    target = Keys()
    target.points["Time Zone", 0] = "Eastern Time (US & Canada)"
    assert "use -timezone America/New_York" in read(path, target=target)[2]


def test_group_headings_before_the_time_apply_to_all_their_columns(tmp_path):
    (path := tmp_path / "t.csv").write_text(",in,,out,,\nid,a,b,a,b,date\nx,1,2,3,4,2026-01-01\n")
    assert r"out\ b=4i" in read(path)[0][0]


@pytest.mark.slow
@pytest.mark.parametrize(("word", "encoding"), [("Дача", "cp1251"), ("北京市", "gb18030"), ("東京都", "cp932")])
def test_another_script_stops_only_a_new_import(tmp_path, word, encoding):
    (path := tmp_path / "t.csv").write_text(f"time,place,v\n2026-01-01,{word},1.5\n", encoding)
    with pytest.raises(SourceError, match=f't.csv:2: .*-encoding {encoding} for "{word}"'):
        read(path)
    assert word in read(path, "-encoding", encoding)[0][0]
    assert read(path, target=Keys(fields="v"))[0] == read(path, "-encoding", "cp1252")[0]
