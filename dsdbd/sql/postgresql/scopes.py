"""Name resolution scopes, and PostgreSQL's rules for naming result columns."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterator, Sequence

import msgspec

from dsdbd.sql.postgresql.errors import invalid, unsupported
from dsdbd.sql.postgresql.parser import Node, names, truncated, unwrap
from dsdbd.sql.postgresql.types import Expr

_FIXED_NAMES = {"A_ArrayExpr": "array", "CoalesceExpr": "coalesce", "GroupingFunc": "grouping", "RowExpr": "row"}
_SUBQUERY_NAMES = {"EXISTS_SUBLINK": "exists", "ARRAY_SUBLINK": "array"}


class Column(msgspec.Struct, frozen=True):
    """A column of a FROM item or of a query's result. ``*`` does not include a hidden column."""

    name: str
    expr: Expr
    is_hidden: bool = False


class Query(msgspec.Struct, frozen=True):
    """A query translated to DuckDB SQL, and its result columns.

    The column expressions are valid only inside the query.
    """

    sql: str
    columns: list[Column]


class Namespace:
    """An ordered list of columns that can also be searched by name."""

    def __init__(self, columns: Sequence[Column] = ()) -> None:
        self.columns: list[Column] = []
        self._by_name: dict[str, list[Column]] = defaultdict(list)
        self.extend(columns)

    def extend(self, columns: Sequence[Column]) -> None:
        """Append columns and index them by name."""
        self.columns += columns
        for column in columns:
            self._by_name[truncated(column.name)].append(column)

    def find(self, name: str) -> Column | None:
        """Return the column whose name matches exactly. Raises SqlError if the name is ambiguous."""
        found = self._by_name.get(truncated(name), ())
        if len(found) > 1:
            raise invalid(f'Ambiguous reference to column "{name}"', "Ambiguous Column")
        return found[0] if found else None


class Scope:
    """The FROM items, common table expressions and windows of one query level."""

    def __init__(self, parent: Scope | None = None) -> None:
        self.parent = parent
        self.columns = Namespace()
        self.relations: dict[tuple[str, ...], Namespace | None] = {}
        """The columns of each FROM item, keyed by its table name or alias.

        The value is None if that name is ambiguous.
        """
        self.common_tables: dict[str, Query] = {}
        """The common table expressions in scope, by name. For each, ``sql`` holds the name that it has in DuckDB."""
        self.undefined_tables: set[str] = set()
        """The names declared by WITH RECURSIVE, which are visible before their definitions."""
        self.windows: dict[str, Node] = {}
        self.group_keys: dict[str, Expr] = {}
        """Maps the SQL of each GROUP BY expression to the expression that replaces it outside of aggregates."""
        self.aggregate_depth = 0

    def levels(self) -> Iterator[Scope]:
        """Yield this scope and the enclosing scopes."""
        scope: Scope | None = self
        while scope is not None:
            yield scope
            scope = scope.parent

    def add(self, relations: Sequence[tuple[tuple[str, ...], Namespace]], columns: Sequence[Column]) -> None:
        """Add the tables and columns of a FROM item to this scope, so that column references can resolve to them."""
        for qualifier, namespace in relations:
            self.relations[qualifier] = None if qualifier in self.relations else namespace
        self.columns.extend(columns)

    def grouped(self, expr: Expr) -> Expr:
        """Return the matching GROUP BY key in the form that DuckDB recognizes, or ``expr`` if no key matches."""
        key = self.group_keys.get(expr.sql)
        return expr if key is None or self.aggregate_depth or key.type != expr.type else key

    def relation(self, qualifier: Sequence[str]) -> Namespace:
        """Return the columns of the named FROM item."""
        key = tuple(qualifier)
        scope = next((scope for scope in self.levels() if key in scope.relations), None)
        if scope is None:
            raise invalid(f'Referenced table "{".".join(qualifier)}" not found in FROM clause', "Catalog")
        found = scope.relations[key]
        if found is None:
            raise invalid(f'table reference "{".".join(qualifier)}" is ambiguous')
        return found

    def column(self, path: Sequence[str]) -> Expr:
        """Return the column that a possibly qualified name refers to."""
        *qualifier, name = path
        namespaces = [self.relation(qualifier)] if qualifier else [scope.columns for scope in self.levels()]
        for namespace in namespaces:
            if found := namespace.find(name):
                return found.expr
        if not name or (not qualifier and any((name,) in scope.relations for scope in self.levels())):
            raise unsupported("references to a whole row")
        similar = [
            one.name for namespace in namespaces for one in namespace.columns if one.name.lower() == name.lower()
        ]
        hint = f'\nNames without double quotes are folded to lowercase; use "{similar[0]}".' if similar else ""
        raise invalid(f'column "{".".join(path)}" not found{hint}', "Unknown Column")


def column_name(node: Node, subquery_names: dict[int, str]) -> str:
    """Return the name of a result column without an alias.

    ``subquery_names`` has the column name of each translated scalar subquery, by location. The result is empty if
    the name depends on a subquery that has not been translated yet.
    """
    fallback = ""
    while True:
        kind, fields = unwrap(node)
        if kind == "TypeCast":
            fallback, node = fallback or names(fields["typeName"]["names"])[-1], fields["arg"]
        elif kind in ("CollateClause", "A_Indirection"):
            node = fields["arg"]
        elif kind == "CaseExpr" and "defresult" in fields:
            fallback, node = fallback or "case", fields["defresult"]
        elif kind == "SubLink" and fields["subLinkType"] == "EXPR_SUBLINK":
            return subquery_names.get(fields["location"], "")
        else:
            return _own_name(kind, fields) or fallback or ("case" if kind == "CaseExpr" else "?column?")


def _own_name(kind: str, fields: Node) -> str:
    match kind:
        case "ColumnRef" | "FuncCall":
            return names(fields.get("fields") or fields["funcname"])[-1]
        case "A_Expr":
            return "nullif" if fields["kind"] == "AEXPR_NULLIF" else ""
        case "MinMaxExpr" | "SQLValueFunction":
            return str(fields["op"]).partition("_")[2].removesuffix("_N").lower()
        case "SubLink":
            return _SUBQUERY_NAMES.get(fields["subLinkType"], "")
    return _FIXED_NAMES.get(kind, "")
