"""A cell has the same value whichever file it arrives in, or the import stops before it writes."""

import copy
import csv
import random
import re
import shlex
from collections import defaultdict
from dataclasses import replace
from decimal import Decimal
from itertools import pairwise

import openpyxl
import pyarrow as pa
import pyarrow.parquet as pq
import pytest

from dsdb_cli.commands.import_options import parse_import
from dsdb_cli.importing.kinds import open_source
from dsdb_cli.importing.readings import Reading
from dsdb_cli.importing.source import Note, Points, SourceError
from tests.cli.importing.tables.reading import read

START = 1_767_225_600
HISTORY = [tenths / 10 for tenths in range(5, 29)]
KINDS = {float: "float", int: "integer", str: "string", bool: "boolean"}


class Store:
    """A target with one shard group, which receives files with the column v."""

    def __init__(self, directory, stored=()):
        self.directory = directory
        self.points = {("v", -row): value for row, value in enumerate(stored, 1)}
        self.rows = 0
        self.notes = ""
        self.saved = defaultdict(Reading)
        self.delimiter = ","

    def types(self, _measurement, key, _times=()):
        return {KINDS[type(value)] for (name, _), value in self.points.items() if name == key}

    types_at = types

    def shard_duration_ns(self):
        return 0

    def tag_keys(self, _measurement):
        return set()

    def latest(self, _measurement, key, _kind):
        return [str(value) for (name, _), value in self.points.items() if name == key and value]

    def reading(self, _measurement, key):
        return self.readings[key]

    def convertible_policies(self, _measurement, _key):
        return ["autogen"]

    def load(self, cells, *flags):
        """Import a list as CSV or an Arrow array as Parquet, and return the fields of each point."""
        times = range(START + self.rows, START + self.rows + len(cells))
        path = self.directory / ("t.csv" if isinstance(cells, list) else "t.parquet")
        if isinstance(cells, list):
            with path.open("w", newline="") as file:
                csv.writer(file, delimiter=self.delimiter).writerows([("time", "v"), *zip(times, cells, strict=True)])
        else:
            pq.write_table(pa.table({"time": pa.array(times, pa.timestamp("s")), "v": cells}), path)
        options = parse_import(["-database", "d", *flags, str(path)], {}).source
        self.readings = copy.deepcopy(self.saved)
        items = list(open_source(str(path), replace(options, table=replace(options.table, target=self))).read())
        self.saved = self.readings
        self.rows += len(cells)
        self.notes = "\n".join(item.text for item in items if isinstance(item, Note))
        body = "".join(item.body.decode() for item in items if isinstance(item, Points))
        found = re.findall(r"^t (\w+)=(.*) (\d+)$", body, re.MULTILINE)
        for key, text, time in found:
            self.points[key, int(time)] = parsed(text)
            assert len(self.types("t", key)) == 1, "a cluster would reject this row"
        return " ".join(text if key == "v" else f"{key}={text}" for key, text, _ in found)


def parsed(text):
    if text in ("true", "false"):
        return text == "true"
    return text[1:-1] if text[0] == '"' else int(text[:-1]) if text[-1] == "i" else float(text)


def cells_of(cells):
    return cells.split("|") if isinstance(cells, str) else cells


@pytest.mark.slow_except(expected=['"21 °C" "70 °F"', "1.5 2.5 1234.5 1234.5", "512i", '"1.234"'])
@pytest.mark.parametrize(
    ("stored", "cells", "expected"),
    [
        ([0.5], "1|05", "1 5"),
        ([1], "3.0|1e3|.0|9007199254740993.0", "3i 1000i 0i 9007199254740993i"),
        ([900], "800 W|1.1 kW", "800i 1100i"),
        (["A1"], "1.50|007|2 kW|true|n/a", '"1.50" "007" "2 kW" "true" "n/a"'),
        ([0.5], "ERR", 'v_text="ERR"'),
        ([1], "on|off|true|2", 'v_text="on" v_text="off" v_text="true" 2i'),
        ([True], "ERR|false", 'v_text="ERR" false'),
        (HISTORY, "1.2 kW|0|3.5 kW", "1.2 0 3.5"),
        (HISTORY, "0 kW", "0"),
        (HISTORY, "2 ms", "2"),
        (HISTORY, "2 m", "2"),
        ([], "1.2 kW", "1.2"),
        ([], "250m|300m", "250i 300i"),
        ([], "512B", "512i"),
        ([], "1 hour|2 hours", "1i 2i"),
        ([], "900 Wh|3.2 kWh", "900 3200"),
        ([], "300 K|0", '"300 K" "0"'),
        ([], "21 °C|70 °F", '"21 °C" "70 °F"'),
        ([5, 10, 45], "10 min|20 min", "10i 20i"),
        ([2, 3], "900 W", "900i"),
        ([900], "2 ms", "2i"),
        ([1009], "1013 hPa", "1013i"),
        ([0.1], "0|0|25 mm", "0 0 25"),
        ([41.5, 0.1], "0.2 kWh", "0.2"),
        ([], "…|Not Available|1.5", "1.5"),
        (["ok"], "404|500", '"404" "500"'),
        (HISTORY, "E12", 'v_text="E12"'),
        ([], "1.5|2,5|1.234,5|1,234.5", "1.5 2.5 1234.5 1234.5"),
        ([], "1.10|1.10.100", '"1.10" "1.10.100"'),
        ([], "70 °F", "70i"),
        ([], "512 B", "512i"),
        ([], "5 M|3B|1.2K", "5000000 3000000000 1200"),
        ([], "4G|512Mi", '"4G" "512Mi"'),
        ([], "ran|walked|swam|5 km", '"ran" "walked" "swam" "5 km"'),
        ([0.5], pa.array([1, None, 2]), "1 2"),
        ([1], pa.array([3.0, float("nan"), 1e15]), "3i 1000000000000000i"),
        (["a"], pa.array([1.234]), '"1.234"'),
        ([0.5], pa.array(["ERR", "1.5"]), 'v_text="ERR" 1.5'),
        ([], pa.array([2**63 - 1], pa.uint64()), f"{2**63 - 1}i"),
    ],
)
def test_a_column_continues_its_field(tmp_path, stored, cells, expected):
    assert Store(tmp_path, stored).load(cells_of(cells)) == expected


@pytest.mark.slow_except(expected=["1.234", "true false", '"9223372036854775808"'])
@pytest.mark.parametrize(
    ("stored", "cells", "flags", "advice", "expected"),
    [
        ([20.5, 30.5, 40.5], "25 ms|1.2 s|30 ms", "", "-units v=ms", "25 1200 30"),
        (["Not Available"], "1.5", "", "-types v=string", '"1.5"'),
        ([1.4], "1 W|1.2 kW", "", "-units v=kW", "0.001 1.2"),
        ([3.1], "900 Wh|3.2 kWh", "", "-units v=kWh", "0.9 3.2"),
        ([], "250m|2", "", "-units v=1", "0.25 2"),
        ([], "250m|2|1|3", "-types v=float", "-units v=1", "0.25 2 1 3"),
        ([500], "250m|2", "", "-units v=milli", "250i 2000i"),
        ([], "512Mi", "-types v=float", "-units v=1", "536870912"),
        ([950], "1.2K", "", "-units v=1", "1200i"),
        ([3600], "1 hour|2 hours", "", "-units v=s", "3600i 7200i"),
        ([], "3B|5", "", "-units v=1", "3000000000 5"),
        ([], "21 °C|212 °F", "-types v=float", "-units 'v=°C'", "21 100"),
        ([4], "5 €|6 $", "", "-units 'v=$'", 'v_text="5 €" 6i'),
        ([987.5], "1.234", "", "-decimal point", "1.234"),
        (["T"], "0.5|1.5", "", "-types v=string", '"0.5" "1.5"'),
        ([1.1], "1.10.2|1.11.0", "", "-types v=float", 'v_text="1.10.2" v_text="1.11.0"'),
        ([True], "1|0", "", "-types v=boolean", "true false"),
        ([], "1.5|2.5|3,5|1,234", "", "-decimal comma", "1.5 2.5 3.5 1.234"),
        ([12], "007", "", "-types v=integer", "7i"),
        (["ERR"], "1.5", "", "-types v=string", '"1.5"'),
        ([], "1|1.5", "-types v=integer", "-types v=float", "1 1.5"),
        ([], pa.array([2**63], pa.uint64()), "", "-types v=string", f'"{2**63}"'),
    ],
)
def test_an_ambiguous_column_imports_with_the_suggested_flag(tmp_path, stored, cells, flags, advice, expected):
    store = Store(tmp_path, stored)
    with pytest.raises(SourceError, match=rf"(?s)t\.(csv:|parquet, row )\d: .*{re.escape(advice)}(\W|$)"):
        store.load(cells_of(cells), *flags.split())
    assert store.load(cells_of(cells), *shlex.split(f"{flags} {advice}")) == expected


@pytest.mark.slow_except(first=["2.5"])
@pytest.mark.parametrize(
    ("first", "second", "advice", "expected"),
    [
        ([f"{size} W" for size in HISTORY], "1.2 kW", "-units v=W", "1200"),
        ("900 W|1.2 kW", "1.2 kW", "-units v=W", "1200"),
        ("512B", "1.2M", "-units v=B", "1200000i"),
        ("1.2 kW", "900 W", "-units v=kW", "0.9"),
        ("1.5 min", "90 s", "-units v=min", "1.5"),
        ("900 Wh|3.2 kWh", "3.2 kWh", "-units v=Wh", "3200"),
        ("21.5 °C", "68 °F", "-units 'v=°C'", "20"),
        ("12.5 km/h", "10 m/s", "-units v=km/h", "36"),
        ("5.5 €", "6 $", "-units 'v=€'", 'v_text="6 $"'),
        ("1,234", "1,234,567", "-decimal point", "1234567"),
        ("2.5", "1,234", "-decimal point", "1234"),
    ],
)
def test_a_file_that_contradicts_an_earlier_import_needs_a_flag(tmp_path, first, second, advice, expected):
    store = Store(tmp_path)
    store.delimiter = ";"
    store.load(cells_of(first))
    with pytest.raises(SourceError, match=rf"(?s)t\.csv:2: .*earlier table.*{re.escape(advice)}"):
        store.load([second])
    assert store.load([second], *shlex.split(advice)) == expected


@pytest.mark.slow
@pytest.mark.parametrize(
    ("cells", "unit", "expected"),
    [
        ("1.5 min", "s", "90"),
        ("30 ct", "€", "0.3"),
        ("1.2 GB", "MB", "1200"),
        ("300 K", "K", "300"),
        ("3B", "1", "3000000000"),
    ],
)
def test_a_single_unit_is_converted_on_request(tmp_path, cells, unit, expected):
    assert Store(tmp_path).load([cells], "-units", f"v={unit}") == expected


def test_the_report_names_the_unit_that_is_assumed_for_a_field_without_a_record(tmp_path):
    store = Store(tmp_path, [900.0])
    assert store.load(["1.2 kW"]) == "1.2"
    assert "assuming that the field is in kW" in store.notes


def test_a_known_separator_is_continued_whatever_the_size_of_the_values(tmp_path):
    store = Store(tmp_path)
    store.load(["987.5"])
    assert store.load(["1.234"]) == "1.234"


def test_a_new_field_of_zeros_gets_advice_about_fractions(tmp_path):
    store = Store(tmp_path)
    for is_new in True, False:
        store.load(["0", "0"])
        assert ("-types v=float" in store.notes) == is_new


@pytest.mark.slow
def test_a_known_unit_is_continued_whatever_the_size_of_the_values(tmp_path):
    store = Store(tmp_path)
    store.load(["1.5 W"])
    assert store.load(["900 W", "2 kW"]) == "900 2000"
    assert store.load(["45 %"]) == "45"
    store.load(["1.5 ms"], "-units", "v=ms")
    assert store.load(["900 ms"]) == "900"


@pytest.mark.parametrize("cells", ["1|2.5", "1 W|1.0005 kW", "1|1e30", pa.array([1.0, 2.5])])
def test_a_fraction_is_not_rounded_to_fit_an_integer_field(tmp_path, cells):
    with pytest.raises(SourceError, match=r"(:3|row 2): column v has float values such as"):
        Store(tmp_path, [900]).load(cells_of(cells))


@pytest.mark.slow
@pytest.mark.parametrize(
    ("cells", "flags", "is_rounded"),
    [
        ("0.5|9007199254740993", "", True),
        ("9007199254740992|0.30000000000000004|0.10000000000000001|1.5000000000000000000000", "", False),
        ("0.123456789012345678", "", True),
        ("99999999999999.99", "", True),
        ("9,007,199,254,740,993", "", True),
        ("1e-400", "", True),
        ("70 °F", "-units v=°C", True),
        ("1.1 kW", "-units v=W", False),
        (pa.array([2**53 + 1]), "", True),
        (pa.array([2**53 + 1]), "-types v=float", True),
        (pa.array([2**64 - 1], pa.uint64()), "", True),
        (pa.array([Decimal("1.234567890123456789012")]), "", True),
        (pa.array([Decimal("1.100000000000000000000")]), "", False),
    ],
)
def test_rounding_is_reported(tmp_path, cells, flags, is_rounded):
    store = Store(tmp_path, [0.5])
    store.load(cells_of(cells), *flags.split())
    assert ("rounded to" in store.notes) == is_rounded


@pytest.mark.slow
@pytest.mark.parametrize(
    ("cells", "expected"), [(["ERR", 0, 0.5], ['v_text="ERR"', "v=0", "v=0.5"]), ([12, "007"], ['v="12"', 'v="007"'])]
)
def test_files_and_sheets_get_a_common_type(tmp_path, cells, expected):
    book = openpyxl.Workbook(write_only=True)
    (tmp_path / "days").mkdir()
    for day, cell in enumerate(cells, 1):
        (tmp_path / "days" / f"{day}.csv").write_text(f"time,v\n2026-01-0{day},{cell}\n")
        sheet = book.create_sheet()
        sheet.append(["time", "v"])
        sheet.append([f"2026-01-0{day}", cell])
    book.save(tmp_path / "days.xlsx")
    for name in "days", "days.xlsx":
        assert [line.split()[1] for line in read(tmp_path / name, "-measurement", "m")[0]] == expected


COLUMNS = [
    ("", "{n}|{n}.0|{n}.25|n/a|"),
    ("", "{n}.5|{n}.25|{n}|{n}e2|ERR"),
    ("", "{n}|{n},5|1.234,5"),
    ("", "{n}.5|{n},5|1,234.5|1.234"),
    ("", "true|false|-"),
    ("", "1{n}|0{n}"),
    ("W", "{n} W|{n}.5 W|1.{n} kW|0"),
    ("kWh", "{n}.5 kWh|{n} kWh|{n} Wh"),
    ("mm", "0|{n} mm|{n}.5 mm|{n} cm"),
    ("ms", "{n} ms|{n}.5 s|{n} min"),
    ("1", "{n}|{n}m"),
    ("1", "{n}|1.{n}K|{n} M|{n}B"),
    ("B", "{n} B|{n} KiB|{n} MB"),
    ("€", "{n}.50 €|{n} ct"),
    ("°C", "{n} °C|{n}.5°C|{n} °F"),
]
"""For each sort of column, a value for -units and the forms of its cells."""


@pytest.mark.slow
@pytest.mark.parametrize(("unit", "forms"), COLUMNS)
def test_parts_give_the_same_points_as_the_whole_file_or_an_error(tmp_path, unit, forms):
    generator, forms, completed = random.Random(forms), forms.split("|"), {True: 0, False: 0}
    for attempt in range(12):
        chosen = generator.sample(forms, generator.randint(1, len(forms))) if attempt else forms[:1]
        cells = [generator.choice(chosen).format(n=generator.randint(1, 99)) for _ in range(5)]
        flags = ("-units", f"v={unit}") if unit and attempt % 4 == 3 else ()
        cuts = [0, *sorted(generator.sample(range(1, 5), generator.randint(1, 4))), 5]
        whole, parts = Store(tmp_path), Store(tmp_path)
        try:
            # The first part chooses the unit of the field, and can be ambiguous enough to remain text.
            if parts.load(cells[: cuts[1]], *flags).startswith('"') and unit:
                continue
            first = parts.saved["v"].unit
            whole.load(cells, *(flags or (("-units", f"v={first}") if first else ())))
            for start, stop in pairwise(cuts[1:]):
                parts.load(cells[start:stop], *flags)
        except SourceError:
            assert not flags, cells
            assert (
                not whole.rows
                or parts.types("t", "v") != whole.types("t", "v")
                or parts.points.items() <= whole.points.items()
            )
        else:
            assert parts.points == whole.points, (cells, cuts)
            completed[bool(flags)] += 1
    assert completed[False]
    assert sum(completed.values()) >= 4
