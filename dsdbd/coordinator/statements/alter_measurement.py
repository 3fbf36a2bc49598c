"""ALTER MEASUREMENT … RENAME TO: copies the points to the new name, then deletes the originals.

The copies and the delete use a version that is chosen in advance. Points that clients write during the rename therefore
have newer versions and are unaffected, and every point exists under at least one name at all times.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

import structlog
from msgspec.structs import replace

from dsdbd.coordinator.reads.read_options import ReadLevel, ReadOptions
from dsdbd.coordinator.statements.select_into import SelectInto
from dsdbd.coordinator.writes.delete_targets import DeleteTargets
from dsdbd.coordinator.writes.field_types import split_fields
from dsdbd.errors import DSDBError, NotFound, RequestError
from dsdbd.influxql import ast
from dsdbd.meta.commands import CreateFields, DropMeasurementSchema
from dsdbd.meta.state import lookups
from dsdbd.model.field_type import FieldType, field_of
from dsdbd.model.metric_storage import is_marker
from dsdbd.query import MAX_NS, MIN_NS, Deletion

if TYPE_CHECKING:
    from collections.abc import Mapping

    from dsdbd.coordinator.statements.context import StatementContext
    from dsdbd.meta.state.meta_state import RetentionPolicy

log = structlog.get_logger("query")


async def alter_measurement(statement: ast.AlterMeasurement, context: StatementContext) -> None:
    """Rename a measurement in every retention policy of the database.

    A Prometheus metric also stores its name in the tag ``__name__``, which is renamed together with the measurement.

    Raises NotFound, RequestError, or any error of a SELECT, a write or a DELETE. If copying fails, all points remain
    intact under the old name.
    """
    database = context.database_or(None)
    if not statement.new_name:
        raise RequestError("the new measurement name must not be empty")
    version = await context.services.deleter.choose_version()
    owner = lookups.database(context.node.metadata.state, database)
    targets = DeleteTargets(context.services.reader, owner, context.cancelled)
    policies = list(owner.policies.values())
    concerned = await targets.policies_with(statement.name, policies)
    with_new_name = await targets.policies_with(statement.new_name, policies)
    # Read from all owners: the originals are deleted, so a point that exists on only one replica would be lost.
    with context.cancelled.reading(ReadOptions(ReadLevel.ALL)):
        if not await _has_points(statement.name, concerned, context):
            raise NotFound(f'measurement not found: "{statement.name}"')
        if await _has_points(statement.new_name, with_new_name, context):
            raise RequestError(f'measurement "{statement.new_name}" already has points; nothing was renamed')
        await _copy(statement, concerned, version, context)
    for policy in concerned:
        await _register_unused_fields(statement, policy, context)
        await context.services.deleter.delete_older(policy, Deletion(statement.name, None, MIN_NS, MAX_NS), version)
    # Keep the field types if clients are still writing to the old name, or if UNDROP can restore points under it.
    is_restorable = any(lookups.restorable_policies(context.node.metadata.state, database))
    if not is_restorable and not await _has_points(statement.name, concerned, context):
        await context.node.metadata.propose(DropMeasurementSchema(database, statement.name))


async def _register_unused_fields(
    statement: ast.AlterMeasurement, policy: RetentionPolicy, context: StatementContext
) -> None:
    """Register all fields of a renamed measurement under its new name, including fields that have no values.

    Otherwise, DELETE would treat those fields as tags.
    """
    metadata, database = context.node.metadata, context.database_or(None)
    fields = {key: kind for key, kind in (policy.schema.get(statement.name) or {}).items() if field_of(key) == key}
    current = lookups.policy(metadata.state, database, policy.name)
    for unknown in split_fields(lookups.unknown_fields(current, {statement.new_name: fields})):
        await metadata.propose(CreateFields(database, policy.name, unknown))


async def _has_points(name: str, policies: list[RetentionPolicy], context: StatementContext) -> bool:
    """Return True if a measurement has any point in these retention policies, even one that has only markers."""
    reader = context.services.reader
    for policy in policies:
        source = ast.Measurement(name, database=context.database_or(None), retention_policy=policy.name)
        first = ast.Select((ast.Field(ast.Wildcard()),), (source,), limit=1)
        schemas = await reader.schemas(first, context.now_ns, context.cancelled)
        fields = [key for by_name in schemas.values() for schema in by_name.values() for key in schema.fields]
        markers = [ast.Field(ast.VarRef(key, "field")) for key in fields if is_marker(key)]
        first = replace(first, fields=(*first.fields, *markers))
        parts = await reader.select(first, context.now_ns, context.cancelled)
        if any([len(part) async for part in parts]):
            return True
    return False


def _columns(types: Mapping[str, FieldType]) -> list[ast.Expr]:
    """Return the select lists that together read every value of a measurement.

    Concurrent writes can give a field two types in one shard group, of which ``*`` returns only one. The casts read
    the other type, so that the rename fails with a type conflict instead of losing values.
    """
    changed = {field_of(key) for key in types if field_of(key) != key}
    casts = [
        ast.VarRef(field_of(key), kind.value)
        for key, kind in types.items()
        if field_of(key) in changed and kind in (FieldType.STRING, FieldType.BOOLEAN)
    ]
    return [ast.Wildcard(), *casts]


async def _copy(
    statement: ast.AlterMeasurement, policies: list[RetentionPolicy], version: int, context: StatementContext
) -> None:
    """Copy a renamed measurement's points to the new name in each retention policy. On failure, delete the copies."""
    database = context.database_or(None)
    copier = SelectInto(
        context.node, context.services.reader, context.services.writer, as_of=version, renames_metric=True
    )
    try:
        for policy in policies:
            for column in _columns(policy.schema.get(statement.name) or {}):
                select = ast.Select(
                    (ast.Field(column),),
                    (ast.Measurement(statement.name, database=database, retention_policy=policy.name),),
                    target=ast.Measurement(statement.new_name, database=database, retention_policy=policy.name),
                    dimensions=(ast.Wildcard(),),
                )
                await copier.run(select, database=database, now_ns=context.now_ns, cancelled=context.cancelled)
    except BaseException:
        for policy in policies:
            # Only the copies have this version, so newer points that clients wrote under the new name are preserved.
            try:
                await context.services.deleter.delete_older(
                    policy, Deletion(statement.new_name, None, MIN_NS, MAX_NS), version + 1
                )
            except DSDBError as error:
                log.warning(
                    "copies of a renaming that failed are left", measurement=statement.new_name, reason=error.message
                )
        raise
