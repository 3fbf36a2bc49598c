"""Removes the literals and comments from an InfluxQL or SQL statement, for a report.

A logged statement may be in either language, and may be truncated or invalid. Only tokens that cannot be part of a
literal in either language are kept. If the two languages would tokenize the text differently, or an unexpected
character is found, the rest of the statement is removed.
"""

from __future__ import annotations

import re

from dsdbd.text.redaction import REDACTED
from dsdbd.text.scanning import match_token

_TOKEN = re.compile(
    r"""
      (?P<space>[ \t\r\n]++)
    | (?P<comment>--[^\r\n]*+(?=\r?\n|\Z) | /\*(?>(?!/\*|\*/).)*+\*/)
    | (?P<unclear>--|/\*)
    | (?P<string>'[^']*+(?<!\\)' | (?P<tag>\$(?:[^\W\d]\w*+)?\$).*?(?P=tag))
    | (?P<name>"[^"]*+(?<!\\)" | [^\W\d][\w$]*+ | \$\w++(?![$\x80-\U0010ffff]))
    | (?P<duration>(?>\d++(?:ns|ms|[uµsmhdw]))++(?!\w))
    | (?P<number>\d[\w.]*+)
    | (?P<symbol>[-+*/%=<>!~^&|@?:;,.()\[\]{}])
    """,
    re.VERBOSE | re.DOTALL,
)
_REGEX = re.compile(r"""/(?>(?!--|\$\w*+\$)[^/'"])*+(?<!\\)/(?!\*)""")
"""Matches an InfluxQL regular expression, unless it would contain the start of a string or comment if read as SQL."""
_BEFORE_REGEX = frozenset(("select", "distinct", "from", "into", "by", "where", "and", "or"))
"""The keywords after which a slash starts a regular expression rather than a division."""
_TIMESTAMP = re.compile(r"'\d{4}-\d\d-\d\d(?:[T ]\d\d:\d\d(?::\d\d(?:\.\d{1,9})?)?(?:Z|[+-]\d\d(?::\d\d)?)?)?'")
_LOGGED_SPACE = {r"\x09": "\t", r"\x0a": "\n", r"\x0d": "\r"}
"""Maps the escape sequences that the daemon log uses for whitespace back to the original characters."""


def without_literals(statement: str) -> str:
    """Return the statement without strings, numbers, regular expressions and comments.

    Names, durations, and timestamps that are compared with ``time`` are kept, because they explain a query's cost.
    """
    # Stop at the first redacted password: the redaction may also have removed a quote, so later tokens cannot be
    # trusted.
    text, redacted, _ = statement.partition(REDACTED)
    for escaped, character in _LOGGED_SPACE.items():
        text = text.replace(escaped, character)
    kept: list[str] = []
    position, after_operand, after_time = 0, False, False
    while position < len(text):
        token = match_token(_TOKEN, text, position)
        kind = token.lastgroup if token else None
        if token and token[0] == "/" and not after_operand:
            token, kind = match_token(_REGEX, text, position), "regex"
        if token is None or kind == "unclear":
            return "".join(kept) + "…"
        position, word = token.end(), token[0]
        match kind:
            case "comment":
                kept.append("/* … */")
            case "string":
                kept.append(word if after_time and _TIMESTAMP.fullmatch(word) else "'…'")
            case "regex":
                kept.append("/…/")
            case "number":
                kept.append("?")
            case _:
                kept.append(word)
        if kind not in ("space", "comment"):
            after_operand = word in ")]}" if kind == "symbol" else word.lower() not in _BEFORE_REGEX
            after_time = word.lower() in ("time", '"time"') or (after_time and word in "<>=")
    return "".join(kept) + redacted
