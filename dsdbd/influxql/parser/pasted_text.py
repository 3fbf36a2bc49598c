"""Normalization of the typographic quotes and spaces that web pages and word processors put in pasted queries."""

from __future__ import annotations

import re
from typing import Final

from dsdbd.text.typed_text import SMART_QUOTED, plain_outside

# A slash starts a regex wherever a division is impossible. An unterminated token matches the remaining input, because
# searching repeatedly for its closing delimiter would take quadratic time.
_QUOTED: Final = re.compile(
    r"""'(?:\\.|[^'\\\n])*+'?|"(?:\\.|[^"\\\n])*+"?|--[^\n]*|/\*.*?(?:\*/|\Z)"""
    r"""|(?P<before>(?:[~(,.]|\b(?:select|from|by)\b)[^'"/\w~(,.]*+)(?P<rest>/(?:\\.|[^/\\\n])++/?)|""" + SMART_QUOTED,
    re.DOTALL | re.IGNORECASE,
)


def normalize_pasted_query(text: str) -> str:
    """Replace typographic spaces and quotes with ASCII, except in strings, quoted names, regexes and comments.

    The only non-ASCII character that is valid elsewhere is the µ of a duration, so valid queries are unchanged.
    """
    return plain_outside(_QUOTED, text)
