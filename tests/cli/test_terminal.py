"""Escaping of server-provided strings for display on a terminal."""

from __future__ import annotations

import pytest

from dsdb_cli.errors import RequestRejected
from dsdb_cli.output.exact_json import Number
from dsdb_cli.terminal import shown, shown_document, shown_lines


@pytest.mark.parametrize(
    ("text", "cell"),
    [
        ("a b é 温度", "a b é 温度"),
        ("\x1b[31mred", "\\x1b[31mred"),
        ("a\tb\nc\r", "a\\tb\\nc\\r"),
        ("\x7f\x9b0m", "\\x7f\\x9b0m"),
        ("user\u202etxt", "user\\u202etxt"),
    ],
)
def test_control_characters_in_cell_are_escaped(text: str, cell: str) -> None:
    assert shown(text) == cell


def test_newlines_and_tabs_are_preserved_in_lines() -> None:
    assert shown_lines("a\tb\nc\r\x1b[2J") == "a\tb\nc\\r\\x1b[2J"


def test_all_strings_in_document_are_escaped() -> None:
    document = {"nodes": [{"host": "\x1b[0m", "lag": Number("3"), "up": True, "left": None}]}
    assert shown_document(document) == {"nodes": [{"host": "\\x1b[0m", "lag": "3", "up": True, "left": None}]}


def test_error_message_is_escaped() -> None:
    assert RequestRejected(400, "no \x1b[2J\n").message == "no \\x1b[2J\n"
