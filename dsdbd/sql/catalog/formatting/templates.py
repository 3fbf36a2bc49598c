"""Splits the format argument of the formatting functions into patterns and literal text.

This module performs no I/O.
"""

from __future__ import annotations

import functools
import re
from typing import NamedTuple

MONTHS = (
    *("January", "February", "March", "April", "May", "June"),
    *("July", "August", "September", "October", "November", "December"),
)
DAYS = ("Sunday", "Monday", "Tuesday", "Wednesday", "Thursday", "Friday", "Saturday")
_TIME_PATTERNS = (
    "A.D. A.M. AD AM B.C. BC CC D DAY DD DDD DY FF1 FF2 FF3 FF4 FF5 FF6 FX HH HH12 HH24 I ID IDDD IW IY IYY IYYY J MI "
    "MM MON MONTH MS OF P.M. PM Q RM SS SSSS SSSSS TZ TZH TZM US W WW Y Y,YYY YY YYY YYYY"
)
_NUMBER_PATTERNS = ", . 0 9 B C D EEEE FM G L MI PL PR RN S SG SP TH V"
_LITERAL = r'"(?P<quoted>(?>\\.|[^"])*+)"?|\\(?P<quote>")|(?P<character>.)|\Z'
_MAX_FORMAT_CHARS = 1_000


class FormatError(ValueError):
    """Raised if a format is invalid or not implemented, or if a value does not match its format."""


class Part(NamedTuple):
    """One element of a format such as ``YYYY-MM``: a pattern or a single literal character.

    ``pattern`` is the uppercase name of the pattern, such as ``YYYY``, and is empty for a literal character.
    """

    pattern: str
    text: str
    prefix: str = ""
    suffix: str = ""
    is_quoted: bool = False


def _alternatives(patterns: str, *more: str) -> str:
    spellings = {*patterns.split(), *patterns.lower().split(), *more}
    return "|".join(map(re.escape, sorted(spellings, key=len, reverse=True)))


_TIME_PART = re.compile(
    rf"(?P<prefix>FM|fm|TM|tm)?(?:(?P<pattern>{_alternatives(_TIME_PATTERNS, 'Day', 'Dy', 'Mon', 'Month')})"
    rf"(?P<suffix>TH|th|SP)?|{_LITERAL})",
    re.DOTALL,
)
_NUMBER_PART = re.compile(rf"(?P<pattern>{_alternatives(_NUMBER_PATTERNS)})|{_LITERAL}", re.DOTALL)


@functools.lru_cache(64)
def parts_of(template: str, *, is_number: bool = False) -> tuple[Part, ...]:
    """Split a date/time or number format into patterns and literal characters. Raises FormatError."""
    if len(template) > _MAX_FORMAT_CHARS:
        raise FormatError(f"a format is limited to {_MAX_FORMAT_CHARS} characters")
    parts = []
    for match in (_NUMBER_PART if is_number else _TIME_PART).finditer(template):
        found = match.groupdict("")
        if text := found["pattern"]:
            parts.append(Part(text.upper(), text, found.get("prefix", "").upper(), found.get("suffix", "")))
        else:
            text = re.sub(r"(?s)\\(.)", r"\1", found["quoted"]) + found["quote"] + found["character"]
            parts += [Part("", character, is_quoted=bool(found["quoted"])) for character in text]
    return tuple(parts)


def unsupported(part: Part, context: str) -> FormatError:
    """Return the error for a ``to_char`` or ``to_timestamp`` format pattern that is not implemented."""
    return FormatError(f'the pattern "{part.prefix}{part.text}{part.suffix}" is not supported {context}')


def ordinal_suffix(digits: str, spelling: str) -> str:
    """Return ``st``, ``nd``, ``rd`` or ``th`` for a number, matching the letter case of ``spelling``."""
    suffix = "th" if digits[-2:-1] == "1" else {"1": "st", "2": "nd", "3": "rd"}.get(digits[-1], "th")
    return suffix.upper() if spelling.isupper() else suffix
