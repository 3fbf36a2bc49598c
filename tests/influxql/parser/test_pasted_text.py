"""Statements pasted from web pages, chats and word processors."""

from __future__ import annotations

import pytest
from hypothesis import given
from hypothesis import strategies as st

from dsdbd.errors import QueryParseError
from dsdbd.influxql.parser.lexer import normalize_pasted_query
from dsdbd.influxql.parser.statements import parse

TYPED = 'SELECT "t" FROM "my room" WHERE host = \'a\' AND time > now() - 1h'


@pytest.mark.parametrize(
    "pasted",
    [
        TYPED.replace(" FROM", "\u00a0FROM").replace("> now", ">\u202fnow"),
        "\ufeff" + TYPED + "\u200b",
        TYPED.replace("SELECT", "SEL\u00adECT").replace("now", "n\u200bow"),
        TYPED.replace("'a'", "‘a’").replace('"t"', "“t”").replace('"my room"', "„my room“").replace("- 1h", "– 1h"),
        TYPED.replace("=", "＝").replace(" (", "（"),
        TYPED.replace(" ", "\u00a0").replace("my\u00a0room", "my room"),
    ],
)
def test_a_pasted_statement_is_the_typed_one(pasted: str) -> None:
    assert parse(pasted) == parse(TYPED)


@pytest.mark.parametrize(
    "text",
    [
        "SELECT \"a\u00a0b\" FROM m WHERE x = 'it’s “so”' -- “c\u200b”",
        "SELECT /a\u00a0“b”/ FROM m WHERE x =~ /‘ü–/ GROUP BY /\u200b/",
        "SELECT mean(/‘ü/) FROM db.rp./“m”/ /* “c” */ WHERE time > 5µ",
    ],
)
def test_quoted_text_and_regexes_stay(text: str) -> None:
    assert normalize_pasted_query(text) == text


def test_a_regex_after_a_pasted_blank_stays() -> None:
    assert normalize_pasted_query("WHERE x =~\u00a0/a\u00a0b/\u00a0AND") == "WHERE x =~ /a\u00a0b/ AND"


@pytest.mark.parametrize("piece", [",", "/* ", "'\\", '"\\', "=~ ", "“", "‘\n", "(/\\", "from ", "--", "“'", ",/a\n"])
def test_what_is_never_closed_costs_its_length(piece: str) -> None:
    text = "ü" + piece * 300_000
    assert len(normalize_pasted_query(text)) == len(text)


def test_a_division_is_no_regex() -> None:
    assert normalize_pasted_query("SELECT a / “b” / 2 FROM m") == 'SELECT a / "b" / 2 FROM m'


def test_a_character_without_a_meaning_is_named() -> None:
    with pytest.raises(QueryParseError, match=r"found <U\+0007 control character>, expected ; at line 1, char 16"):
        parse("SELECT t FROM m\x07")


@given(st.text(alphabet=st.characters(max_codepoint=127)))
def test_ascii_is_as_it_was_meant(text: str) -> None:
    assert normalize_pasted_query(text) == text
