"""The privileges that a user needs to run each statement.

The rules follow InfluxDB 1.x but close several gaps. In InfluxDB, exact cardinality statements without FROM need no
privilege, a continuous query that writes into its own database needs only READ, and WRITE is enough to delete every
point. In DSDB, WRITE only allows adding points, DELETE and DROP SERIES require ALL on the database, and only an
administrator can drop measurements, shards, retention policies or databases.
"""

from __future__ import annotations

import enum
from typing import TYPE_CHECKING, Final

import msgspec

from dsdbd.influxql import ast, ast_show

if TYPE_CHECKING:
    from collections.abc import Iterable


class Extent(enum.Enum):
    """The part of a database on which a privilege is required. Only tokens can have one on less than all of it."""

    DATABASE = enum.auto()
    POLICY = enum.auto()
    """The named retention policy, or else that of the request, or else the default."""
    ANY_POLICY = enum.auto()
    """At least one retention policy. The result is limited to those on which the privilege is held."""
    DELETE = enum.auto()
    """Whatever the delete affects."""


class RequiredPrivilege(msgspec.Struct, frozen=True):
    """A required privilege: admin rights, or a privilege on a database (``None`` means the request's database)."""

    privilege: ast.Privilege
    database: str | None = None
    admin: bool = False
    extent: Extent = Extent.DATABASE
    policy: str | None = None


ADMIN: Final = RequiredPrivilege(ast.Privilege.ALL, admin=True)
_READ_REQUEST_DATABASE: Final = RequiredPrivilege(ast.Privilege.READ, extent=Extent.ANY_POLICY)
_ALL_REQUEST_DATABASE: Final = RequiredPrivilege(ast.Privilege.ALL, extent=Extent.DELETE)


def required_privileges(statement: ast.Statement) -> tuple[RequiredPrivilege, ...]:
    """Return all the privileges that a user must hold to run a statement.

    SHOW DATABASES requires none because its result is filtered, and KILL QUERY requires none because users can only
    kill their own queries. Any statement without an explicit rule requires an administrator. BACKFILL also checks the
    privileges of the stored query when it runs.
    """
    match statement:
        case ast.Select():
            return _select(statement)
        case ast.Explain(select):
            return _select(select)
        case ast.CreateContinuousQuery():
            return _continuous_query(statement)
        case ast.Delete() | ast.DropSeries() | ast.ExplainDelete():
            return (_ALL_REQUEST_DATABASE,)
        case ast.DropContinuousQuery(_, database) | ast.BackfillContinuousQuery(_, database):
            return (RequiredPrivilege(ast.Privilege.ALL, database),)
        case ast_show.ShowDatabases() | ast_show.ShowBuckets() | ast_show.ShowOptions() | ast.KillQuery():
            return ()
        case ast_show.ShowContinuousQueries() | ast_show.ShowQueries():
            return (_READ_REQUEST_DATABASE,)
        case ast_show.ShowRetentionPolicies() | ast_show.ShowMeasurements():
            return (RequiredPrivilege(ast.Privilege.READ, statement.database, extent=Extent.ANY_POLICY),)
        case _ if isinstance(statement, ast_show.FromStatement):
            own = RequiredPrivilege(ast.Privilege.READ, statement.database)
            return _on(Extent.ANY_POLICY, (own, *_sources(statement.sources, statement.database)))
        case _:
            return (ADMIN,)


def referenced_databases(statements: Iterable[ast.Statement], database: str) -> tuple[str, ...] | None:
    """Return every database that the statements refer to, including ``database``, the database of the request.

    Return None if a statement requires an administrator.
    """
    names = {database} if database else set()
    for statement in statements:
        for required in required_privileges(statement):
            if required.admin:
                return None
            names.add(required.database or database)
        if isinstance(statement, ast_show.ShowMeasurements) and statement.source and statement.source.database:
            names.add(statement.source.database)
    return tuple(sorted(names))


def _select(select: ast.Select, database: str | None = None) -> tuple[RequiredPrivilege, ...]:
    privileges = _sources(select.sources, database)
    if select.target is not None:
        privileges += (_on_policy(ast.Privilege.WRITE, select.target, database),)
    return _unique(privileges)


def _continuous_query(statement: ast.CreateContinuousQuery) -> tuple[RequiredPrivilege, ...]:
    own = RequiredPrivilege(ast.Privilege.READ, statement.database)
    return _on(Extent.DATABASE, (own, *_select(statement.source, statement.database)))


def _sources(sources: tuple[ast.Source, ...], database: str | None) -> tuple[RequiredPrivilege, ...]:
    privileges: tuple[RequiredPrivilege, ...] = ()
    for source in sources:
        if isinstance(source, ast.SubQuery):
            privileges += _select(source.statement, database)
        else:
            privileges += (_on_policy(ast.Privilege.READ, source, database),)
    return privileges


def _on_policy(privilege: ast.Privilege, source: ast.Measurement, database: str | None) -> RequiredPrivilege:
    return RequiredPrivilege(
        privilege, source.database or database, extent=Extent.POLICY, policy=source.retention_policy
    )


def _on(extent: Extent, privileges: tuple[RequiredPrivilege, ...]) -> tuple[RequiredPrivilege, ...]:
    return _unique(tuple(RequiredPrivilege(one.privilege, one.database, extent=extent) for one in privileges))


def _unique(privileges: tuple[RequiredPrivilege, ...]) -> tuple[RequiredPrivilege, ...]:
    return tuple(dict.fromkeys(privileges))
