"""Error positions in an edited statement map back to the original statement."""

from __future__ import annotations

import pytest

from dsdbd.sql.statements.statement import Edit, edited, original_position

TEXT = "SELECT ä FROM a.b JOIN c WHERE x"
EDITS = [Edit(TEXT.encode().index(b"a.b"), 3, '"d"."a"."b"'), Edit(TEXT.encode().index(b"c W"), 1, "cc")]


@pytest.mark.parametrize("word", ["SELECT", "FROM", "JOIN", "WHERE", "x"])
def test_error_position_maps_to_original_statement(word: str) -> None:
    found = edited(TEXT, EDITS).index(word) + 1
    assert original_position(TEXT, EDITS, found) == TEXT.index(word) + 1


def test_error_inside_replacement_maps_to_its_start() -> None:
    found = edited(TEXT, EDITS).index('"b"') + 1
    assert original_position(TEXT, EDITS, found) == TEXT.index("a.b") + 1
