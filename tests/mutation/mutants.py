"""Lists the small changes that can be made to the functions of a module."""

from __future__ import annotations

import ast
import copy
from collections import Counter
from collections.abc import Collection, Iterator
from pathlib import Path
from typing import Any, NamedTuple

from tests.mutation.targets import TARGETS

PACKAGE = Path(__file__).resolve().parents[2] / "dsdbd"
Span = tuple[type, int, int, int, int]

_PAIRS = [
    (ast.Lt, ast.LtE),
    (ast.Gt, ast.GtE),
    (ast.Eq, ast.NotEq),
    (ast.Is, ast.IsNot),
    (ast.In, ast.NotIn),
    (ast.And, ast.Or),
    (ast.Add, ast.Sub),
    (ast.Mult, ast.Div),
    (ast.BitAnd, ast.BitOr),
    (ast.Break, ast.Continue),
    ("min", "max"),
    ("any", "all"),
]
_SWAPS: dict[Any, Any] = {**dict(_PAIRS), **{b: a for a, b in _PAIRS}, ast.FloorDiv: ast.Mult, ast.Mod: ast.FloorDiv}
_SKIPPED_FIELDS = ("annotation", "returns", "decorator_list", "pattern")


class Mutant(NamedTuple):
    """The replacement of one expression or statement. ``path`` is relative to the package."""

    name: str
    subject: str
    path: str
    span: Span
    old: str
    new: str


def span(node: Any) -> Span:
    """Identify an expression or statement within its module."""
    return type(node), node.lineno, node.col_offset, node.end_lineno, node.end_col_offset


def all_mutants() -> list[Mutant]:
    """List the mutants of all targets. Raises LookupError if a target no longer exists."""
    found: dict[tuple[str, Span, str], Mutant] = {}
    for subject, entries in TARGETS.items():
        for pattern, *functions in map(str.split, entries):
            paths = sorted(PACKAGE.glob(pattern))
            if not paths:
                raise LookupError(f"{pattern} does not exist; update tests/mutation/targets.py")
            for path in paths:
                for one in mutants_of(path.read_text(), str(path.relative_to(PACKAGE)), subject, functions):
                    found[one.path, one.span, one.new] = one
    return list(found.values())


def mutants_of(source: str, path: str, subject: str, names: Collection[str] = ()) -> Iterator[Mutant]:
    """Yield the mutants of the named functions, or of all functions."""
    functions = [one for one in _functions(ast.parse(source)) if not names or one.name in names]
    if missing := set(names) - {one.name for one in functions}:
        raise LookupError(f"{path} has no function {min(missing)}; update tests/mutation/targets.py")
    per_line: Counter[int] = Counter()
    for function in functions:
        for node in _walk(function):
            for old, new in _changes(node):
                per_line[old.lineno] += 1
                name = f"{path}:{old.lineno}:{per_line[old.lineno]}"
                yield Mutant(name, subject, path, span(old), ast.unparse(old), ast.unparse(new))


def _functions(scope: ast.Module | ast.ClassDef) -> Iterator[ast.FunctionDef | ast.AsyncFunctionDef]:
    for node in scope.body:
        if isinstance(node, ast.ClassDef):
            yield from _functions(node)
        elif isinstance(node, ast.FunctionDef | ast.AsyncFunctionDef):
            yield node


def _walk(node: ast.AST) -> Iterator[ast.AST]:
    """Yield the nodes of a function, except for its signature, assertions, formatted strings and log calls."""
    match node:
        case ast.arguments() | ast.Assert() | ast.JoinedStr() | ast.Expr(ast.Call(ast.Attribute(ast.Name("log")))):
            return
    yield node
    for field, value in ast.iter_fields(node):
        for child in value if isinstance(value, list) else [value]:
            if isinstance(child, ast.AST) and field not in _SKIPPED_FIELDS:
                yield from _walk(child)


def _changes(node: ast.AST) -> Iterator[tuple[Any, ast.AST]]:
    """Yield the node or one of its children, with a replacement."""
    match node:
        case ast.Compare(ops=operators):
            for index, one in enumerate(operators):
                yield node, _with(node, ops=[*operators[:index], _SWAPS[type(one)](), *operators[index + 1 :]])
        case ast.BoolOp(op=one) | ast.BinOp(op=one) | ast.AugAssign(op=one) if type(one) in _SWAPS:
            yield node, _with(node, op=_SWAPS[type(one)]())
        case ast.UnaryOp(ast.Not() | ast.USub() | ast.Invert(), operand):
            yield node, operand
        case ast.Constant(bool(value)):
            yield node, ast.Constant(not value)
        case ast.Constant(int(value) | float(value)) if value + 1 != value:
            yield node, ast.Constant(value + 1)
        case ast.Call(ast.Name(name)) if name in _SWAPS:
            yield node, _with(node, func=ast.Name(_SWAPS[name]))
        case ast.Break() | ast.Continue():
            yield node, _SWAPS[type(node)]()
        case ast.Expr(ast.Call() | ast.Await()) | ast.Raise() | ast.Delete() | ast.Return(None):
            yield node, ast.Pass()
        case ast.Assign([ast.Attribute() | ast.Subscript()]):
            yield node, ast.Pass()
        case ast.If(test) | ast.IfExp(test) | ast.While(test) | ast.comprehension(ifs=[test]):
            if not _is_negated_elsewhere(test):
                yield test, ast.UnaryOp(ast.Not(), test)


def _is_negated_elsewhere(test: ast.expr) -> bool:
    if isinstance(test, ast.Compare):
        return not isinstance(test.ops[0], ast.Lt | ast.LtE | ast.Gt | ast.GtE)
    return isinstance(test, ast.UnaryOp | ast.Constant)


def _with(node: ast.AST, **fields: Any) -> ast.AST:
    changed = copy.copy(node)
    vars(changed).update(fields)
    return changed
