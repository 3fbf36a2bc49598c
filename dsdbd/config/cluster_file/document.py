"""Leniently parses a cluster file as TOML or JSON, and records the line number of each key.

This module performs no I/O.
"""

from __future__ import annotations

import json
import re
from collections.abc import Mapping
from typing import Any

import msgspec

from dsdbd.config.line_numbers import KeyPath, locate_keys
from dsdbd.config.sources import RANK_CLUSTER_FILE, Problem, Source
from dsdbd.config.toml_file import parse_toml
from dsdbd.text.typed_toml import repair_toml

_QUOTED = r'"(?>\\.|[^"\\\n])*+"?'
"""Matches a quoted string. The closing quote is optional, so that an unterminated string is scanned only once."""
_COMMENT = re.compile(rf"({_QUOTED}|/\*(?!.*?\*/).*)|//[^\n]*|/\*.*?\*/", re.DOTALL)
_LAST_COMMA = re.compile(rf"({_QUOTED})|,(?=\s*[}}\]])")
_JSON_PART = re.compile(rf"(?P<key>(?>{_QUOTED}))\s*:|{_QUOTED}|(?P<begin>\{{)|(?P<end>\}})")


class Document(msgspec.Struct, frozen=True):
    """A parsed cluster file, and the 1-based line number of each key, indexed by the key's path."""

    content: Mapping[str, Any]
    lines: Mapping[KeyPath, int]
    is_json: bool = False


def read_document(text: str, name: str, source: Source) -> Document | None:
    """Parse a cluster file. On a syntax error, record the error in ``source`` and return None.

    ``name`` is the file name to use in messages.
    """
    if not text.lstrip().startswith("{"):
        text = repair_toml(text)
        content = parse_toml(text, name, source, RANK_CLUSTER_FILE)
        return None if content is None else Document(content, locate_keys(text))
    text = _LAST_COMMA.sub(lambda found: found[1] or "", _COMMENT.sub(_without_comment, text))
    try:
        content = json.loads(text, object_pairs_hook=_table)
    except json.JSONDecodeError as error:
        problem = (
            f"{name}:{error.lineno}: not valid JSON: {error.msg[:1].lower()}{error.msg[1:]} (column {error.colno})"
        )
        source.problems.append(Problem(RANK_CLUSTER_FILE, error.lineno, problem))
    except (ValueError, RecursionError) as error:
        source.problems.append(Problem(RANK_CLUSTER_FILE, 0, f"{name}: not valid JSON: {error}; correct it"))
    else:
        return Document(content, _json_lines(text), is_json=True)
    return None


def _without_comment(found: re.Match[str]) -> str:
    """Return the replacement for a regex match that strips comments from JSON.

    A quoted string is unchanged. A comment is reduced to its newlines, so that line numbers are preserved.
    """
    return found[1] or "\n" * found[0].count("\n")


def _table(pairs: list[tuple[str, Any]]) -> dict[str, Any]:
    """Build a JSON object. Raises ValueError for a duplicate key, as TOML does."""
    table = dict(pairs)
    if len(table) < len(pairs):
        keys = [key for key, _ in pairs]
        twice = next(key for key in table if keys.count(key) > 1)
        raise ValueError(f'duplicate key "{twice}"')
    return table


def _json_lines(text: str) -> dict[KeyPath, int]:
    lines: dict[KeyPath, int] = {}
    tables: list[str] = []
    last = ""
    for found in _JSON_PART.finditer(text):
        if found["key"]:
            last, line = json.loads(found["key"]), text.count("\n", 0, found.start()) + 1
            section = ".".join(filter(None, tables))
            lines.setdefault((section, None, last), line)
            lines.setdefault((f"{section}.{last}".strip("."), None, ""), line)
        elif found["begin"]:
            tables.append(last)
            last = ""
        elif found["end"] and tables:
            tables.pop()
    return lines
