"""The output of an import."""

from __future__ import annotations

import io

from dsdb_cli.importing.report import Report


def test_terminal_escape_codes_in_source_are_escaped() -> None:
    out = io.StringIO()
    Report(out).print_error("export.txt:5", "invalid number", "\x1b[31mcpu v=x")
    assert out.getvalue() == "export.txt:5: invalid number: \\x1b[31mcpu v=x\n"
