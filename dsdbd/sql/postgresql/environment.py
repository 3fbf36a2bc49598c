"""The state that the translator's modules share while they translate one statement."""

from __future__ import annotations

import functools
import itertools
from collections.abc import Callable, Mapping, Sequence
from typing import Any, TypeAlias

import msgspec

from dsdbd.sql.postgresql.errors import unsupported
from dsdbd.sql.postgresql.parser import Node, long_names, may_be_truncated, too_complex
from dsdbd.sql.postgresql.scopes import Query, Scope
from dsdbd.sql.postgresql.types import Parameter

_WORK_PER_CHAR, _BASE_WORK = 400, 4_000_000


class Table(msgspec.Struct, frozen=True):
    """A table's column names and Arrow types, and the schemas that may qualify its name.

    ``hidden`` lists the columns that ``*`` does not include.
    """

    columns: Mapping[str, Any]
    qualifiers: Sequence[tuple[str, ...]] = ()
    hidden: frozenset[str] = frozenset()


FindTable: TypeAlias = Callable[[tuple[str, ...]], Table]
"""A callback that looks up a table by its possibly qualified name, and raises SqlError if it does not exist."""
UserFunctions: TypeAlias = Mapping[str, tuple[Sequence[str], str]]
"""The DuckDB parameter types and result type of each user-defined function."""


class CatalogStatement(Exception):
    """Raised if a statement uses a relation, type or function of PostgreSQL's system catalogs.

    Only the catalog emulation in ``sql/catalog`` implements these.
    """


class Environment:
    """The inputs and the mutable state for translating one PostgreSQL statement to DuckDB SQL."""

    def __init__(
        self,
        text: str,
        find_table: FindTable,
        functions: UserFunctions,
        query: Callable[[Environment, Node, Scope], Query],
    ) -> None:
        self.find_table = find_table
        self.functions = {name.lower(): signature for name, signature in functions.items()}
        self.parameters: dict[int, Parameter] = {}
        self.subquery_names: dict[int, str] = {}
        self.has_sorted_query = False
        """Whether a subquery with ORDER BY has been translated, so that a later aggregate may have sorted input."""
        self._text = text
        self._query = query
        self._numbers = itertools.count(1)
        self._work_left = _BASE_WORK + _WORK_PER_CHAR * len(text)

    def query(self, node: Node, parent: Scope) -> Query:
        """Translate a subquery, given as a ``SelectStmt`` node of PostgreSQL's parse tree."""
        query = self._query(self, node, parent)
        self.has_sorted_query |= "sortClause" in node
        self.charge(len(query.sql))
        return query

    def full_name(self, name: str) -> str:
        """Return the untruncated form of a name. Measurement and field names can exceed PostgreSQL's limit."""
        written = self._long_names.get(name, {name}) if may_be_truncated(name) else {name}
        if len(written) > 1:
            raise unsupported(f'different names that start with "{name}" in one statement')
        return next(iter(written))

    @functools.cached_property
    def _long_names(self) -> dict[str, set[str]]:
        return long_names(self._text)

    def alias(self) -> str:
        """Return a table alias that is unique in the statement."""
        return f'"#t{next(self._numbers)}"'

    def charge(self, chars: int) -> None:
        """Count generated SQL against the size limit, which keeps translation cost linear in statement size."""
        self._work_left -= chars
        if self._work_left < 0:
            raise too_complex()
