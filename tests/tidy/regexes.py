"""Finds the regular expressions that Python 3.11.0 to 3.11.4 match incorrectly.

When an iteration of a possessive group such as ``(?:ab?c)*+`` fails halfway, these versions continue from the position
of the failure. An atomic group restores the position, so ``(?>ab?c)*+`` is correct in every version. ``(?>(?:ab?c)*)``
is also correct, but it needs memory for every iteration.

Patterns are often composed from pieces, so the rule examines every string. A possessive quantifier must be in the same
piece as the character, set or atomic group that it repeats.
"""

from __future__ import annotations

import ast
import re
from collections.abc import Iterator

POSSESSIVE_HINT = re.compile(r"[*+?}'\"]\+")
"""Occurs in the text of every module that has a possessive quantifier."""
_PART = re.compile(
    r"""(?P<possessive>(?:[*+?]|\{\{?\d*,\d*\}\}?|\{\{?\d+\}\}?(?!\+\+))\+)
    |(?P<placeholder>\{\w*\}|%s|%\(\w+\)s)
    |\\.|\[\^?\]?(?:\\.|[^\]\\])*\]|\(\?>|\S""",
    re.VERBOSE | re.DOTALL,
)


def unsafe_repeats(piece: str) -> Iterator[tuple[int, int]]:
    """Yield the span of each possessive repeat of an ordinary group, or of an operand that is not in ``piece``."""
    groups: list[int] = []
    start, is_safe = 0, False
    for part in _PART.finditer(piece):
        if part["possessive"] and not is_safe:
            yield start, part.end()
        start, is_safe = part.start(), not part["placeholder"]
        if part[0].startswith("("):
            groups.append(start)
        elif part[0] == ")":
            start = groups.pop() if groups else start
            is_safe = piece.startswith("(?>", start)


def _strings(node: ast.AST) -> Iterator[tuple[int, str]]:
    """Yield each string and its line, except docstrings. The fields of an f-string become ``{}``."""
    match node:
        case ast.Expr(ast.Constant()):
            return
        case ast.Constant(str() | bytes() as value):
            yield node.lineno, value if isinstance(value, str) else value.decode("latin-1")
        case ast.JoinedStr(parts):
            yield node.lineno, "".join(str(part.value) if isinstance(part, ast.Constant) else "{}" for part in parts)
        case _:
            for child in ast.iter_child_nodes(node):
                yield from _strings(child)


def possessive_groups(tree: ast.AST) -> list[str]:
    return [
        f"{text[start:end]} in line {line}"
        for line, text in _strings(tree)
        if "+" in text
        for start, end in unsafe_repeats(text)
    ]
