"""Translates expressions. Function calls are in ``calls``."""

from __future__ import annotations

import re
from collections.abc import Callable, Sequence

from dsdbd.sql.catalog.functions import OID_ALIAS_TYPES, TYPES
from dsdbd.sql.catalog.names import string_literal
from dsdbd.sql.postgresql import calls, casts, comparisons, strings
from dsdbd.sql.postgresql.environment import CatalogStatement, Environment
from dsdbd.sql.postgresql.errors import invalid, unsupported
from dsdbd.sql.postgresql.parser import Node, integer, names, unwrap
from dsdbd.sql.postgresql.scopes import Query, Scope
from dsdbd.sql.postgresql.types import (
    BOOL,
    INT4,
    INT8,
    INTERVAL,
    NAMES,
    NULL,
    NUMERIC,
    STRINGS,
    UNKNOWN,
    Expr,
    Parameter,
    Type,
    render,
    repeatable,
)

_MAX_PARAMETERS = 65_535
_INTERVAL_FIELDS = {2: "month", 4: "year", 8: "day", 1024: "hour", 2048: "minute", 4096: "second"}
_CLOCK_TYPES = {"CURRENT_TIMESTAMP": "timestamptz", "LOCALTIMESTAMP": "timestamp", "LOCALTIME": "time"}
_SESSION_VALUES = {
    "CURRENT_SCHEMA": Expr("current_schema()", Type("name")),
    "CURRENT_CATALOG": Expr("current_database()", Type("name")),
    **dict.fromkeys(("CURRENT_USER", "CURRENT_ROLE", "SESSION_USER", "USER"), Expr("current_user", Type("name"))),
}
_CONSTRUCTS = {
    "NamedArgExpr": "named arguments",
    "RowExpr": "row values outside of comparisons",
    "SetToDefault": "DEFAULT",
}


class Expressions:
    """Translates the expressions of one query level."""

    def __init__(self, environment: Environment, scope: Scope) -> None:
        self.environment = environment
        self.scope = scope

    def translate(self, node: Node) -> Expr:
        """Translate an expression. A string constant, NULL or parameter may still have an unknown type."""
        kind, fields = unwrap(node)
        if kind not in _HANDLERS:
            raise unsupported(_CONSTRUCTS.get(kind, f"expressions of type {kind}"))
        expr = _HANDLERS[kind](self, fields)
        self.environment.charge(len(expr.sql))
        return self.scope.grouped(expr)

    def translate_all(self, nodes: Sequence[Node]) -> list[Expr]:
        """Translate a list of expressions."""
        return [self.translate(node) for node in nodes]

    def condition(self, node: Node) -> Expr:
        """Translate an expression that must be a boolean."""
        expr = self.translate(node)
        if expr.type not in (BOOL, UNKNOWN):
            raise invalid(f"a condition must be of type boolean, not {expr.type.name}")
        return casts.cast(expr, BOOL)

    def filter(self, node: Node) -> Expr:
        """Translate a WHERE condition, in which NULL and false are equivalent."""
        kind, fields = unwrap(node)
        if kind == "BoolExpr" and fields["boolop"] != "NOT_EXPR":
            return comparisons.connect(fields["boolop"].removesuffix("_EXPR"), list(map(self.filter, fields["args"])))
        if kind == "SubLink" and fields["subLinkType"] == "ANY_SUBLINK" and "RowExpr" in fields["testexpr"]:
            return self._row_subquery(fields, needs_null=False)
        return self.condition(node)

    def _constant(self, fields: Node) -> Expr:
        match fields:
            case {"isnull": True}:
                return NULL
            case {"sval": value}:
                return casts.constant(value.get("sval", ""), UNKNOWN)
            case {"boolval": value}:
                return casts.constant(str(value.get("boolval", False)), BOOL)
            case {"ival": value}:
                return casts.constant(str(value.get("ival", 0)), INT4)
            case {"fval": {"fval": text}}:
                bits = (
                    (~int(text) if text[0] == "-" else int(text)).bit_length()
                    if re.fullmatch(r"-?\d{1,30}", text)
                    else 64
                )
                return casts.constant(text, INT4 if bits < 32 else INT8 if bits < 64 else NUMERIC)
        raise unsupported("bit strings")

    def _column(self, fields: Node) -> Expr:
        return self.scope.column(names(fields["fields"]))

    def _parameter(self, fields: Node) -> Expr:
        number = fields.get("number", 0)
        if not 0 < number <= _MAX_PARAMETERS:
            raise invalid(f"there is no parameter ${number}")
        parameter = self.environment.parameters.setdefault(number, Parameter(number))
        if parameter.type == UNKNOWN:
            return Expr(f"${number}", UNKNOWN, parameter=parameter)
        return casts.parameter_value(number, parameter.type)

    def _cast(self, fields: Node) -> Expr:
        target, argument = type_named(fields["typeName"]), fields["arg"]
        modifiers = [integer(node) for node in fields["typeName"].get("typmods", ())]
        if "A_ArrayExpr" in argument and target.is_array:
            expr = casts.array(self.translate_all(argument["A_ArrayExpr"].get("elements", ())), target.element)
        else:
            expr = self.translate(argument)
        if not modifiers:
            return casts.cast(expr, target)
        if target == INTERVAL and len(modifiers) == 1 and re.fullmatch(r"[+-]?\d{1,9}", expr.literal or ""):
            unit = _INTERVAL_FIELDS.get(modifiers[0] or 0)
            if unit and expr.type == UNKNOWN:  # INTERVAL '5' MINUTE
                return casts.constant(f"{expr.literal} {unit}", INTERVAL)
        if target == INTERVAL:
            raise unsupported("this interval with fields or a precision", "Specify the units inside the string.")
        if None in modifiers:
            raise invalid("type modifiers must be integer constants")
        return casts.with_modifiers(casts.cast(expr, target), [modifier or 0 for modifier in modifiers])

    def _collate(self, fields: Node) -> Expr:
        collation = names(fields["collname"])[-1]
        if collation not in ("default", "C.utf8"):
            raise unsupported(f'the collation "{collation}"')
        return self.translate(fields["arg"])

    def _boolean(self, fields: Node) -> Expr:
        conditions = [self.condition(node) for node in fields["args"]]
        keyword = fields["boolop"].removesuffix("_EXPR")
        return Expr(f"(NOT {conditions[0]})", BOOL) if keyword == "NOT" else comparisons.connect(keyword, conditions)

    def _null_test(self, fields: Node) -> Expr:
        test = fields["nulltesttype"].replace("_", " ")
        tests = [Expr(f"({casts.resolved(expr)} {test})", BOOL) for expr in self._row(fields["arg"])]
        return comparisons.connect("AND", tests)

    def _boolean_test(self, fields: Node) -> Expr:
        test = fields["booltesttype"].replace("_", " ").replace("UNKNOWN", "NULL")
        return Expr(f"({self.condition(fields['arg'])} {test})", BOOL)

    def _case(self, fields: Node) -> Expr:
        branches = [node["CaseWhen"] for node in fields["args"]]
        if "arg" in fields:
            value = repeatable(casts.resolved(self.translate(fields["arg"])))
            conditions = [self._apply("=", value, self.translate(branch["expr"])) for branch in branches]
        else:
            conditions = [self.condition(branch["expr"]) for branch in branches]
        results = [self.translate(branch["result"]) for branch in branches]
        default, *results = casts.unify(
            [self.translate(fields["defresult"]) if "defresult" in fields else NULL, *results]
        )
        listed = " ".join(f"WHEN {when} THEN {then}" for when, then in zip(conditions, results, strict=True))
        return Expr(f"CASE {listed} ELSE {default} END", default.type)

    def _coalesce(self, fields: Node) -> Expr:
        values = casts.unify(self.translate_all(fields["args"]))
        return Expr(f"coalesce({', '.join(value.sql for value in values)})", values[0].type)

    def _extreme(self, fields: Node) -> Expr:
        return comparisons.extreme(fields["op"].removeprefix("IS_").lower(), self.translate_all(fields["args"]))

    def _session_value(self, fields: Node) -> Expr:
        name = fields["op"].removeprefix("SVFOP_")
        if name == "CURRENT_DATE":
            return casts.today()
        clock = _CLOCK_TYPES.get(name.removesuffix("_N"))
        expr = casts.cast(casts.now(), Type(clock)) if clock else _SESSION_VALUES.get(name)
        if expr is None:
            raise unsupported(name.removesuffix("_N"))
        return casts.with_modifiers(expr, [fields.get("typmod", 0)]) if name.endswith("_N") else expr

    def _array(self, fields: Node) -> Expr:
        return casts.array(self.translate_all(fields.get("elements", ())))

    def _subscript(self, fields: Node) -> Expr:
        values = self.translate(fields["arg"])
        match fields["indirection"]:
            case [{"A_Indices": {"is_slice": True} as bounds}] if values.type.is_array:
                low, high = (
                    casts.cast(self.translate(bounds[key]), INT4) if key in bounds else casts.constant(default, INT4)
                    for key, default in (("lidx", "1"), ("uidx", "2147483647"))
                )
                template = (
                    "list_slice({0}, CASE WHEN {1} < 1 THEN 1 ELSE {1} END, CASE WHEN {2} < 0 THEN 0 ELSE {2} END)"
                )
                return Expr(render(template, values, low, high), values.type)
            case [{"A_Indices": {"uidx": index}}] if values.type.is_array:
                position = casts.cast(self.translate(index), INT4)
                return Expr(
                    render("list_extract({0}, CASE WHEN {1} > 0 THEN {1} END)", values, position), values.type.element
                )
        raise unsupported("this subscript or field selection")

    def _grouping(self, fields: Node) -> Expr:
        return Expr(
            f"CAST(grouping({', '.join(one.sql for one in self.translate_all(fields['args']))}) AS INTEGER)", INT4
        )

    def _row(self, node: Node) -> list[Expr]:
        """Translate a row constructor. Any other expression is treated as a single-column row."""
        return self.translate_all(node["RowExpr"].get("args", ()) if "RowExpr" in node else [node])

    def _operator(self, fields: Node) -> Expr:
        kind, operator = fields["kind"].removeprefix("AEXPR_"), names(fields["name"])[-1]
        if "lexpr" not in fields:
            return calls.SCALARS.call(operator, [self.translate(fields["rexpr"])], is_operator=True)
        left, right = fields["lexpr"], fields["rexpr"]
        if kind.endswith("DISTINCT"):
            operator = f"IS {kind.replace('_', ' ')} FROM"
        if "RowExpr" in left and (kind == "IN" or (operator in comparisons.OPERATORS and "RowExpr" in right)):
            return self._row_comparison(operator, left, right["List"]["items"] if kind == "IN" else [right])
        value = self.translate(left)
        if kind == "IN":
            return comparisons.contained(value, self.translate_all(right["List"]["items"]), negated=operator == "<>")
        if "BETWEEN" in kind:
            return self._between(kind, repeatable(value), *self.translate_all(right["List"]["items"]))
        if kind in ("OP_ANY", "OP_ALL"):
            return self._quantified(operator, kind.removeprefix("OP_"), value, self.translate(right))
        if kind == "NULLIF":
            return comparisons.null_if(value, self.translate(right))
        if kind in ("LIKE", "ILIKE") and names(right.get("FuncCall", {}).get("funcname", ()))[-1:] == ["like_escape"]:
            operands = [value, *self.translate_all(right["FuncCall"]["args"])]
            return strings.like(operator, *(casts.cast(operand, Type("text")) for operand in operands[:3]))
        return self._apply(operator, value, self.translate(right))

    def _apply(self, operator: str, left: Expr, right: Expr) -> Expr:
        if operator in comparisons.OPERATORS:
            expr = comparisons.compare(operator, left, right)
        elif operator == "||":
            expr = strings.concatenate(left, right)
        elif operator in ("&&", "@>", "<@"):
            expr = comparisons.overlap(operator, left, right)
        else:
            expr = calls.SCALARS.call(operator, [left, right], is_operator=True)
        self.environment.charge(len(expr.sql))
        return expr

    def _row_comparison(self, operator: str, left: Node, rows: Sequence[Node]) -> Expr:
        conditions = [
            comparisons.compare_rows(operator, list(map(repeatable, self._row(left))), self._row(row)) for row in rows
        ]
        return comparisons.connect("AND" if operator == "<>" else "OR", conditions)

    def _between(self, kind: str, value: Expr, low: Expr, high: Expr) -> Expr:
        orders = [(low, high), (repeatable(high), repeatable(low))] if kind.endswith("SYM") else [(low, high)]
        ranges = [
            comparisons.connect("AND", [self._apply(">=", value, first), self._apply("<=", value, last)])
            for first, last in orders
        ]
        inside = comparisons.connect("OR", ranges)
        return Expr(f"(NOT {inside})", BOOL) if kind.startswith("NOT") else inside

    def _quantified(self, operator: str, quantifier: str, value: Expr, values: Expr) -> Expr:
        if values.type == UNKNOWN:
            element = casts.resolved(value).type
            values = casts.cast(values, Type("text" if element.name in STRINGS else element.name).array)
        if not values.type.is_array:
            raise invalid(f"{quantifier} requires an array or a subquery on its right side")
        if values.items is None:
            if operator not in comparisons.OPERATORS:
                raise unsupported(f"{operator} {quantifier} with an array that is not a constant")
            return comparisons.quantified(operator, quantifier, value, values)
        if values.items and (operator, quantifier) in (("=", "ANY"), ("<>", "ALL")):
            kind = comparisons.operand_type(value, Expr("", values.type.element))
            return comparisons.contained(value, values.items, kind, negated=quantifier == "ALL")
        conditions = [self._apply(operator, repeatable(value), item) for item in values.items]
        return comparisons.connect("OR" if quantifier == "ANY" else "AND", conditions)

    def _subquery(self, fields: Node) -> Expr:
        kind = fields["subLinkType"].removesuffix("_SUBLINK")
        if kind == "ANY" and "RowExpr" in fields["testexpr"]:
            return self._row_subquery(fields, needs_null=True)
        query = self.environment.query(fields["subselect"]["SelectStmt"], self.scope)
        if kind == "EXISTS":
            return Expr(f"(EXISTS ({query.sql}))", BOOL)
        if len(query.columns) != 1:
            raise unsupported("a subquery with several columns in an expression", "Use EXISTS or a join.")
        result = casts.resolved(query.columns[0].expr).type
        if kind == "EXPR":
            self.environment.subquery_names[fields["location"]] = query.columns[0].name
            return Expr(f"({query.sql})", result)
        if kind == "ARRAY":
            return Expr(f"ARRAY({query.sql})", result.array)
        operator = names(fields["operName"])[-1] if "operName" in fields else "="
        if operator not in comparisons.OPERATORS:
            raise unsupported(f"{operator} {kind} with a subquery")
        return self._quantified_subquery(operator, kind, self.translate(fields["testexpr"]), query, result)

    def _row_subquery(self, fields: Node, *, needs_null: bool) -> Expr:
        """Translate ``(a, b) IN (SELECT …)``. Distinguishing NULL from false requires comparing all pairs of rows."""
        query = self.environment.query(fields["subselect"]["SelectStmt"], self.scope)
        alias, operator = self.environment.alias(), names(fields["operName"])[-1] if "operName" in fields else "="
        if operator not in comparisons.OPERATORS:
            raise unsupported(f"{operator} ANY with a subquery")
        listed = ", ".join(f"c{index}" for index in range(len(query.columns)))
        row = [Expr(f"{alias}.c{index}", casts.resolved(one.expr).type) for index, one in enumerate(query.columns)]
        test = comparisons.compare_rows(operator, self._row(fields["testexpr"]), row)
        rows = repeatable(Expr(f"SELECT 1 FROM ({query.sql}) AS {alias}({listed}) WHERE {test}", BOOL))
        if not needs_null:
            return Expr(f"(EXISTS ({rows}))", BOOL)
        return Expr(f"CASE WHEN EXISTS ({rows}) THEN true WHEN NOT EXISTS ({rows} IS NULL) THEN false END", BOOL)

    def _quantified_subquery(self, operator: str, quantifier: str, value: Expr, query: Query, result: Type) -> Expr:
        alias = self.environment.alias()
        column = Expr(f"{alias}.c", result)
        left, right = comparisons.keys([value, column], comparisons.operand_type(value, column))
        rows = query.sql if right == column.sql else f"SELECT {right} FROM ({query.sql}) AS {alias}(c)"
        return Expr(f"({left} {operator} {quantifier} ({rows}))", BOOL)


def type_named(node: Node) -> Type:
    """Return the PostgreSQL type that a ``TypeName`` node of the parse tree refers to."""
    *schema, name = names(node["names"])
    if name in NAMES and schema in ([], ["pg_catalog"]):
        return Type(name).array if "arrayBounds" in node else Type(name)
    if name in OID_ALIAS_TYPES or (name in TYPES and name not in ("bpchar", "char")):
        raise CatalogStatement(f"the type {name}")
    raise unsupported(f"the type {string_literal(name)}")


_HANDLERS: dict[str, Callable[[Expressions, Node], Expr]] = {
    "A_ArrayExpr": Expressions._array,
    "A_Const": Expressions._constant,
    "A_Expr": Expressions._operator,
    "A_Indirection": Expressions._subscript,
    "BoolExpr": Expressions._boolean,
    "BooleanTest": Expressions._boolean_test,
    "CaseExpr": Expressions._case,
    "CoalesceExpr": Expressions._coalesce,
    "CollateClause": Expressions._collate,
    "ColumnRef": Expressions._column,
    "FuncCall": calls.translate_call,
    "GroupingFunc": Expressions._grouping,
    "MinMaxExpr": Expressions._extreme,
    "NullTest": Expressions._null_test,
    "ParamRef": Expressions._parameter,
    "SQLValueFunction": Expressions._session_value,
    "SubLink": Expressions._subquery,
    "TypeCast": Expressions._cast,
}
