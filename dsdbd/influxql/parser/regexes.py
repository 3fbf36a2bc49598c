"""Regular expression validation, with the error messages of Go's regexp package that InfluxDB 1.x returns."""

from __future__ import annotations

import functools
import re
from typing import Final

import re2

from dsdbd.limits import (
    MAX_EMBEDDED_LIST_CHARS,
    MAX_LITERAL_LIST_CHARS,
    MAX_REGEX_BYTES,
    MAX_REGEX_CHARS,
    MAX_REGEX_REPETITIONS,
)
from dsdbd.model.literal_lists import (
    SHORT_CHARS,
    literal_alternatives,
)
from dsdbd.model.patterns import pattern_of

# Maps the error messages of the RE2 C++ library to their equivalents in Go's regexp package.
_GO_ERROR_MESSAGES: Final = (
    ("missing ]: ", "missing closing ]"),
    ("missing ): ", "missing closing )"),
    ("unexpected ): ", "unexpected )"),
    ("no argument for repetition operator: ", "missing argument to repetition operator"),
    ("bad repetition operator: ", "invalid nested repetition operator"),
    ("invalid repetition size: ", "invalid repeat count"),
    ("invalid character class range: ", "invalid character class range"),
    ("invalid escape sequence: ", "invalid escape sequence"),
    ("invalid perl operator: ", "invalid or unsupported Perl syntax"),
    ("invalid named capture group: ", "invalid named capture"),
    ("trailing \\", "trailing backslash at end of expression"),
)
_OPTIONS = re2.Options()
_OPTIONS.log_errors = False
_OPTIONS.max_mem = MAX_REGEX_BYTES
_MAX_CACHED_CHARS = 256
_REPETITION = re.compile(r"[?*+]|\{\d*,(\d*)\}")


def check_regex(pattern: str) -> None:
    """Validate an RE2 pattern, rejecting it if it is invalid or too expensive to compile.

    Raises:
        ValueError: The pattern is rejected. The message starts with ``error parsing regexp:``.
    """
    if len(pattern) > MAX_REGEX_CHARS:
        raise ValueError(_too_long(pattern))
    if len(pattern) > _MAX_CACHED_CHARS:
        _check(pattern)
    elif literal_alternatives(pattern) is None:
        _check_short(pattern)


def check_reading_regex(pattern: str) -> None:
    """Validate a pattern that is not stored, and may therefore contain a long list of literals. Raises ValueError."""
    if len(pattern) <= SHORT_CHARS:
        check_regex(pattern)
        return
    core = pattern_of(pattern).core if len(pattern) <= MAX_LITERAL_LIST_CHARS else pattern
    if len(core) > MAX_REGEX_CHARS or (core and len(pattern) > MAX_EMBEDDED_LIST_CHARS):
        raise ValueError(
            f"{_too_long(pattern)}; a list of literals such as ^(a|b)$ may have {MAX_LITERAL_LIST_CHARS} characters, "
            f"or {MAX_EMBEDDED_LIST_CHARS} with other syntax around it"
        )
    pattern.encode()  # This rejects lone surrogates.
    check_regex(core)


def _too_long(pattern: str) -> str:
    return (
        f"error parsing regexp: the pattern is {len(pattern)} characters long, but the limit is {MAX_REGEX_CHARS} "
        "(MAX_REGEX_CHARS)"
    )


def _check(pattern: str) -> None:
    if _repetitions(pattern) > MAX_REGEX_REPETITIONS:
        raise ValueError(
            f"error parsing regexp: more than {MAX_REGEX_REPETITIONS} optional repetitions; use fewer quantifiers "
            "or smaller repeat counts"
        )
    try:
        re2.compile(pattern, _OPTIONS)
    except re2.error as error:
        raise ValueError(f"error parsing regexp: {_reason(error)}") from None


_check_short = functools.lru_cache(maxsize=1024)(_check)


def _repetitions(pattern: str) -> int:
    """Estimate the cost of compiling a regex by adding up the repeat counts of its quantifiers.

    ``?``, ``*`` and ``+`` count as 1, and ``{m,n}`` counts as n. The compilation time grows quadratically with the
    total.
    """
    if len(pattern) <= MAX_REGEX_REPETITIONS and "{" not in pattern:
        return 0
    sizes = (int(found[1][:9]) if found[1] else 1 for found in _REPETITION.finditer(pattern))
    # RE2 limits each individual repetition and reports its own error for a larger one.
    return sum(size if size <= MAX_REGEX_REPETITIONS else 1 for size in sizes)


def _reason(error: Exception) -> str:
    detail = error.args[0] if error.args else ""
    text = detail.decode("utf-8", "replace") if isinstance(detail, bytes) else str(detail)
    for words, go_words in _GO_ERROR_MESSAGES:
        if text.startswith(words):
            return f"{go_words}: `{text.removeprefix(words)}`"
    return text
