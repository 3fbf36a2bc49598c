"""The rules for what a query may compute from estimated points. Each language reports its operations to them."""

from __future__ import annotations

from collections.abc import Iterable
from typing import NamedTuple

from msgspec.structs import replace

from dsdbd.query.logical_plan import Demands, Expr, FieldLeaf, Lit, MathCall, Op, Requirement, Shape
from dsdbd.query.summaries.conditions import COMPARISONS

_LEVELS = frozenset({"mean", "first", "last", "min", "max", "median"})
"""The aggregates whose result is between the minimum and the maximum of their input."""
_LINEAR = frozenset({"count", "sum", "mean", "first", "last", "integral"})
_CURVED = frozenset({"pow", "^", "sqrt", "exp", "ln", "log", "log2", "log10"})
_UNKNOWN = MathCall("", [])
_MAX_OPERATIONS = 64


class Value(NamedTuple):
    """How a value in a query depends on estimated points.

    Attributes:
        fields: The fields that it is computed from. Empty if the estimate has no significant effect on the value.
        expr: An expression on these fields that has the same bounds.
        origin: Empty for a value of one point, ``change`` for a difference, or the name of an aggregate.
        bucket_ns: The length of time that the value is aggregated over.
        size: The number of operations in ``expr``.
    """

    fields: frozenset[str] = frozenset()
    expr: Expr = _UNKNOWN
    origin: str = ""
    bucket_ns: int = 0
    size: int = 0

    @staticmethod
    def of_field(name: str) -> Value:
        """Return the value of a field in a point."""
        return Value(frozenset({name}), FieldLeaf(name))

    @staticmethod
    def of_all(values: Iterable[Value]) -> Value:
        """Return a value that depends on other values in an unknown way."""
        used = [one for one in values if one.fields]
        origins = {one.origin for one in used}
        fields = frozenset().union(*(one.fields for one in used))
        origin = "change" if "change" in origins else "mean" if len(origins) > 1 else "".join(origins)
        bucket_ns = min((one.bucket_ns for one in used), default=0)
        return Value(fields, MathCall("", [FieldLeaf(name) for name in sorted(fields)]), origin, bucket_ns)


def shape_for(function: str, bucket_ns: int) -> Shape:
    """Return the shape of the estimated points that an aggregate reads."""
    if function in ("min", "max", "spread", "stddev"):
        return Shape(peaks=True, variance=function == "stddev", bucket_ns=bucket_ns)
    return Shape(area=function == "integral")


def _keeps_extreme(condition: Expr, function: str) -> bool:
    """Return False if a condition on the sign may exclude the known extreme that a function needs."""
    match condition:
        case Op("AND", lhs, rhs):
            return _keeps_extreme(lhs, function) and _keeps_extreme(rhs, function)
        case Op(operator, FieldLeaf(), Lit(limit)):
            harmless = {"max": (">", ">=", "!=", "<>"), "min": ("<", "<=")}.get(function, ())
            return limit not in (-1, 0, 1) or operator in harmless
    return False


class DemandBuilder:
    """Collects the demands of one query. ``subject`` names a part of the query in an error."""

    def __init__(self) -> None:
        self._requirements: list[Requirement] = []
        self._shapes: dict[str, Shape] = {}
        self._combines_rows = False
        self._extremes: dict[str, set[str]] = {}

    def demands(self) -> Demands:
        """Return the demands of all operations so far."""
        stricter = [
            replace(one, kind="uniform", subject=f"{function}() with this condition")
            for one in self._requirements
            for function, fields in self._extremes.items()
            if one.condition is not None and not fields.isdisjoint(one.fields if one.selected is None else ())
            if not _keeps_extreme(one.condition, function)
        ]
        return Demands([*self._requirements, *stricter], dict(self._shapes), self._combines_rows)

    def require(self, kind: str, value: Value, subject: str) -> None:
        """Add a ``Requirement`` for the fields of a value."""
        if value.fields:
            self._add(Requirement(kind, sorted(value.fields), subject, value.bucket_ns))

    def match_times(self) -> None:
        """Combine the points of several series that have equal timestamps."""
        self._add(Requirement("times", [], "matching irregular timestamps between series"))

    def _add(self, requirement: Requirement) -> None:
        if requirement not in self._requirements[-_MAX_OPERATIONS:]:
            self._requirements.append(requirement)

    def _shape(self, value: Value, shape: Shape) -> None:
        for name in value.fields:
            known = self._shapes.get(name, shape)
            self._shapes[name] = replace(
                known,
                peaks=known.peaks or shape.peaks,
                variance=known.variance or shape.variance,
                area=known.area and shape.area,
                bucket_ns=known.bucket_ns or shape.bucket_ns,
            )

    def operate(self, name: str, *operands: Value) -> Value:
        """Apply an InfluxQL operator or a scalar function. Pass the result of a comparison to ``select``."""
        found, exprs = Value.of_all(operands), [one.expr for one in operands]
        if len(found.fields) > 1 and not found.origin:
            self.require("rows", found, "an expression with several fields")
        if name in ("*", "/") and all(one.fields for one in operands) and found.origin != "change":
            self.require("product", found, "a product or ratio of fields that both vary widely")
        if name == "/" and len(operands[-1].fields) == 1 and found.origin not in ("change", "series"):
            self.require("steady", operands[-1], "division by a field that varies widely")
        is_curved = name in _CURVED or (name == "*" and exprs[0] == exprs[-1])
        if is_curved and found.origin not in ("change", "series"):
            self.require("steady", found, "a nonlinear function of a field that varies widely")
        if name == "abs":
            self.select(self.operate("<", operands[0], Value(expr=Lit(0))), found, "abs()")
        if (size := sum(one.size for one in operands) + 1) > _MAX_OPERATIONS:
            return found
        is_operator = len(exprs) == 2 and (name in COMPARISONS or name in ("+", "-", "*", "/", "AND", "OR"))
        return found._replace(expr=Op(name, *exprs) if is_operator else MathCall(name, exprs), size=size)

    def select(self, condition: Value, selected: Value | None, subject: str = "this condition on values") -> None:
        """Apply a condition that chooses among the values ``selected``, or among whole rows if that is None."""
        if condition.origin == "change":
            self.require("direction", condition, f"{subject} that both rise and fall")
        elif condition.fields:
            names = None if selected is None else sorted(selected.fields)
            self._add(
                Requirement("decided", sorted(condition.fields), subject, condition.bucket_ns, condition.expr, names)
            )

    def change(self, value: Value) -> Value:
        """Compute the difference between successive values."""
        return Value.of_all([value])._replace(origin="change")

    def aggregate(self, function: str, value: Value, bucket_ns: int, subject: str) -> Value:
        """Apply an InfluxQL aggregate to time buckets, or to the whole time range if ``bucket_ns`` is 0."""
        if 0 < bucket_ns <= value.bucket_ns:
            return value  # The aggregate only combines series.
        self._combines_rows |= function not in ("first", "last")
        shape = shape_for(function, bucket_ns)
        if not value.origin:
            self._shape(value, shape)
        if shape.peaks:
            self._extremes.setdefault(function, set()).update(value.fields)
        if shape.peaks and (not value.origin or value.origin == function in _LEVELS):
            if len(value.fields) > 1:
                self.require("pairs", value, f"{subject} of an expression with several fields")
        elif function == "median" and not value.origin and len(value.fields) == 1:
            self.require("order", value, subject)
        elif function not in _LINEAR:
            self.require(
                "values", value, f"{subject} of short time buckets or differences" if value.origin else subject
            )
        if function == "count" or not bucket_ns:
            return Value()
        # A sum has the sign of its values.
        expr = value.expr if function in _LEVELS else Op("*", value.expr, MathCall("positive", []))
        return Value(value.fields, expr, "change" if value.origin == "change" else function, bucket_ns, value.size)
