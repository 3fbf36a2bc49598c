"""The cells of a CSV column become values of one type, and everything that is changed or omitted is reported."""

import csv
import io
import random

import numpy as np
import pyarrow as pa
import pytest

from dsdb_cli.importing.tables.cells.values import ColumnValues
from tests.cli.importing.tables.reading import read_text


def fields(tmp_path, cells, *flags, name="v"):
    text = io.StringIO()
    csv.writer(text).writerows([("time", name), *((1767225600 + second, cell) for second, cell in enumerate(cells))])
    lines, mistakes, notes = read_text(tmp_path, text.getvalue(), *flags)
    assert mistakes == []
    return [line[2:].rpartition(" ")[0] for line in lines], notes


@pytest.mark.slow_except(note=["does not fit in 64 bits"])
@pytest.mark.parametrize(
    ("cells", "expected", "note"),
    [
        (["1.5", "unavailable", "N/A", "-", "2"], ["1.5", "2"], "3 cells read as missing"),
        (["$1,234.50", "-$2", "($3.25)", "$(4)", "5-"], ["1234.5", "-2", "-3.25", "-4", "-5"], '"($3.25)" is negative'),
        (["1.234,5 €", "−2,5 €"], ["1234.5", "-2.5"], 'without the unit "€"'),
        (["21.5 °C", "-3°C"], ["21.5", "-3"], 'without the unit "°C"'),
        (["45%", "0", "7 %"], ["45i", "0i", "7i"], 'without the unit "%"'),
        (["900 W", "1.1 kW", "2 MW"], ["900", "1100", "2000000"], "converted from MW, W, kW to W"),
        (["950", "1.2K", "3.4M"], ["950", "1200", "3400000"], "applied as a multiplier"),
        (["1.5M", "2.5M"], ["1500000", "2500000"], "applied as a multiplier"),
        (["59 s", "1.5 min", "1 hour"], ["59", "90", "3600"], "to s"),
        (["+1.5", "1e3", ".5", "1 234 567.5"], ["1.5", "1000", "0.5", "1234567.5"], "v: float"),
        (["05", "5.5"], ["5", "5.5"], "v: float"),
        (["5 €", "6 $"], ['"5 €"', '"6 $"'], "v: string"),
        (["12A", "7B", "3rd", "4"], ['"12A"', '"7B"', '"3rd"', '"4"'], "v: string"),
        (["on", "off", "on", "1"], ['"on"', '"off"', '"on"', '"1"'], "v: string"),
        (["0x10", "0x20"], ['"0x10"', '"0x20"'], "v: string"),
        (["1", str(2**64)], ['"1"', f'"{2**64}"'], "does not fit in 64 bits"),
        (["'=1+1", "''-a", "'b"], ['"=1+1"', '"\'-a"', '"\'b"'], "apostrophes"),
    ],
)
def test_values(tmp_path, cells, expected, note):
    found, notes = fields(tmp_path, cells)
    assert found == [f"v={value}" for value in expected]
    assert note in notes


@pytest.mark.slow
@pytest.mark.parametrize("flags", [(), ("-types", "v=float")])
@pytest.mark.parametrize("word", ["on", "ERR"])
def test_words_among_numbers_are_stored_in_a_second_field(tmp_path, word, flags):
    found, notes = fields(tmp_path, ["20.5", word, "21", word, word], *flags)
    assert found == ["v=20.5", f'v_text="{word}"', "v=21", f'v_text="{word}"', f'v_text="{word}"']
    assert f'v_text: string, for 3 non-numeric cells in v, such as "{word}"' in notes


@pytest.mark.slow
@pytest.mark.parametrize("odd", ["<0.5", "1.5A", "1.234.567", "1e999", "(1.5"])
def test_one_irregular_number_is_neither_guessed_nor_dropped(tmp_path, odd):
    assert fields(tmp_path, [*["2.5"] * 20, odd])[0][-2:] == ["v=2.5", f'v_text="{odd}"']


def test_missing_flag_adds_placeholders(tmp_path):
    found, notes = fields(tmp_path, ["1.5", "-999", "-999.00", "err", "-9990"], "-missing", "-999,ERR")
    assert found == ["v=1.5", "v=-9990"]
    assert "3 cells read as missing" in notes
    assert fields(tmp_path, ["a", "?", "n/a"], "-missing", "?")[0] == ['v="a"', 'v="n/a"']


def test_types_can_keep_cells_as_they_are(tmp_path):
    assert fields(tmp_path, ["5 kW", "n/a"], "-types", "V=string")[0] == ['v="5 kW"', 'v="n/a"']


@pytest.mark.parametrize("decimals", [0, 1, 12])
def test_the_shortcut_for_plain_numbers_agrees_with_python_and_the_general_path(decimals):
    generator = random.Random(decimals)
    texts = [f"{generator.uniform(-1, 1) * 10 ** generator.randrange(17):.{decimals}f}" for _ in range(500)]
    cells, column = pa.array([*texts, ""]), ColumnValues("v", "", ())
    column.add(cells)
    column.decide()
    expected = [*map(float if decimals else int, texts), None]
    assert column.convert(cells, ".")[0].to_pylist() == column.convert_distinct(cells, ".")[0].to_pylist() == expected


def test_a_table_without_any_value_is_an_error(tmp_path):
    lines, mistakes, _ = read_text(tmp_path, "time,room\n2026-01-01,a\n", "-tags", "room")
    assert (lines, len(mistakes)) == ([], 1)


@pytest.mark.parametrize(("text", "separator", "value"), [("2,5", ",", 2.5), ("7", "", 7), ("", "", None)])
def test_typed_numbers_are_independent_of_the_decimal_separator(text, separator, value):
    cells, typed = pa.array(["1.234", "0.5", "1.5e-07", text]), np.array([True, True, True, False])
    column = ColumnValues("v", "", ())
    column.add(cells, typed)
    column.add(cells[:3], typed[:3])
    column.decide()
    assert (column.decimal_separator, column.unclear_number) == (separator, "")
    assert column.convert(cells, ",", typed)[0].to_pylist() == [1.234, 0.5, 1.5e-7, value]
