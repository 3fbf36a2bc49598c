"""Repairs common errors in hand-written TOML: missing quotes, typographic quotes and invisible characters.

This module performs no I/O.
"""

from __future__ import annotations

import json
import re

import tomli

from dsdbd.text.typed_text import plain_text, unquoted

_KEY = re.compile(r"[\w.-]+", re.ASCII)
_VALUE = re.compile(r"[^=＝]*[=＝](.*)")
_COMMENT = re.compile(r"(?:^|\s)#.*")
_QUOTES = re.compile(r"""["']""")


def repair_toml(text: str) -> str:
    """Return ``text`` repaired line by line, or unchanged if it is already valid TOML.

    An ambiguous line is left unchanged, so that the parser reports it.
    """
    return text if _is_toml(text) else "\n".join(map(_repair_line, text.split("\n")))


def _is_toml(text: str) -> bool:
    try:
        tomli.loads(text)
    except tomli.TOMLDecodeError:
        return False
    except (ValueError, RecursionError):
        return True  # valid syntax, but a huge number or deeply nested lists
    return True


def quote(text: str) -> str:
    """Return ``text`` as a TOML basic string."""
    return json.dumps(text, ensure_ascii=False).replace("\x7f", "\\u007f")


def _repair_line(line: str) -> str:
    plain = plain_text(line)
    if plain.strip()[:1] in ("", "[", "#"):
        return plain
    if plain.startswith("```"):
        return ""  # a Markdown code fence that was pasted with the file
    key = plain.partition("=")[0].strip()
    value = _VALUE.match(line)
    if value is None or _KEY.fullmatch(key) is None or _is_toml(line):
        return line
    meant = _repair_value(value[1])
    return f"{key} = {meant}" if meant else line


def _repair_value(value: str) -> str:
    """Return a single-line value as valid TOML, or an empty string if it is ambiguous or continues on the next line."""
    # A "#" inside quotes does not start a comment.
    for text in (value, _COMMENT.sub("", value)):
        text = text.rstrip(" ;,")
        plain = plain_text(text).strip()
        if not _QUOTES.match(plain) and _is_toml(f"x = {plain}"):
            return plain
        if _QUOTES.match(plain) and "," in plain and _is_toml(f"x = [{plain}]"):
            return f"[{plain}]"
        inner = unquoted(text)
        quote_inside = plain[0] if _QUOTES.match(plain) else '"'
        if (
            inner
            and quote_inside not in plain_text(inner)
            and (_QUOTES.match(plain) or not re.search(r"^[\[{]|=|\s#", inner))
        ):
            return quote(inner)
    return ""
