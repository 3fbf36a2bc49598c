"""The output of an import."""

from __future__ import annotations

import io

from dsdb_cli.importing.report import Report


def test_a_text_of_the_source_does_not_command_the_terminal() -> None:
    out = io.StringIO()
    Report(out).print_error("export.txt:5", "invalid number", "\x1b[31mcpu v=x")
    assert out.getvalue() == "export.txt:5: invalid number: \\x1b[31mcpu v=x\n"
