"""Separates EXPLAIN from its query, because DuckDB's parser only returns the syntax tree of a query.

This module performs no I/O.
"""

from __future__ import annotations

import contextlib
import itertools

from dsdbd.sql.statements.tokens import Kind, Token, Unterminated, tokens

_MAX_TOKENS = 64
_OPTIONS = frozenset(
    ("analyse", "analyze", "buffers", "costs", "format", "settings", "summary", "timing", "verbose", "wal")
)


def split_explain(text: str) -> tuple[str, str]:
    """Split a statement into its EXPLAIN prefix, which may be empty, and the query, padded to keep its offsets.

    The prefix is rebuilt from plain words, and only the query is parsed and checked. A statement therefore cannot hide
    anything in a part that this tokenizer and DuckDB would read differently.
    """
    head: list[Token] = []
    with contextlib.suppress(Unterminated):
        for token in itertools.islice(tokens(text, 0, len(text)), _MAX_TOKENS):
            if not head and (token.kind, token.value) != (Kind.WORD, "explain"):
                break
            head.append(token)
    if not head:
        return "", text
    words = [token.value if token.kind in (Kind.WORD, Kind.SYMBOL) else "" for token in head]
    count = 1
    if words[1:2] == ["("] and _OPTIONS.intersection(words[2:3]) and ")" in words:
        count = words.index(")") + 1
        words = [token.value if token.value.isalnum() or token.value == "," else "" for token in head[2 : count - 1]]
        prefix = f"EXPLAIN ({' '.join(words)}) "
    else:
        while words[count : count + 1] in (["analyze"], ["analyse"], ["verbose"]):
            count += 1
        prefix = " ".join(words[:count]).upper() + " "
    end = head[count - 1].end
    return prefix, " " * end + text[end:]
