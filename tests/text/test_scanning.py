"""A tokenizer fails, instead of looping forever, if its pattern matches without consuming input."""

from __future__ import annotations

import re

import pytest

from dsdbd.sql.statements.tokens import tokens
from dsdbd.text.scanning import TokenizerStalled, match_token

SPACE = re.compile("(?P<space> *)")


def test_an_empty_token_is_an_error() -> None:
    assert match_token(SPACE, " a", 0)
    with pytest.raises(TokenizerStalled, match="offset 1"):
        match_token(SPACE, " a", 1)


def test_the_sql_tokenizer_stops() -> None:
    with pytest.raises(TokenizerStalled, match="offset 1"):
        list(tokens(" a", 0, 2, SPACE))
