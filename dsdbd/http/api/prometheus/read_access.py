"""Checks that a user may read the database of a Prometheus query or remote read."""

from __future__ import annotations

from typing import TYPE_CHECKING

from dsdbd.errors import Forbidden, NotFound
from dsdbd.meta.state import buckets, lookups

if TYPE_CHECKING:
    from dsdbd.cluster.local_node import LocalNode
    from dsdbd.cluster.metadata_catch_up import MetadataCatchUp
    from dsdbd.http.auth.request_authorizer import RequestAuthorizer
    from dsdbd.meta.state import RetentionPolicy


async def readable_policy(
    node: LocalNode, auth: RequestAuthorizer, catch_up: MetadataCatchUp, user: str | None, database: str, name: str
) -> tuple[str, RetentionPolicy]:
    """Return the real database and its retention policy, refreshing the metadata if that is not known locally.

    Raises Forbidden and NotFound.
    """
    database, name = buckets.mapped(node.metadata.state, database, name)
    await auth.confirm_read(user, database, name)
    if not auth.may_read(user, database, name):
        raise Forbidden(
            f'permission denied for database "{database}": {user or "an anonymous user"} does not have the READ '
            "privilege"
        )
    try:
        return database, lookups.policy(node.metadata.state, database, name)
    except NotFound:
        if not await catch_up.newer():
            raise
        return database, lookups.policy(node.metadata.state, database, name)
