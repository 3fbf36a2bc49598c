"""Decides which retention policies a statement refers to, given DBRP mappings and the privileges of a token.

The privilege checks and the execution of a statement must agree on this, so both use these functions.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

from msgspec.structs import replace

from dsdbd.errors import RequestError
from dsdbd.influxql import ast
from dsdbd.meta.state import Privilege, buckets, lookups
from dsdbd.meta.state.tokens import token_of

if TYPE_CHECKING:
    from dsdbd.meta.state import MetaState
    from dsdbd.meta.state.buckets import Place


def place_of(state: MetaState, database: str | None, policy: str | None, request: Place) -> Place:
    """Return the place of a source or target. The retention policy of the ``request`` applies only to its database."""
    database = database or request[0]
    return buckets.mapped(state, database, policy or (request[1] if database == request[0] else ""))


def with_real_names(state: MetaState, select: ast.Select, request: Place) -> ast.Select:
    """Replace the DBRP mappings in a query with their targets. A query without mappings is returned unchanged."""
    if not buckets.mappings(state):
        return select
    sources = tuple(
        ast.SubQuery(with_real_names(state, one.statement, request))
        if isinstance(one, ast.SubQuery)
        else _renamed(state, one, request)
        for one in select.sources
    )
    target = select.target and _renamed(state, select.target, request)
    is_same = (sources, target) == (select.sources, select.target)
    return select if is_same else replace(select, sources=sources, target=target)


def _renamed(state: MetaState, source: ast.Measurement, request: Place) -> ast.Measurement:
    database, policy = place_of(state, source.database, source.retention_policy, request)
    if (source.database or request[0]) not in buckets.mappings(state):
        return source
    return replace(source, database=database, retention_policy=policy or source.retention_policy)


def require_real_names(state: MetaState, database: str, policy: str, *, covers_database: bool = False) -> None:
    """Raise RequestError if a statement that ignores DBRP mappings would affect other points than a query reads."""
    place = buckets.mapped(state, database, policy)
    if place == (database, policy) or (covers_database and place[0] == database):
        return
    own = lookups.find_policy(state, database, policy or None)
    if own is None or place != (database, own.name):
        raise RequestError(
            f"{'.'.join(filter(None, (database, policy)))} is a DBRP mapping of {'.'.join(place)}, and this statement "
            "does not follow mappings; specify the real database and retention policy (see SHOW BUCKETS)"
        )


def place_of_delete(state: MetaState, user: str | None, request: Place) -> tuple[str, str | None]:
    """Return the database of a delete, and its retention policy, which is None for all of them.

    As in InfluxDB 2.x, a delete affects only one bucket if the request names a mapping or the token is that narrow.
    """
    place = buckets.mapped(state, *request)
    is_narrow = token_of(state, user) is not None and not lookups.has_privilege(
        state, user or "", request[0], Privilege.ALL
    )
    return place if is_narrow or place != request else (request[0], None)


def readable_places(state: MetaState, user: str | None, database: str) -> dict[str, Place]:
    """Return the retention policies that a user may read, by their names in a real or mapped database."""
    return {
        name: place
        for name, place in buckets.places_in(state, database).items()
        if user is None or lookups.has_privilege(state, user, place[0], Privilege.READ, place[1])
    }
