"""Determines the parameter types and the result columns of a statement without running it."""

from __future__ import annotations

import datetime
import uuid
from decimal import Decimal
from typing import TYPE_CHECKING, Any, NamedTuple

import duckdb
import pyarrow as pa

from dsdbd.sql.catalog.types import postgres_type
from dsdbd.sql.interface import Description
from dsdbd.sql.statements.parameters import parameter_names
from dsdbd.sql.worker.duckdb_errors import (
    is_empty_unit,
)
from dsdbd.sql.worker.parameter_types import (
    FATAL_ERRORS,
    SAMPLE_UNIT,
    TEXT,
    TIMESTAMPTZ,
    base_type,
    infer_types,
)

if TYPE_CHECKING:
    from collections.abc import Sequence

    from dsdbd.sql.worker.bound_statement import BoundStatement
    from dsdbd.sql.worker.instance import Instance


class _Type(NamedTuple):
    """The Arrow type that is reported to clients for a parameter, and a sample value of that type."""

    arrow: Any
    sample: object


_TYPES = {
    TEXT: _Type(pa.string(), ""),
    "BOOLEAN": _Type(pa.bool_(), False),
    "SMALLINT": _Type(pa.int16(), 1),
    "INTEGER": _Type(pa.int32(), 1),
    "UINTEGER": _Type(pa.uint32(), 1),
    "BIGINT": _Type(pa.int64(), 1),
    "FLOAT": _Type(pa.float32(), 1.0),
    "DOUBLE": _Type(pa.float64(), 1.0),
    # The type is reported as "numeric" without a scale, so values keep all their digits.
    "DECIMAL": _Type(pa.decimal128(38), Decimal("1.000")),
    "BLOB": _Type(pa.binary(), b""),
    "UUID": _Type(pa.uuid(), uuid.UUID(int=0)),
    "DATE": _Type(pa.date32(), datetime.date(1970, 1, 1)),
    "TIME": _Type(pa.time64("us"), datetime.time()),
    "TIMESTAMP": _Type(pa.timestamp("us"), datetime.datetime(1970, 1, 1)),
    TIMESTAMPTZ: _Type(pa.timestamp("us", "UTC"), datetime.datetime(1970, 1, 1, tzinfo=datetime.UTC)),
    "INTERVAL": _Type(pa.month_day_nano_interval(), datetime.timedelta(days=1)),
}
_CLOSEST = {
    **dict.fromkeys(("TINYINT", "UTINYINT", "USMALLINT"), "INTEGER"),
    **dict.fromkeys(("UBIGINT", "HUGEINT", "UHUGEINT"), "DECIMAL"),
    **dict.fromkeys(("TIMESTAMP_S", "TIMESTAMP_MS"), "TIMESTAMP"),
}
"""Maps DuckDB types that PostgreSQL lacks to the types that are reported to clients instead.

Types that are not listed, such as JSON and TIMESTAMP_NS, are sent as text.
"""
_DECLARED = {postgres_type(kind.arrow).name: name for name, kind in _TYPES.items() if name != TEXT}
_DECLARED |= {f"_{postgresql}": f"{name}[]" for postgresql, name in _DECLARED.items()}
"""Maps PostgreSQL type names to DuckDB types. Strings are omitted, because DuckDB converts them as needed."""


def describe(bound: BoundStatement, instance: Instance, declared_types: Sequence[str]) -> Description:
    """Return the parameter types and result columns of a statement. Raises duckdb.Error.

    ``declared_types`` has the PostgreSQL type that the client declared for each parameter, or an empty string.
    """
    if bound.translation is not None:
        parameters = bound.translation.parameters
        nulls = dict.fromkeys(map(str, range(1, len(parameters) + 1)))
        return Description(parameters, instance.describe(bound.text, nulls))
    names = parameter_names(bound.statement.tree)
    declared = {str(number): kind for number, kind in enumerate(declared_types, 1) if kind}
    found = {name: _DECLARED[kind] for name, kind in declared.items() if kind in _DECLARED}
    if not found.keys() >= set(names):
        found = infer_types(instance, bound.query, found) | found
    types = {name: _type(found.get(name, TEXT)) for name in names}
    return Description(tuple(kind.arrow for kind in types.values()), _columns(bound, instance, types))


def _type(name: str) -> _Type:
    if name.endswith("[]") and not name.endswith("[][]"):
        element = _type(name.removesuffix("[]"))
        return _Type(pa.list_(element.arrow), [element.sample])
    name = base_type(name)
    return _TYPES.get(_CLOSEST.get(name, name), _TYPES[TEXT])


def _columns(bound: BoundStatement, instance: Instance, types: dict[str, _Type]) -> Any:
    """Return the result schema, assuming BIGINT parameters where possible.

    DuckDB would otherwise choose an integer's type based on its magnitude.
    """
    samples = {name: kind.sample for name, kind in types.items()}
    large = {name: duckdb.Value(1, duckdb.sqltypes.BIGINT) for name, kind in types.items() if kind.arrow == pa.int64()}
    try:
        return instance.describe(bound.text, samples | large)
    except FATAL_ERRORS:
        raise
    except duckdb.Error as error:
        if is_empty_unit(error):
            units = {name: SAMPLE_UNIT for name, kind in types.items() if kind == _TYPES[TEXT]}
            return instance.describe(bound.text, samples | units)
        if not large:
            raise
        return instance.describe(bound.text, samples)
