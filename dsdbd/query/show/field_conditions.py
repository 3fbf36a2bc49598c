"""Makes the listings of series and tags ignore comparisons of fields with strings, as InfluxDB 1.8 does.

The shards know only tags, so they would treat the field as a tag that no series has, and list nothing.
"""

from __future__ import annotations

import re
from typing import TYPE_CHECKING, Protocol

from msgspec.structs import replace

from dsdbd.influxql import ast, ast_show
from dsdbd.query.plan.sources import select_measurements

if TYPE_CHECKING:
    from collections.abc import Callable, Container, Iterable, Sequence


class _Schema(Protocol):
    """The fields of each measurement in a retention policy."""

    def get(self, key: str) -> Container[str] | None: ...

    def items(self) -> Iterable[tuple[str, Container[str]]]: ...


_LISTINGS = (ast_show.ShowSeries, ast_show.ShowTagKeys, ast_show.ShowTagValues)
_SPECIAL = re.compile(r"[\\.+*?()|\[\]{}^$]")


def ignoring_fields(statement: ast_show.SchemaStatement, schemas: Iterable[_Schema]) -> ast_show.SchemaStatement:
    """Rewrite a statement, given the fields of each measurement in the retention policies that it covers.

    If a name is also a tag, the comparison still applies to the series that have the tag.
    """
    if not isinstance(statement, _LISTINGS) or statement.condition is None:
        return statement
    selected = [pair for schema in schemas for pair in _selected(statement.sources, schema)]
    condition = _rewritten(statement.condition, lambda key: {name for name, fields in selected if key in fields})
    return replace(statement, condition=condition)


def _selected(sources: Sequence[ast.Source], schema: _Schema) -> list[tuple[str, Container[str]]]:
    exact = [one.name for one in sources if isinstance(one, ast.Measurement) and one.regex is None]
    if not exact or len(exact) < len(sources):
        exact = select_measurements(sources, [name for name, _ in schema.items()])
    return [(name, schema.get(name) or ()) for name in exact]


def _rewritten(expr: ast.Expr, measurements_with: Callable[[str], set[str]]) -> ast.Expr:
    match expr:
        case ast.ParenExpr(inner):
            return ast.ParenExpr(_rewritten(inner, measurements_with))
        case ast.BinaryExpr("AND" | "OR", lhs, rhs):
            return replace(expr, lhs=_rewritten(lhs, measurements_with), rhs=_rewritten(rhs, measurements_with))
        case ast.BinaryExpr(_, ast.VarRef(key, kind), ast.StringLiteral() | ast.RegexLiteral() | ast.VarRef()):
            if kind in ("field", "string"):
                return ast.BooleanLiteral(True)
            if kind != "tag" and (names := measurements_with(key)):
                pattern = "|".join(_SPECIAL.sub(r"\\\g<0>", name) for name in sorted(names))
                has_field = ast.BinaryExpr("=~", ast.VarRef("_name"), ast.RegexLiteral(f"^({pattern})$"))
                lacks_tag = ast.BinaryExpr("=", ast.VarRef(key), ast.StringLiteral(""))
                return ast.ParenExpr(ast.BinaryExpr("OR", expr, ast.BinaryExpr("AND", has_field, lacks_tag)))
    return expr
