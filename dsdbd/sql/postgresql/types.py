"""PostgreSQL types, their DuckDB representations, and typed expressions."""

from __future__ import annotations

import string
from typing import Any

import msgspec
import pyarrow as pa

from dsdbd.sql.catalog.types import POSTGRESQL
from dsdbd.sql.postgresql.errors import unsupported

INTEGERS = ("int2", "int4", "int8")
FLOATS = ("float4", "float8")
NUMBERS = (*INTEGERS, "numeric", *FLOATS)
"""The numeric types, ordered so that each casts implicitly to the later ones. ``DATETIMES`` has the same ordering."""
DATETIMES = ("date", "timestamp", "timestamptz")
STRINGS = ("text", "varchar", "name")
MAX_FIXED_SCALE = 20
_MAX_REPEATED_CHARS = 400
_TYPES = {
    "bool": ("BOOLEAN", pa.bool_()),
    "int2": ("SMALLINT", pa.int16()),
    "int4": ("INTEGER", pa.int32()),
    "int8": ("BIGINT", pa.int64()),
    "float4": ("FLOAT", pa.float32()),
    "float8": ("DOUBLE", pa.float64()),
    "text": ("VARCHAR", pa.string()),
    "date": ("DATE", pa.date32()),
    "time": ("TIME", pa.time64("us")),
    "timestamp": ("TIMESTAMP", pa.timestamp("us")),
    "timestamptz": ("TIMESTAMPTZ", pa.timestamp("us", "UTC")),
    "interval": ("INTERVAL", pa.month_day_nano_interval()),
}
NAMES = frozenset((*_TYPES, *STRINGS, "numeric"))
_BY_ARROW = {arrow: name for name, (_, arrow) in _TYPES.items()} | {pa.large_string(): "text"}
_BY_DUCKDB = {duckdb: name for name, (duckdb, _) in _TYPES.items()} | {name.upper(): name for name in _TYPES}
_BY_DUCKDB |= {"INT": "int4", "REAL": "float4", "TIMESTAMP WITH TIME ZONE": "timestamptz"}


class Type(msgspec.Struct, frozen=True):
    """A PostgreSQL type.

    The name of an array type ends with ``[]``. The name ``other`` denotes a type whose values are only passed through.

    In PostgreSQL, every ``numeric`` value has its own scale. If all values of an expression have the same ``scale``,
    the expression is a DECIMAL in DuckDB. Otherwise the scale is None, the values are strings, and ``numeric.py``
    performs the arithmetic.
    """

    name: str
    scale: int | None = None

    @property
    def is_array(self) -> bool:
        """Whether this is an array type."""
        return self.name.endswith("[]")

    @property
    def element(self) -> Type:
        """The element type of an array type."""
        return Type(self.name.removesuffix("[]"), self.scale)

    @property
    def array(self) -> Type:
        """The array type whose elements are of this type."""
        if self.is_array:
            raise unsupported("multidimensional arrays")
        return Type(f"{self.name}[]", self.scale)

    @property
    def duckdb(self) -> str:
        """The name of the DuckDB type that represents this type."""
        if self.is_array:
            return f"{self.element.duckdb}[]"
        if self.name == "other":
            raise unsupported("this operation on a type that PostgreSQL does not have")
        if self.scale is not None:
            return f"DECIMAL(38,{self.scale})"
        return _TYPES[self.name][0] if self.name in _TYPES else "VARCHAR"

    @property
    def arrow(self) -> Any:
        """The Arrow type in which the values are sent to the daemon."""
        if self.is_array:
            return pa.list_(self.element.arrow)
        if self.scale is not None:
            return pa.decimal128(38, self.scale)
        return _TYPES[self.name][1] if self.name in _TYPES else pa.opaque(pa.string(), self.name, POSTGRESQL)


UNKNOWN, BOOL, TEXT, NUMERIC = Type("unknown"), Type("bool"), Type("text"), Type("numeric")
INT4, INT8, FLOAT8, INTERVAL = Type("int4"), Type("int8"), Type("float8"), Type("interval")


def from_arrow(arrow: Any) -> Type:
    """Return the PostgreSQL type for an Arrow column type."""
    if pa.types.is_dictionary(arrow):
        return from_arrow(arrow.value_type)
    if pa.types.is_list(arrow):
        element = from_arrow(arrow.value_type)
        return Type("other") if element.is_array or element.name == "other" else element.array
    if pa.types.is_timestamp(arrow):
        return Type("timestamptz" if arrow.tz else "timestamp")
    return Type(_BY_ARROW.get(arrow, "other"))


def from_duckdb(name: str) -> Type:
    """Return the PostgreSQL type for the DuckDB type of a user-defined function's parameter or result."""
    element = _BY_DUCKDB.get(name.upper().removesuffix("[]"))
    return Type("other") if element is None else Type(element + "[]" * name.endswith("[]"))


class Parameter(msgspec.Struct):
    """A ``$n`` parameter. Unless the client declared its type, its first use determines the type."""

    number: int
    type: Type = UNKNOWN


class Expr(msgspec.Struct, frozen=True):
    """A translated expression: DuckDB text that can be an operand without further parentheses, and its type.

    ``literal`` is the value of a constant, and ``items`` are the elements of an array constructor or constant.

    The other fields are cheaper forms for particular consumers: ``as_double`` for a cast to float8, ``as_floor`` for
    ``floor()``, ``as_digits`` for a numeric string that may have an exponent, and ``unchecked`` for float arithmetic,
    which checks for overflow only once. ``is_whole`` marks a float8 that was cast from an integer, and
    ``is_clock`` an interval without days and months.
    """

    sql: str
    type: Type
    literal: str | None = None
    items: tuple[Expr, ...] | None = None
    parameter: Parameter | None = None
    as_double: str = ""
    as_floor: str = ""
    as_digits: str = ""
    unchecked: str = ""
    is_whole: bool = False
    is_clock: bool = False

    def __format__(self, spec: str) -> str:
        return self.sql

    @property
    def is_volatile(self) -> bool:
        """Whether two evaluations may return different values."""
        return "random()" in self.sql


NULL = Expr("NULL", UNKNOWN)


def render(template: str, *arguments: Expr) -> str:
    """Substitute expressions into a DuckDB SQL template with placeholders such as ``{0}``.

    If the template repeats a long or volatile argument, a lambda binds the arguments. This evaluates each argument once
    and keeps nested templates from growing exponentially.
    """
    used = [int(field) for _, field, _, _ in string.Formatter().parse(template) if field]
    repeated = [argument for index, argument in enumerate(arguments) if used.count(index) > 1]
    if not any(len(argument.sql) > _MAX_REPEATED_CHARS or argument.is_volatile for argument in repeated):
        return template.format(*arguments)
    fields = ", ".join(
        f"a{index} := {argument}" for index, argument in enumerate(arguments) if argument.literal is None
    )
    bound = [
        argument.sql if argument.literal is not None else f"struct_extract(bound, 'a{index}')"
        for index, argument in enumerate(arguments)
    ]
    if not fields:
        return template.format(*arguments)
    return f"list_transform([struct_pack({fields})], lambda bound: {template.format(*bound)})[1]"


def repeatable(expr: Expr) -> Expr:
    """Return ``expr`` if it is safe to evaluate several times. Raises SqlError if it is volatile."""
    if expr.is_volatile:
        raise unsupported("random() in this position", "Compute it in a subquery.")
    return expr
