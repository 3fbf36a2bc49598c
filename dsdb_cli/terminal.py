r"""Escapes terminal control characters, such as \x1b, in text from a server before it is shown to the user.

Machine-readable output (CSV and JSON) is escaped only on a terminal.
"""

from __future__ import annotations

import re
import sys
from collections.abc import Mapping
from typing import Any

LAYOUT_CHARACTERS = "\u2028\u2029\u202a\u202b\u202c\u202d\u202e\u2066\u2067\u2068\u2069"
"""The Unicode characters that break a line or change the text direction."""
_CONTROL_CHARACTERS = rf"\x00-\x1f\x7f-\x9f{LAYOUT_CHARACTERS}"
_IN_CELL = re.compile(f"[{_CONTROL_CHARACTERS}]")
_IN_LINES = re.compile(rf"(?![\n\t])[{_CONTROL_CHARACTERS}]")
_NAMED = {"\t": "\\t", "\n": "\\n", "\r": "\\r"}


def shown(text: str) -> str:
    """Escape all control characters in ``text``, so that it fits on one line of a table."""
    return text if text.isprintable() else _IN_CELL.sub(_escape, text)


def shown_lines(text: str) -> str:
    """Escape the control characters in ``text``, except newlines and tabs."""
    return _IN_LINES.sub(_escape, text)


def print_json(text: str) -> None:
    """Print a JSON document. On a terminal, also escape the control characters that JSON allows in strings."""
    print(_IN_LINES.sub(lambda match: f"\\u{ord(match[0]):04x}", text) if sys.stdout.isatty() else text, flush=True)


def shown_document(value: Any) -> Any:
    """Return a copy of a JSON document with the control characters in every string value escaped."""
    if isinstance(value, Mapping):
        return {key: shown_document(member) for key, member in value.items()}
    if isinstance(value, list):
        return [shown_document(member) for member in value]
    return type(value)(shown(value)) if isinstance(value, str) else value


def _escape(match: re.Match[str]) -> str:
    character = match[0]
    code = ord(character)
    return _NAMED.get(character) or (f"\\x{code:02x}" if code < 256 else f"\\u{code:04x}")
