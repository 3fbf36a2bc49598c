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
def test_pasted_statement_parses_like_typed_statement(pasted: str) -> None:
    assert parse(pasted) == parse(TYPED)


@pytest.mark.parametrize(
    "text",
    [
        "SELECT \"a\u00a0b\" FROM m WHERE x = 'it’s “so”' -- “c\u200b”",
        "SELECT /a\u00a0“b”/ FROM m WHERE x =~ /‘ü–/ GROUP BY /\u200b/",
        "SELECT mean(/‘ü/) FROM db.rp./“m”/ /* “c” */ WHERE time > 5µ",
    ],
)
def test_quoted_strings_and_regexes_are_unchanged(text: str) -> None:
    assert normalize_pasted_query(text) == text


def test_regex_after_non_breaking_space_is_unchanged() -> None:
    assert normalize_pasted_query("WHERE x =~\u00a0/a\u00a0b/\u00a0AND") == "WHERE x =~ /a\u00a0b/ AND"


@pytest.mark.parametrize("piece", [",", "/* ", "'\\", '"\\', "=~ ", "“", "‘\n", "(/\\", "from ", "--", "“'", ",/a\n"])
@pytest.mark.slow
def test_unterminated_constructs_take_linear_time(piece: str) -> None:
    text = "ü" + piece * 300_000
    assert len(normalize_pasted_query(text)) == len(text)


def test_division_is_not_mistaken_for_regex() -> None:
    assert normalize_pasted_query("SELECT a / “b” / 2 FROM m") == 'SELECT a / "b" / 2 FROM m'


def test_control_character_is_identified_in_error() -> None:
    with pytest.raises(QueryParseError, match=r"found <U\+0007 control character>, expected ; at line 1, char 16"):
        parse("SELECT t FROM m\x07")


@given(st.text(alphabet=st.characters(max_codepoint=127)))
def test_ascii_is_unchanged(text: str) -> None:
    assert normalize_pasted_query(text) == text
