"""The steps that tokenizers share: matching a token without looping forever, and skipping an SQL comment."""

from __future__ import annotations

import re
from itertools import islice
from typing import AnyStr

_COMMENT_EDGE = re.compile(r"/\*|\*/")


class TokenizerStalled(RuntimeError):
    """A token consumed no input, which indicates a bug in its pattern or in the regular expression engine."""

    def __init__(self, offset: int) -> None:
        super().__init__(f"the tokenizer did not advance at offset {offset}; report this bug with your Python version")


def match_token(pattern: re.Pattern[AnyStr], text: AnyStr, start: int) -> re.Match[AnyStr] | None:
    """Match a token at offset ``start``. Raises TokenizerStalled if the match is empty."""
    found = pattern.match(text, start)
    if found is not None and found.end() <= start:
        raise TokenizerStalled(start)
    return found


def nested_comment_end(text: str, start: int, end: int, max_delimiters: int | None = None) -> int | None:
    """Return the end of the SQL block comment that opens at ``start``, or None if it exceeds either limit."""
    depth = 0
    for edge in islice(_COMMENT_EDGE.finditer(text, start, end), max_delimiters):
        depth += 1 if edge[0] == "/*" else -1
        if not depth:
            return edge.end()
    return None
