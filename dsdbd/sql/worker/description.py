"""Determines the parameter types and the result columns of a statement without running it."""

from __future__ import annotations

from typing import TYPE_CHECKING

from dsdbd.sql.answer import Description
from dsdbd.sql.statements.parameters import parameter_types, sample_value

if TYPE_CHECKING:
    from dsdbd.sql.worker.binding import BoundStatement
    from dsdbd.sql.worker.instance import Instance


def describe(bound: BoundStatement, instance: Instance) -> Description:
    """Return the description of a statement. Raises DuckDB's errors."""
    columns = {column.name: column.type for relation in bound.relations.values() for column in relation.schema}
    columns |= {column.name.lower(): column.value_type for one in bound.tables for column in one.columns}
    types = parameter_types(bound.statement.tree, columns)
    samples = {name: sample_value(kind) for name, kind in types.items()}
    return Description(tuple(types.values()), instance.describe(bound.text, samples))
