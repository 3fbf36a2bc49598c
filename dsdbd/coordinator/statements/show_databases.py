"""Lists the databases, retention policies and buckets that a user may see.

A DBRP mapping is a second name for the same points. It is listed only where clients of InfluxDB 2.x expect it, so that
a program that copies everything does not copy those points twice.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

from msgspec.structs import replace

from dsdbd.coordinator.statements.places import readable_places
from dsdbd.coordinator.statements.users import is_administrator
from dsdbd.influxql import ast, to_text
from dsdbd.meta import show_tables
from dsdbd.meta.state import Bucket, Database, buckets, lookups
from dsdbd.meta.state.tokens import token_of

if TYPE_CHECKING:
    from dsdbd.coordinator.statements.context import StatementContext
    from dsdbd.meta.state import MetaState


def visible_databases(state: MetaState, user: str | None) -> list[str]:
    """Return the databases on which a user has a privilege, or in which a token may read."""
    if user is None or is_administrator(state, user):
        return list(state.databases)
    if (known := state.users.get(user)) is not None:
        return [name for name in state.databases if known.privileges.get(name)]
    return [name for name in state.databases if lookups.may_read_part(state, user, name)]


def show_databases(context: StatementContext) -> show_tables.Table:
    """Return the result of SHOW DATABASES."""
    state, user = context.node.metadata.state, context.user
    names = visible_databases(state, user)
    if _lists_mappings(context):
        names += [name for name in buckets.mappings(state) if name not in names and readable_places(state, user, name)]
    return show_tables.show_databases(names)


def show_retention_policies(context: StatementContext, name: str) -> show_tables.Table:
    """Return the result of SHOW RETENTION POLICIES. Raises NotFound."""
    state = context.node.metadata.state
    places = readable_places(state, context.user, name)
    is_mapped = name in buckets.mappings(state) and (name not in state.databases or _lists_mappings(context))
    if not is_mapped:
        owner = lookups.database(state, name)
        own = {key: one for key, one in owner.policies.items() if key in places}
        return show_tables.show_retention_policies(replace(owner, policies=own))
    policies = {key: replace(lookups.policy(state, *place), name=key) for key, place in places.items()}
    mappings = (one for _, named in buckets.all_buckets(state) for one in named.mappings)
    default = next((one.policy for one in mappings if one.is_default and one.database == name), None)
    owner = state.databases.get(name, Database(name))
    return show_tables.show_retention_policies(
        replace(owner, policies=policies, default_rp=default or owner.default_rp)
    )


def show_buckets(context: StatementContext) -> show_tables.Table:
    """Return the names under which clients of InfluxDB 2.x see each retention policy that the user may read."""
    state = context.node.metadata.state
    rows: list[tuple[show_tables.Cell, ...]] = []
    for database in state.databases.values():
        readable = readable_places(state, context.user, database.name)
        for policy in (one for one in database.policies.values() if one.name in readable):
            path = f"{database.name}/{policy.name}"
            named = policy.bucket or Bucket(path)
            mappings = ", ".join(
                to_text(ast.BucketMapping(one.database, one.policy, one.is_default)) for one in named.mappings
            )
            organization = named.organization, named.organization_id
            rows.append((named.name, named.id or path, database.name, policy.name, *organization, mappings))
    columns = ("name", "id", "database", "retentionPolicy", "organization", "organizationId", "mappings")
    return show_tables.Table("", columns, rows)


def _lists_mappings(context: StatementContext) -> bool:
    is_token = token_of(context.node.metadata.state, context.user) is not None
    return is_token and not context.cancelled.options.lists_markers
