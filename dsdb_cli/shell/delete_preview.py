"""Finds the statements that remove data, and builds those that count what a delete would remove."""

from __future__ import annotations

import re

from dsdb_cli.shell.statements import DELETE, STATEMENT_WORDS, masked, split_statements
from dsdbd.text.typed_text import plain_text

_DROP_MEASUREMENT = re.compile(r"drop\s+measurement\b", re.IGNORECASE)
_DROP = re.compile(
    r"(?:^|;)\s*+(?:drop\s++(?:database|retention|shard|dropped)|alter\s++measurement\b.*\bdrop\s++field)\b",
    re.IGNORECASE | re.DOTALL,
)
_STATEMENT_WORD = re.compile(rf"\b(?:{'|'.join(STATEMENT_WORDS)})\b", re.IGNORECASE)


def previews_of(text: str) -> list[str | None]:
    """Return an EXPLAIN statement for each delete in InfluxQL text, or None for one that has no safe preview."""
    return [preview_of(statement) for statement in matching(DELETE, text)]


def drops_of(text: str) -> list[str]:
    """Return the statements in InfluxQL text that remove data and that EXPLAIN does not support."""
    return matching(_DROP, text)


def matching(pattern: re.Pattern[str], text: str) -> list[str]:
    """Return the statements in InfluxQL text that match a pattern, inside or outside of quotes."""
    return [
        statement
        for statement in split_statements(text)
        if any(pattern.search(plain_text(form)) for form in (statement, masked(statement)))
    ]


def preview_of(statement: str) -> str | None:
    """Return the EXPLAIN statement for a statement, or None if it is not safe to send."""
    # If the server does not consider this semicolon to be quoted, the preview would run the statement after it.
    if _STATEMENT_WORD.search(plain_text(statement).partition(";")[2]):
        return None
    if found := _DROP_MEASUREMENT.match(masked(statement)):
        return f"EXPLAIN DROP SERIES FROM {statement[found.end() :].lstrip()}"
    return f"EXPLAIN {statement}"
