"""Tables of overloaded functions and operators, and PostgreSQL's overload resolution rules."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Sequence
from typing import TypeAlias

import msgspec

from dsdbd.sql.postgresql.casts import cast, is_implicit
from dsdbd.sql.postgresql.errors import unsupported
from dsdbd.sql.postgresql.types import DATETIMES, NUMBERS, STRINGS, UNKNOWN, Expr, Type, render

Builder: TypeAlias = Callable[..., Expr]
_PREFERRED = frozenset(("bool", "float8", "interval", "text", "timestamptz"))
_CATEGORIES = dict.fromkeys(NUMBERS, "number") | dict.fromkeys((*DATETIMES, "time"), "moment")
_CATEGORIES |= dict.fromkeys(STRINGS, "string")


class Overload(msgspec.Struct, frozen=True):
    """One overload of a SQL function or operator.

    ``parameters`` holds the parameter types. ``build`` returns the DuckDB expression for a call, given the arguments
    cast to those types.
    """

    parameters: tuple[str, ...]
    build: Builder


class Signatures:
    """A table of function and operator overloads by name.

    If one overload of a PostgreSQL function is defined, every overload that PostgreSQL could prefer to it must also be
    defined, at least as ``rejected``. Otherwise arguments would be cast to types that PostgreSQL does not use.
    """

    def __init__(self) -> None:
        self.overloads: dict[str, list[Overload]] = {}

    def define(self, signature: str, body: str | Builder, types: Iterable[str] = ("",)) -> None:
        """Define an overload of a SQL function or operator, and its translation to DuckDB.

        Args:
            signature: The names, parameter types and result type, such as ``pow power(float8, float8) float8``. If
                ``body`` is a function, that function determines the result type.
            body: A DuckDB SQL template with ``{0}`` for the first argument, or a function that builds the expression.
            types: The types that replace ``T`` in the signature; ``{T}`` in the template is their DuckDB name.
        """
        for kind in types:
            names, _, rest = signature.replace("T", kind).partition("(")
            parameters, _, result = rest.partition(")")
            if isinstance(body, str):
                build = _template(body.replace("{T}", Type(kind).duckdb), Type(result.strip()))
            else:
                build = body
            for name in names.split():
                self.overloads.setdefault(name, []).append(Overload(tuple(parameters.replace(",", " ").split()), build))

    def call(self, name: str, arguments: Sequence[Expr], *, is_operator: bool = False) -> Expr:
        """Translate a function call. Raises SqlError if no overload matches or the call is ambiguous."""
        given = [argument.type.name for argument in arguments]
        found = _choose(self.overloads.get(name, ()), given, is_operator)
        if found is None:
            raise unsupported(f"the {'operator' if is_operator else 'function'} {name}({', '.join(given)})")
        return found.build(*(cast(one, Type(kind)) for one, kind in zip(arguments, found.parameters, strict=True)))


def _template(template: str, result: Type) -> Builder:
    return lambda *arguments: Expr(render(template, *arguments), result)


def rejected(construct: str, advice: str = "") -> Builder:
    """Return a translation callback that raises an error, for a PostgreSQL overload that DSDB does not support."""

    def reject(*_: Expr) -> Expr:
        raise unsupported(construct, advice)

    return reject


def literal(argument: Expr, what: str) -> str:
    """Return the value of an argument that must be a constant."""
    if argument.literal is None:
        raise unsupported(f"{what} that is not a constant")
    return argument.literal


def _choose(overloads: Sequence[Overload], given: Sequence[str], is_operator: bool) -> Overload | None:
    """Choose an overload as in the "Type Conversion" chapter of the PostgreSQL manual, or return None."""
    known = {name for name in given if name != UNKNOWN.name}
    assumed = tuple(known) * len(given) if len(known) == 1 else ()
    left = [
        one for one in overloads if len(one.parameters) == len(given) and all(map(is_implicit, given, one.parameters))
    ]
    if is_operator:
        left = [one for one in left if one.parameters == assumed] or left
    left = _best(left, lambda one: sum(map(str.__eq__, given, one.parameters)))
    left = _best(left, lambda one: sum(map(_is_preferred, given, one.parameters)))
    for index in (index for index, name in enumerate(given) if name == UNKNOWN.name):
        categories = {_category(one.parameters[index]) for one in left}
        if "string" in categories or len(categories) == 1:
            left = [one for one in left if _category(one.parameters[index]) == "string"] or left
            left = [one for one in left if one.parameters[index] in _PREFERRED] or left
    if len(left) > 1 and assumed:
        left = [one for one in left if all(map(is_implicit, assumed, one.parameters))]
    return left[0] if len(left) == 1 else None


def _category(name: str) -> str:
    return _CATEGORIES.get(name, name)


def _is_preferred(given: str, parameter: str) -> bool:
    return given == parameter or (parameter in _PREFERRED and _category(given) == _category(parameter))


def _best(overloads: list[Overload], score: Callable[[Overload], int]) -> list[Overload]:
    if len(overloads) < 2:
        return overloads
    highest = max(map(score, overloads))
    return [one for one in overloads if score(one) == highest]
