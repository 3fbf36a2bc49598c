"""Error positions in an edited statement map back to the original statement."""

from __future__ import annotations

import pytest

from dsdbd.sql.statements.statement import Edit, edited, original_position

TEXT = "SELECT ä FROM a.b JOIN c WHERE x"
EDITS = [Edit(TEXT.encode().index(b"a.b"), 3, '"d"."a"."b"'), Edit(TEXT.encode().index(b"c W"), 1, "cc")]


@pytest.mark.parametrize("word", ["SELECT", "FROM", "JOIN", "WHERE", "x"])
def test_an_error_is_where_the_user_wrote_it(word: str) -> None:
    found = edited(TEXT, EDITS).index(word) + 1
    assert original_position(TEXT, EDITS, found) == TEXT.index(word) + 1


def test_an_error_within_other_text_is_at_its_begin() -> None:
    found = edited(TEXT, EDITS).index('"b"') + 1
    assert original_position(TEXT, EDITS, found) == TEXT.index("a.b") + 1
