"""Decides which statements a user may see, because the text of a statement reveals names and values.

Administrators see every statement, and users see their own. An InfluxQL statement is also visible to users who may read
every database that it refers to. The node that runs a statement reports these databases from the syntax tree, so the
reported text, which may be SQL or truncated, is never parsed.
"""

from __future__ import annotations

import functools
from typing import TYPE_CHECKING

from msgspec.structs import replace

from dsdbd.coordinator.statements.users import is_administrator
from dsdbd.errors import RequestError
from dsdbd.influxql import parse
from dsdbd.influxql.privileges import referenced_databases
from dsdbd.meta.state import Privilege, lookups

if TYPE_CHECKING:
    from dsdbd.cluster.membership.messages import QueryActivity
    from dsdbd.meta.state import MetaState

_NOT_INFLUXQL = "\n/**/;(private)"
"""A suffix that makes any query text invalid InfluxQL, even text that ends inside a comment.

Nodes of version 0.2.0 or earlier hide a query that they cannot parse, so the suffix keeps a query private.
"""


def may_see_query(state: MetaState, user: str | None, query: QueryActivity) -> bool:
    """Return whether a user may see a running query. ``user`` is None if authentication is disabled."""
    if user is None or is_administrator(state, user) or user == query.user:
        return True
    return _may_read_all(state, user, query.databases)


def may_see_continuous_query(state: MetaState, user: str | None, text: str, database: str) -> bool:
    """Return whether a user may see the stored definition of a continuous query."""
    if user is None or is_administrator(state, user):
        return True
    return _may_read_all(state, user, _databases_of_definition(text, database))


def for_older_node(query: QueryActivity) -> QueryActivity:
    """Return the query in a form that is safe to send to a node of version 0.2.0 or earlier.

    Such a node parses the text as InfluxQL to decide who may see it, and hides a text that it cannot parse.
    """
    if query.databases is not None and not query.text.endswith("…"):
        return query
    return replace(query, text=query.text + _NOT_INFLUXQL)


def _may_read_all(state: MetaState, user: str, databases: tuple[str, ...] | None) -> bool:
    return databases is not None and all(lookups.has_privilege(state, user, name, Privilege.READ) for name in databases)


@functools.lru_cache(maxsize=1024)
def _databases_of_definition(text: str, database: str) -> tuple[str, ...] | None:
    try:
        return referenced_databases(parse(text), database)
    except RequestError:
        return None
