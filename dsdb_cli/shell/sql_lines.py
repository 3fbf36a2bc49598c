"""Decides whether a SQL statement that is typed on a terminal continues on the next line."""

from __future__ import annotations

import re

from dsdb_cli.shell.statements import without_brackets

_QUOTED = re.compile(
    r"""\be'(?>\\.|[^'\\])*+'|'[^']*+'|(?P<name>"[^"]*+")|\$\$.*?\$\$|(?P<comment>--[^\n]*+|/\*.*?\*/)"""
    r"""|(?P<open>(?:['"]|/\*|\$\$).*)""",
    re.DOTALL | re.IGNORECASE,
)
_AWAITS_MORE = re.compile(
    r"(?:^|[-+/%,=<>|]|\b(?:select|distinct|from|where|and|or|not|by|having|join|on|using|as|in|like|between|case|when"
    r"|then|else|union|union all|except|intersect|limit|group|order|explain|analyze))\Z"
)
_NOT_A_COLUMN = re.compile(
    r"(?:\bas |:: ?)\w+|\binterval \w+(?: \w+)?|\bat time zone\b|\b\w++ ?(?=\(|0\b)"
    r"|\b(?:select|true|false|null|is|not|and|or|end|union|all|current_\w+)\b"
)
_COLUMN = re.compile(r"\b[^\W\d]|\* ?(?:[,)]|\Z)")


def without_comments(text: str) -> str:
    """Return SQL text without its comments."""
    return _QUOTED.sub(lambda found: " " if found["comment"] else found[0], text)


def is_in_quotes(text: str) -> bool:
    """Return True if the text ends inside a string, a quoted name or a block comment."""
    return any(found["open"] for found in _QUOTED.finditer(text))


def is_terminated(text: str) -> bool:
    """Return True if the text ends with a semicolon that is not part of a string or comment."""
    return _code(text).endswith(";")


def is_incomplete(statement: str) -> bool:
    """Return True if the statement cannot end here, for example because it selects columns but has no FROM yet."""
    if is_terminated(statement):
        return False
    code = _code(statement)
    if is_in_quotes(statement) or code.count("(") > code.count(")") or _AWAITS_MORE.search(code):
        return True
    outer = without_brackets(code)
    if re.search(r"\bfrom\b", outer):
        return False
    has_columns = _COLUMN.search(_NOT_A_COLUMN.sub(" 0 ", outer if "from" in code.split() else code)) is not None
    return code.startswith("with") or (code.startswith(("select", "explain")) and has_columns)


def _code(text: str) -> str:
    """Return the text in lowercase on one line, without comments, with 0 for strings and x for quoted names."""
    code = _QUOTED.sub(lambda found: " " if found["comment"] else " x " if found["name"] else " 0 ", text)
    return " ".join(code.lower().split())
