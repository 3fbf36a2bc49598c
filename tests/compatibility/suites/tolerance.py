"""Makes a release's assertions ignore the wording of messages, and additional keys and columns.

Only a comparison that an assertion requires to be true is changed, and only if it would fail. Statuses, exit codes,
error codes, values, rows and the presence of a message are never ignored, and neither are the numbers in a message.
"""

from __future__ import annotations

import ast
import re
from collections.abc import Callable
from typing import Any

NAME = "_tolerance"
"""The name under which the changed assertions find this module."""
tolerated: list[str] = []
"""The differences that the current test has ignored."""

_MESSAGE = re.compile(r"(?i)error|stderr|message|warn|refusal|\.err\b|(raised|caught|refused|failure)\.value")
_DOCUMENT = re.compile(r"(\.json|\.(query|status)\(.*\)|^json\.loads\(.*\))(\[[^\]]*\])*$")
_MESSAGE_KEYS = {"error", "message", "error_message"}
_DATA_KEYS = {"tags", "metric", "labels", "values", "rows"}
"""The keys inside these are data, so none may be added."""
_RESULT_KEYS = {"error", "series", "values", "rows", "data", "partial", "tags"}
"""Adding one of these changes the result."""
_CRASH = re.compile(r"Traceback|internal error")


def rewrite(module: ast.Module) -> None:
    for node in ast.walk(module):
        if isinstance(node, ast.Assert):
            node.test = _required(node.test)
        elif isinstance(node, ast.Call) and ast.unparse(node.func) == "pytest.raises":
            for keyword in (one for one in node.keywords if one.arg == "match"):
                keyword.arg, keyword.value = "check", _call(node, "matcher", keyword.value)
    ast.fix_missing_locations(module)


def _required(test: ast.expr) -> ast.expr:
    """Return the tolerant form of an expression that must be true."""
    match test:
        case ast.BoolOp(values=values):
            test.values = [_required(value) for value in values]
        case ast.Call(func=ast.Name(id="all"), args=[ast.GeneratorExp() as each]):
            each.elt = _required(each.elt)
        case ast.Compare(left=left, ops=[ast.In()], comparators=[right]) if _is_message(right):
            return _call(test, "contains", right, left)
        case ast.Call(func=ast.Attribute(value=text, attr="startswith" | "endswith" as how), args=[part]):
            return _call(test, "contains", text, part, ast.Constant(how)) if _is_message(text) else test
        case ast.Compare(left=ast.Tuple(elts=found), ops=[ast.Eq()], comparators=[ast.Tuple(elts=expected)]):
            if len(found) == len(expected) > 1 and not any(isinstance(one, ast.Starred) for one in found + expected):
                pairs = [_required(_comparison(test, *pair)) for pair in zip(found, expected, strict=True)]
                return ast.copy_location(ast.BoolOp(ast.And(), pairs), test)
        case ast.Compare(left=left, ops=[ast.Eq()], comparators=[right]):
            source = ast.unparse(left)
            if _is_message(left):
                return _call(test, "same_message", left, right)
            if _DOCUMENT.search(source) and not any(repr(key) in source for key in _DATA_KEYS):
                return _call(test, "same_document", left, right)
    return test


def _comparison(place: ast.expr, found: ast.expr, expected: ast.expr) -> ast.expr:
    if isinstance(found, ast.Compare) and isinstance(expected, ast.Constant) and expected.value is True:
        return found
    return ast.copy_location(ast.Compare(found, [ast.Eq()], [expected]), place)


def _is_message(expression: ast.expr) -> bool:
    """Return whether the names in an expression show that it is a message. The arguments of most calls do not count."""
    match expression:
        case (
            ast.Call(func=ast.Name(id="str"), args=[inner]) | ast.Call(func=ast.Attribute(attr="get"), args=[inner, *_])
        ):
            return _is_message(inner)
        case ast.Call(func=inner):
            return _is_message(inner)
        case ast.Subscript(slice=ast.Constant(value=str(key))):
            return bool(_MESSAGE.search(key))
        case ast.Subscript(value=inner):
            return _is_message(inner)
    return isinstance(expression, ast.Name | ast.Attribute | ast.Constant) and bool(
        _MESSAGE.search(re.sub(r"\(.*\)", "", ast.unparse(expression)))
    )


def _call(place: ast.expr, function: str, *arguments: ast.expr) -> ast.expr:
    name = ast.Attribute(ast.Name(NAME, ast.Load()), function, ast.Load())
    return ast.copy_location(ast.Call(name, list(arguments), []), place)


# --- called by the changed assertions


def contains(message: Any, part: Any, how: str = "") -> bool:
    return (getattr(message, how)(part) if how else part in message) or _note(
        _is_reworded(message, part), message, part
    )


def matcher(pattern: str | re.Pattern | None) -> Callable[[BaseException], bool]:
    """Return the check of an exception that replaces the argument ``match`` of ``pytest.raises``."""
    expression = re.compile(pattern or "")
    words = re.sub(r"\\.|\[.*?\]|\{.*?\}", " ", expression.pattern)
    return lambda error: bool(expression.search(text := str(error))) or _note(_is_reworded(text, words), text, pattern)


def same_message(found: Any, expected: Any) -> Any:
    if not isinstance(found, str) or not isinstance(expected, str):
        return found == expected
    return found == expected or _note(" " in expected.strip() and _is_reworded(found, expected), found, expected)


def same_document(found: Any, expected: Any) -> bool:
    return found == expected or _note(_extends(found, expected), found, expected)


def _note(is_tolerated: bool, found: Any, expected: Any) -> bool:
    if is_tolerated:
        tolerated.append(f"{expected!r:.300} is now {found!r:.300}")
    return is_tolerated


def _is_reworded(message: Any, expected: Any) -> bool:
    """Return whether both are text, and the message is a sentence that has the expected numbers."""
    if not isinstance(message, str) or not isinstance(expected, str) or not expected.strip():
        return False
    has_numbers = set(re.findall(r"\d+", expected)) <= set(re.findall(r"\d+", message))
    return " " in message.strip() and has_numbers and not _CRASH.search(message)


def _extends(found: Any, expected: Any, key: str = "") -> bool:
    if key in _DATA_KEYS:
        return found == expected
    if isinstance(found, dict) and isinstance(expected, dict):
        found = _with_columns(found, expected.get("columns"))
        keys = expected.keys() | (found.keys() & _RESULT_KEYS)
        return all(one in found and one in expected and _extends(found[one], expected[one], one) for one in keys)
    if isinstance(found, list) and isinstance(expected, list):
        return len(found) == len(expected) and all(map(_extends, found, expected))
    return found == expected or (key in _MESSAGE_KEYS and _is_reworded(found, expected))


def _with_columns(table: dict, columns: Any) -> dict:
    """Return a table without the columns that follow the expected ones."""
    if not isinstance(columns, list) or not isinstance(table.get("columns"), list):
        return table
    rows = {key: [row[: len(columns)] for row in table[key]] for key in ("values", "rows") if key in table}
    return table | rows | {"columns": table["columns"][: len(columns)]}
