"""The step that tokenizers share, which turns an endless loop into an error."""

from __future__ import annotations

import re
from typing import AnyStr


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
