"""Groups input lines into shell commands and statements, which may span several lines."""

from __future__ import annotations

import io
import re
from collections.abc import Iterable, Iterator
from typing import TextIO

from dsdb_cli.shell import promql
from dsdb_cli.shell.command_parser import COMMAND_WORDS, first_word
from dsdbd.text.typed_text import encoding_of, trimmed

STATEMENT_WORDS = (
    "ALTER",
    "BACKFILL",
    "CREATE",
    "DELETE",
    "DROP",
    "EXPLAIN",
    "GRANT",
    "KILL",
    "PROMQL",
    "REVOKE",
    "SELECT",
    "SET",
    "SHOW",
    "SQL",
    "UNDROP",
)
_FIRST_WORDS = frozenset(word.lower() for word in (*STATEMENT_WORDS, *COMMAND_WORDS))
_STATEMENT_FIRST_WORDS = frozenset(word.lower() for word in STATEMENT_WORDS)

# A statement that ends with one of these keywords continues with a nested statement.
_AWAITS_STATEMENT = re.compile(
    r"(?:\b(?:begin|explain|analyze|union|union\s+all|except|intersect)|^sql(?:\s+with\b(?>(?!\bselect\b).)*+)?)\s*+$",
    re.DOTALL | re.IGNORECASE,
)
DELETE = re.compile(r"(?:^|;)\s*+(?:delete|drop\s++(?:series|measurement))\b", re.IGNORECASE)
_BRACKETS = re.compile(r"\([^()]*\)")
# Matches strings, identifiers, comments and regular expressions, in which quotes and parentheses have no effect. An
# unterminated token is matched to the end of the text, so that it is scanned only once.
_QUOTED = re.compile(
    r"""'(?>\\.|[^'\\])*+'|"(?>\\.|[^"\\])*+"|--[^\n]*|/\*.*?\*/|(?:[=!]~|\bfrom)\s*+/(?>\\.|[^/\\\n])++/"""
    r"""|(?P<unterminated>(?:['"]|/\*).*)""",
    re.DOTALL | re.IGNORECASE,
)
# Also matches the regular expressions in lists of fields, sources and dimensions.
_MASKED = re.compile(
    rf"(?:\b(?:select|by)|[,(=]|(?<!\d)\.)\s*+/(?!\*)(?>\\.|[^/\\\n])++/|{_QUOTED.pattern}", _QUOTED.flags
)

_FIRST_WORD_CHARS = 16
MAX_STATEMENT_CHARS = 1 << 20
"""The length at which an incomplete statement is cut off and run, so that endless input cannot exhaust memory."""


def lines_of(stream: TextIO) -> Iterable[str]:
    """Return an iterator over the lines of standard input, detecting UTF-16 and accepting any line endings."""
    if isinstance(stream, io.TextIOWrapper) and isinstance(stream.buffer, io.BufferedReader):
        codec, mark_bytes = encoding_of(stream.buffer.peek(4))
        stream.buffer.read(mark_bytes)
        is_plain = codec == "utf-8" and not mark_bytes
        stream.reconfigure(encoding=stream.encoding if is_plain else codec, errors=stream.errors, newline=None)
    return stream


def group_lines(lines: Iterable[str]) -> Iterator[str]:
    """Yield the commands and statements in order, without surrounding whitespace.

    A line continues the previous statement if that statement is incomplete (an open parenthesis or quote, or BEGIN
    without END), or if the line does not start with a statement or command keyword. Shell commands and input that
    starts with an unknown word take one line each. A comment is attached to the preceding statement, or dropped if
    there is none. A ``promql`` command follows PromQL's rules for quotes, brackets and comments.
    """
    pending = ""
    for line in lines:
        text = trimmed(line)
        has_room = 0 < len(pending) < MAX_STATEMENT_CHARS
        is_promql = first_word(pending[:_FIRST_WORD_CHARS]) == "promql"
        if has_room and is_promql and promql.is_in_raw_string(pending):
            pending += "\n" + line.removesuffix("\n")
            continue
        if not text:
            continue
        if has_room and (_continues_promql if is_promql else _continues)(pending, text):
            pending += "\n" + text
            continue
        if pending:
            yield pending
        pending = ""
        if text.startswith(("--", "#")):
            continue
        pending = text
        if first_word(text) not in _STATEMENT_FIRST_WORDS:
            yield text
            pending = ""
    if pending:
        yield pending


def has_delete(text: str) -> bool:
    """Return whether any of the InfluxQL statements in ``text`` deletes points."""
    return DELETE.search(_QUOTED.sub(" ", text)) is not None


def masked(text: str) -> str:
    """Return InfluxQL text of the same length, with spaces for comments and underscores for quoted characters."""

    def mask(found: re.Match[str]) -> str:
        token = found[0]
        if found["unterminated"]:
            return "_" * len(token)
        if token.startswith(("--", "/*")):
            return " " * len(token)
        return token[: token.index(token[-1]) + 1].ljust(len(token) - 1, "_") + token[-1]

    return _MASKED.sub(mask, text)


def split_statements(text: str) -> list[str]:
    """Split InfluxQL text at its semicolons, and remove the comments and whitespace around each statement."""
    return [text[found.start() : found.end()] for found in re.finditer(r"[^;\s](?:[^;]*[^;\s])?", masked(text))]


def _continues(pending: str, line: str) -> bool:
    unquoted = _QUOTED.sub(r"\g<unterminated>", pending).rstrip()
    if (
        "'" in unquoted
        or '"' in unquoted
        or "/*" in unquoted
        or unquoted.count("(") > unquoted.count(")")
        or _AWAITS_STATEMENT.search(without_brackets(unquoted))
    ):
        return True
    return not unquoted.endswith(";") and first_word(line) not in _FIRST_WORDS


def _continues_promql(pending: str, line: str) -> bool:
    if promql.is_incomplete("".join(pending.split(maxsplit=1)[1:])):
        return True
    return not (promql.is_terminated(pending) or line.startswith("--") or first_word(line) in _FIRST_WORDS)


def without_brackets(text: str) -> str:
    """Return the statement without its parenthesized parts, such as the subqueries of a WITH clause."""
    while (shorter := _BRACKETS.sub("", text)) != text:
        text = shorter
    return text
