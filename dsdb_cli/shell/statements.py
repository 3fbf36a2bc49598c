"""Groups lines of input into commands of the shell and statements of one or more lines."""

from __future__ import annotations

import io
import re
from collections.abc import Iterable, Iterator
from typing import TextIO

from dsdb_cli.shell.command_parser import COMMAND_WORDS, first_word
from dsdbd.text.typed_text import encoding_of, trimmed

STATEMENT_WORDS = (
    "ALTER",
    "CREATE",
    "DELETE",
    "DROP",
    "EXPLAIN",
    "GRANT",
    "KILL",
    "REVOKE",
    "SELECT",
    "SET",
    "SHOW",
    "SQL",
    "UNDROP",
)
_FIRST_WORDS = frozenset(word.lower() for word in (*STATEMENT_WORDS, *COMMAND_WORDS))
_STATEMENT_FIRST_WORDS = frozenset(word.lower() for word in STATEMENT_WORDS)

# A statement that ends with one of these words contains the next one.
_AWAITS_STATEMENT = re.compile(
    r"(?:\b(?:begin|explain|analyze|union|union\s+all|except|intersect)|^sql(?:\s+with\b(?:(?!\bselect\b).)*+)?)\s*+$",
    re.DOTALL | re.IGNORECASE,
)
_BRACKETS = re.compile(r"\([^()]*\)")
# Strings, names, comments and regular expressions: quotes and brackets inside them open nothing.
# An unterminated one is matched to its end, so that it is scanned only once.
_QUOTED = re.compile(
    r"""'(?:\\.|[^'\\])*+'|"(?:\\.|[^"\\])*+"|--[^\n]*|/\*.*?\*/|(?:[=!]~|\bfrom)\s*+/(?:\\.|[^/\\\n])++/"""
    r"""|(?P<unterminated>(?:['"]|/\*).*)""",
    re.DOTALL | re.IGNORECASE,
)

MAX_STATEMENT_CHARS = 1 << 20
"""A longer statement runs without further lines, so that endless input cannot fill the memory."""


def lines_of(stream: TextIO) -> Iterable[str]:
    """The lines of standard input, each as soon as it is there; a file may be in UTF-16, and have any line ends."""
    if isinstance(stream, io.TextIOWrapper) and isinstance(stream.buffer, io.BufferedReader):
        codec, mark_bytes = encoding_of(stream.buffer.peek(4))
        stream.buffer.read(mark_bytes)
        is_plain = codec == "utf-8" and not mark_bytes
        stream.reconfigure(encoding=stream.encoding if is_plain else codec, errors=stream.errors, newline=None)
    return stream


def group_lines(lines: Iterable[str]) -> Iterator[str]:
    """Commands and statements, in order, each without white space around it.

    A line continues the statement before it when that one is still open (a bracket, a quote, BEGIN without END), or
    when the line's own first word begins neither a statement nor a command. Commands of the shell are one line each,
    and so is a line that begins with no known word. A comment goes with the statement before it, or nowhere.
    """
    pending = ""
    for line in lines:
        text = trimmed(line)
        if not text:
            continue
        if pending and len(pending) < MAX_STATEMENT_CHARS and _continues(pending, text):
            pending += "\n" + text
            continue
        if pending:
            yield pending
        pending = ""
        if text.startswith("--"):
            continue
        pending = text
        if first_word(text) not in _STATEMENT_FIRST_WORDS:
            yield text
            pending = ""
    if pending:
        yield pending


def _continues(pending: str, line: str) -> bool:
    unquoted = _QUOTED.sub(r"\g<unterminated>", pending).rstrip()
    if (
        "'" in unquoted
        or '"' in unquoted
        or "/*" in unquoted
        or unquoted.count("(") > unquoted.count(")")
        or _AWAITS_STATEMENT.search(_without_brackets(unquoted))
    ):
        return True
    return not unquoted.endswith(";") and first_word(line) not in _FIRST_WORDS


def _without_brackets(text: str) -> str:
    """A statement without what stands in round brackets, such as the questions that WITH names."""
    while (shorter := _BRACKETS.sub("", text)) != text:
        text = shorter
    return text
