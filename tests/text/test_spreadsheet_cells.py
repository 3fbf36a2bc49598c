"""Escaping of strings that a spreadsheet would evaluate."""

import itertools

import pyarrow as pa
import pytest

from dsdbd.text.spreadsheet_cells import escape, escape_text, unescape, unescape_text


@pytest.mark.parametrize(
    "text", ["=1+1", "+1", "-5", "@SUM(A1)", "\tx", "\rx", "  =1", "\n=1", "\uff1d1", "\u3000\uff20x", "'=1", "''-"]
)
def test_formulas_get_one_apostrophe(text):
    assert escape(pa.array([text])).to_pylist() == [f"'{text}"]


def test_other_strings_are_unchanged():
    strings = pa.array(["", None, "a=1", "'", "'a", " x ", "a\n=1", "1-1", "' '=1", "ü"])
    assert escape(strings) == unescape(strings) == strings
    assert unescape(pa.array(["=1"])).to_pylist() == ["=1"]


@pytest.mark.slow
@pytest.mark.parametrize("kind", [pa.string(), pa.large_string(), pa.dictionary(pa.int32(), pa.string())])
def test_unescape_restores_every_short_string(kind):
    texts = ["".join(chars) for size in range(5) for chars in itertools.product("'=- \t\na\uff0b", repeat=size)]
    escaped = escape(pa.array([*texts, None], kind))
    assert escaped.to_pylist() == [*map(escape_text, texts), None]
    assert unescape(escaped).to_pylist() == [*texts, None]
    assert [unescape_text(escape_text(text)) for text in texts] == texts


def test_slices_and_chunks():
    strings = pa.array(["a", "b", "=c", ""])
    chunks = pa.chunked_array([strings.slice(2), strings.slice(0, 0), strings.slice(3)])
    assert escape(chunks).to_pylist() == ["'=c", "", ""]
