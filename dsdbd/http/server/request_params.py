"""Normalizes and validates request parameters. Performs no I/O."""

from __future__ import annotations

from typing import TYPE_CHECKING

from dsdbd.errors import RequestError
from dsdbd.model.timestamps import PRECISION_NS
from dsdbd.text.typed_text import plain_text

if TYPE_CHECKING:
    from collections.abc import Mapping

KEYWORD_PARAMS = frozenset(
    (
        *("async", "chunk_size", "chunked", "consistency", "epoch", "max_points", "partial", "precision", "pretty"),
        *("downsampled", "escape_formulas", "prune", "read_only"),
    )
)
"""Parameters whose value is a keyword or a number. All other parameters may contain arbitrary text."""


def normalize_params(params: Mapping[str, str]) -> dict[str, str]:
    """Return the parameters with keyword values, such as units and levels, lowercased and stripped of spaces."""
    meant = dict(params)  # This keeps the first value of a repeated parameter.
    for name in params:
        word = name.lower()
        if word in KEYWORD_PARAMS and (word == name or word not in params):
            meant[word] = plain_text(meant[name]).strip().lower()
    return meant


def check_encoding(sent: bytes) -> None:
    """Raise RequestError if a U+FFFD character in a decoded parameter was caused by invalid UTF-8.

    Call this only if a decoded parameter contains U+FFFD. The character is accepted if it also appears in the raw
    request.
    """
    if b"%EF%BF%BD" not in sent.upper() and "\ufffd".encode() not in sent:
        raise RequestError("a parameter is not valid UTF-8: encode non-ASCII characters in UTF-8, not in Windows-1252")


def escapes_formulas(params: Mapping[str, str]) -> bool:
    """Return True if the request asks to escape CSV strings that a spreadsheet would evaluate as formulas."""
    return params.get("escape_formulas") == "true"


def epoch_problem(params: Mapping[str, str]) -> str:
    """Return a message if ``epoch`` is not a known time unit, otherwise an empty string."""
    unit = params.get("epoch")
    if not unit or unit in PRECISION_NS:
        return ""
    return f'invalid epoch "{unit}" (use n, ns, u, us, ms, s, m or h; omit it for RFC 3339 timestamps)'
