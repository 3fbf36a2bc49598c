from __future__ import annotations

import pytest
from hypothesis import example, given, settings
from hypothesis import strategies as st

from dsdbd.influxql.parser.cursor import Cursor
from dsdbd.influxql.parser.lexer import KEYWORDS, Lexer, Token
from tests.helpers.examples import examples

PARTS = st.sampled_from(
    [
        *("select", "SELECT", "Select", "a", "_x9", "é", "µ", "5m", "5mx", "1µ", "12", "1.5", ".5", "1.", "1.h", "0x1"),
        *("'s'", "''", "'it\\'s'", "'bad\\q'", "'open", '"i"', '"q\\"x"', '"open', "'a\nb'", "$p", '$"p q"', "$"),
        *("::", "=~", "!~", "!=", "<>", "<=", ">=", "--", "-- c\n", "/*", "/* c */", "*/", "!", "\\", "~", "\r\n"),
        *"+-*/%&|^=<>(),;:. \t\n",
    ]
)
TEXTS = st.lists(PARTS | st.sampled_from(sorted(KEYWORDS)), max_size=20).map("".join) | st.text(max_size=20)


def whole(text: str) -> list[Token]:
    """Return all tokens of ``text``, using the general scanner."""
    lexer = Lexer(text)
    tokens = [lexer.scan()]
    while tokens[-1].kind != "EOF":
        tokens.append(lexer.scan())
    return tokens


@pytest.mark.slow
@settings(max_examples=examples(1000), deadline=None)
@given(TEXTS)
@example("a")
@example("a ")
@example("a-- c")
@example("a.5 .b")
@example("<><>")
def test_common_tokens_equal_scanned_tokens(text: str) -> None:
    cursor = Cursor(text, {})
    read = [cursor.peek()]
    while cursor.kind != "EOF":
        assert (cursor.kind, cursor.text) == (read[-1].kind, read[-1].text)
        assert cursor.kind != "IDENT" or cursor.quoted == read[-1].quoted
        assert cursor.adjacent(cursor.kind) == (not read[-1].space)
        last = cursor.take()
        assert cursor.previous == last
        read.append(cursor.peek())
    assert read == whole(text)


@pytest.mark.parametrize(
    ("text", "pattern", "rest"),
    [
        ("/it's/ 'x'", "it's", ["STRING"]),
        (r"/a\/b/.c", "a/b", [".", "IDENT"]),
        ('/"/ AND "x"', '"', ["AND", "IDENT"]),
        ("/-- no comment/", "-- no comment", []),
    ],
)
def test_regex_is_scanned_on_request(text: str, pattern: str, rest: list[str]) -> None:
    cursor = Cursor(text, {})
    assert cursor.regex() == pattern
    kinds = []
    while cursor.kind != "EOF":
        kinds.append(cursor.take().kind)
    assert kinds == rest
