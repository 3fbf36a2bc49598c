"""Reversible escaping of strings that a spreadsheet would evaluate as formulas. This module performs no I/O.

A string is a formula if it starts with a tab or a carriage return, or if its first character after any whitespace is
``=``, ``+``, ``-`` or ``@`` or the full-width form of one of them. Escaping prepends an apostrophe. A formula that
already has leading apostrophes gets one more, so that unescaping can always remove exactly one.

Apply these functions only to strings. The number -1.5 is not escaped.
"""

from __future__ import annotations

import re
from typing import Any

import numpy as np
import pyarrow as pa
import pyarrow.compute as pc

_SIGNS = "=+@\uff1d\uff0b\uff0d\uff20-"
_WHITESPACE = " \t\r\n\u00a0\u3000"
_FORMULA = f"'*(?:[\t\r]|[{_WHITESPACE}]*[{_SIGNS}])"
_matches_formula = re.compile(_FORMULA).match
_FIRST_BYTES = np.isin(np.arange(256), [char.encode()[0] for char in f"'{_WHITESPACE}{_SIGNS}"])


def escape(strings: Any) -> Any:
    """Return an Arrow array of strings, plain or dictionary-encoded, with an apostrophe before each formula."""
    return _replace_prefix(strings, f"^({_FORMULA})", r"'\1")


def unescape(strings: Any) -> Any:
    """Return an Arrow array of strings without the apostrophes that ``escape`` puts before spreadsheet formulas."""
    return _replace_prefix(strings, f"^'({_FORMULA})", r"\1")


def escape_text(text: str) -> str:
    """Prepend an apostrophe to a single string if a spreadsheet would evaluate it as a formula; see ``escape``."""
    return f"'{text}" if _matches_formula(text) else text


def unescape_text(text: str) -> str:
    """Remove the apostrophe that protects a single string from being evaluated as a spreadsheet formula."""
    return text[1:] if text.startswith("'") and _matches_formula(text) else text


def _replace_prefix(strings: Any, pattern: str, replacement: str) -> Any:
    if isinstance(strings, pa.ChunkedArray):
        return pa.chunked_array([_replace_prefix(one, pattern, replacement) for one in strings.chunks], strings.type)
    if pa.types.is_dictionary(strings.type):
        return pa.DictionaryArray.from_arrays(
            strings.indices, _replace_prefix(strings.dictionary, pattern, replacement)
        )
    if not _may_contain_formula(strings):
        return strings
    return pc.replace_substring_regex(strings, pattern, replacement, max_replacements=1)


def _may_contain_formula(strings: Any) -> bool:
    """Return True if any string in an Arrow array may be a spreadsheet formula.

    Only the first byte of each string is checked, which is much cheaper than matching the formula regex.
    """
    if strings.type != pa.string():
        return True
    _, offsets, data = strings.buffers()
    if not len(strings) or data is None or not data.size:
        return False
    starts = np.frombuffer(offsets, np.int32, len(strings), strings.offset * 4)
    return bool(_FIRST_BYTES[np.frombuffer(data, np.uint8).take(starts, mode="clip")].any())
