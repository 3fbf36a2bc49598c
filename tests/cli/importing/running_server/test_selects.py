"""Quoting of names in the statements that read from a source server."""

from __future__ import annotations

from dsdb_cli.importing.names import text_of
from dsdb_cli.importing.running_server.selects import source_text


def test_a_name_that_is_not_utf8_is_selected_by_a_regular_expression() -> None:
    assert source_text("d", "autogen", 'a"b') == r'"d"."autogen"."a\"b"'
    for name in ("Ger\ufffdt/1", text_of(b"Ger\xe4t/1")):
        assert source_text("d", "autogen", name) == r'"d"."autogen"./^Ger.t\x2f1$/'
