"""SHOW DROPPED, UNDROP, and DROP … NOW for objects that have already been dropped."""

from __future__ import annotations

import asyncio
from typing import TYPE_CHECKING

import structlog
from msgspec.structs import replace

from dsdbd.coordinator.metadata_propagation import propagate_metadata
from dsdbd.coordinator.reads.read_options import ReadOptions
from dsdbd.coordinator.statements.context import rows_of, table_rows
from dsdbd.coordinator.statements.copy_check import CopyCheck, stored_fields
from dsdbd.coordinator.statements.select_into import SelectInto
from dsdbd.coordinator.writes.field_types import DroppedPoints, split_fields
from dsdbd.errors import DSDBError, MetaRejected, NotFound, PartialWrite, RequestError
from dsdbd.influxql import ast
from dsdbd.influxql.format.expressions import to_text
from dsdbd.meta import commands, show_tables
from dsdbd.meta.refusals import NO_DATABASE_CODE
from dsdbd.meta.results import Undropped
from dsdbd.meta.state import DroppedKind, lookups
from dsdbd.meta.state.size_limits import size_limits
from dsdbd.model.field_type import FieldType, key_for
from dsdbd.model.summary_fields import field_of_state
from dsdbd.replication.transfer import file_client
from dsdbd.text.counts import quantity
from dsdbd.text.sizes import size_literal
from dsdbd.text.times import time_text

if TYPE_CHECKING:
    from collections.abc import Iterator, Sequence

    from dsdbd.cluster.local_node import LocalNode
    from dsdbd.coordinator.statements.context import StatementContext
    from dsdbd.meta.state import DataNode, DroppedObject, MetaState
    from dsdbd.query import SeriesRows

log = structlog.get_logger("metadata")
UNDROPS = (ast.Undrop, ast.UndropDatabase, ast.UndropRetentionPolicy, ast.UndropShard)
"""The types of the UNDROP statements."""
_LATE_WRITES_S = 1.0
"""How long UNDROP waits for in-flight writes that were routed with older metadata before it copies points.

Most writes take milliseconds.
"""
_MAX_NAMED_FIELDS = 5
_MIN_UNDROP_PERIOD_NS = 3600 * 10**9


def undrop_period_ns(node: LocalNode, *, now: bool) -> int:
    """Return how long a newly dropped object remains restorable, which is 0 for DROP … NOW."""
    return 0 if now else int(node.config.data.keep_dropped_s * 1e9)


def free_command(statement: ast.Statement, state: MetaState) -> commands.FreeDropped | None:
    """Return the command that purges the already dropped objects matching a DROP … NOW, or None if none match.

    Raises RequestError for a shard that can only be purged together with other data.
    """
    found = [entry for entry in lookups.restorable_objects(state) if _is_purged(entry, statement)]
    return commands.FreeDropped(tuple(entry.id for entry in found)) if found else None


def _is_purged(entry: DroppedObject, statement: ast.Statement) -> bool:
    content = entry.content
    match statement:
        case ast.DropDropped(dropped_id):
            return entry.id == dropped_id
        case ast.DropDatabase(name):
            return content.name == name
        case ast.DropRetentionPolicy(name, database):
            return entry.kind is not DroppedKind.DATABASE and content.name == database and name in content.policies
        case ast.DropShard(shard_id):
            shards = [place.shard.id for place in lookups.shards_of(content)]
            if shard_id in shards and (len(shards) > 1 or entry.kind in (DroppedKind.DATABASE, DroppedKind.POLICY)):
                raise RequestError(
                    f"nothing was deleted: shard {shard_id} is part of dropped object {entry.id}, which can only be "
                    "purged as a whole; see SHOW DROPPED"
                )
            return shard_id in shards
    return False


async def show_dropped(node: LocalNode) -> SeriesRows:
    """Return the SHOW DROPPED table, with sizes summed over all reachable nodes."""
    state = node.metadata.state
    shards = [place.shard.id for entry in state.dropped for place in lookups.shards_of(entry.content)]
    table = show_tables.show_dropped(state, await shard_sizes(node, shards))
    return replace(rows_of(table), omits_empty_values=False)


async def shard_sizes(node: LocalNode, shards: Sequence[int]) -> dict[int, int]:
    """Return the size of each shard in bytes, summed over its reachable replicas."""
    state = node.metadata.state
    sizes: dict[int, int] = {}
    if shards:
        for found in await asyncio.gather(*(_sizes_at(node, peer, shards) for peer in state.data_nodes)):
            for shard_id, size_bytes in found.items():
                sizes[shard_id] = sizes.get(shard_id, 0) + size_bytes
    return sizes


async def _sizes_at(node: LocalNode, peer: DataNode, shards: Sequence[int]) -> dict[int, int]:
    try:
        return (await file_client.sizes_at(node.peers, peer.tcp_addr, shards)).sizes
    except DSDBError:
        return {}


async def undrop(statement: ast.Statement, context: StatementContext) -> list[SeriesRows]:
    """Restore the dropped object that an UNDROP statement specifies, and return a table of notes, if any.

    Agents often recreate a dropped database within seconds. Points written to the recreated database are copied into
    the restored database.
    """
    assert isinstance(statement, UNDROPS)
    node = context.node
    entry = _chosen(statement, node.metadata.state)
    if entry.kind is DroppedKind.RAW_POINTS and not statement.target:
        await _require_intact(entry, context)
    beside = "" if statement.target else f"{_restored_name(entry)}_since_{entry.id}"
    earlier = node.metadata.state
    try:
        result = await node.metadata.propose(commands.Undrop(entry.id, statement.target or "", beside))
    except MetaRejected as error:
        if error.refusal == NO_DATABASE_CODE:
            raise MetaRejected(f"{error.message}; restore or create a database with that name first") from error
        raise
    back = result.value
    assert isinstance(back, Undropped)
    log.info("dropped object restored", kind=entry.kind.value, name=lookups.dropped_name(entry), database=back.database)
    notes = []
    if back.lost:
        notes.append(
            f"shards {', '.join(map(str, back.lost))} are empty: their only replicas were on nodes that have left "
            "the cluster"
        )
    if entry.kind in (DroppedKind.SHARD, DroppedKind.GROUPS, DroppedKind.RAW_POINTS):
        notes += await _register_fields(entry, back, context)
    if entry.kind is DroppedKind.RAW_POINTS and not statement.target:
        await propagate_metadata(node, context.services.detector)
        notes.append(f"downsampling is now off for {lookups.dropped_name(entry)}, so that the raw points are kept")
    notes += _size_notes(earlier, node.metadata.state, back)
    if back.beside:
        notes.append(await _copy_back(entry, back, context))
    return [table_rows("", ("note",), [(text,) for text in notes])] if notes else []


def _size_notes(before: MetaState, after: MetaState, back: Undropped) -> Iterator[str]:
    """Name the size limits that may delete the restored points, or that UNDROP has removed."""
    for name in back.policies:
        if limit_bytes := size_limits(after).get((back.database, name)):
            yield (
                f"{back.database}.{name} has MAX SIZE {size_literal(limit_bytes)}; if it now exceeds that, its oldest "
                "shard groups move to SHOW DROPPED"
            )
        elif (back.database, name) in size_limits(before):
            yield f"MAX SIZE is now off for {back.database}.{name}, so that the restored points are kept"


async def _require_intact(entry: DroppedObject, context: StatementContext) -> None:
    """Raise RequestError if raw points that would replace their summaries are incomplete or unreadable."""
    options = ReadOptions(allows_partial=True, allows_stale=True)
    with context.cancelled.reading(options):
        places = tuple(place for place in lookups.shards_of(entry.content) if place.shard.owners)
        await context.services.reader.shard_schemas(places, None, context.cancelled)
    if options.lacks_lost_points or options.missing:
        problem = "cannot be read" if options.missing else "are in a lost or corrupt file"
        raise RequestError(
            f"nothing was restored: some of the raw points {problem}, so their summaries may be "
            f"the only copy; see `dsdb status`, or keep the summaries with UNDROP {entry.id} AS <new name>"
        )


def _restored_name(entry: DroppedObject) -> str:
    """Return the database or retention policy name that a dropped object has once it is restored."""
    return entry.content.name if entry.kind is DroppedKind.DATABASE else next(iter(entry.content.policies))


async def _register_fields(entry: DroppedObject, back: Undropped, context: StatementContext) -> list[str]:
    """Register the fields of restored shards in the metadata, and return any notes for the client.

    Deletes rely on this registration. The fields are missing from the metadata if the shards were dropped before their
    retention policy.
    """
    metadata, name = context.node.metadata, back.policies[0]
    restored = {place.shard.id for place in lookups.shards_of(entry.content)}
    owner, policy = lookups.database(metadata.state, back.database), lookups.policy(metadata.state, back.database, name)
    stored: dict[str, dict[str, FieldType]] = {}
    options = ReadOptions(allows_partial=True)
    with context.cancelled.reading(options):
        for group in policy.shard_groups:
            places = tuple(lookups.ShardPlace(owner, policy, group, one) for one in group.shards if one.id in restored)
            schemas = await context.services.reader.shard_schemas(places, None, context.cancelled)
            for measurement, schema in schemas.items():
                types = stored.setdefault(measurement, dict(policy.schema.get(measurement) or {}))
                for field, kind in schema.fields.items():
                    if field_of_state(field) is None:
                        types.setdefault(key_for(field, kind, types.get(field, kind)), kind)
    # A schema has only one type for each field.
    with context.cancelled.reading(ReadOptions(allows_partial=True)):
        listed = await stored_fields(context, back.database, name)
    for measurement, types in stored.items():
        for field, type_name in listed.get(measurement, ()):
            if field in types:
                types.setdefault(key_for(field, FieldType(type_name), types[field]), FieldType(type_name))
    for fields in split_fields(lookups.unknown_fields(policy, stored)):
        await metadata.propose(commands.CreateFields(back.database, name, fields))
    shards = ", ".join(map(str, sorted(options.missing)))
    return [f"shards {shards} are restored, but none of their owners is reachable"] if shards else []


async def _copy_back(entry: DroppedObject, back: Undropped, context: StatementContext) -> str:
    """Finish an UNDROP of a database or retention policy whose name was reused after the DROP.

    The points written under the reused name are copied into the restored data. The newer database or retention policy
    is dropped once the copy has been verified; it can itself be restored with UNDROP. Returns a message for the client.
    Raises DSDBError, and drops nothing, if any value is missing or the copy cannot be verified.
    """
    node = context.node
    await propagate_metadata(node, context.services.detector)
    await asyncio.sleep(_LATE_WRITES_S)
    keeping_ns = max(undrop_period_ns(node, now=False), _MIN_UNDROP_PERIOD_NS)
    drop: commands.Command
    if entry.kind is DroppedKind.DATABASE:
        pairs = [(back.beside, name, name) for name in lookups.database(node.metadata.state, back.beside).policies]
        drop = commands.DropDatabase(back.beside, keeping_ns)
    else:
        pairs = [(back.database, back.beside, back.policies[0])]
        drop = commands.DropRetentionPolicy(back.database, back.beside, keeping_ns)
    places = [
        (
            ast.Measurement(database=database, retention_policy=policy),
            ast.Measurement(database=back.database, retention_policy=target),
        )
        for database, policy, target in pairs
    ]
    written, problems = 0, []
    try:
        for source, target in places:
            count, problem = await _copy_policy(source, target, context)
            written += count
            problems += [problem] if problem else []
    except DSDBError as error:
        raise type(error)(_not_copied(entry, back, places, error.message)) from error
    if problems:
        raise PartialWrite(_not_copied(entry, back, places, "; ".join(problems)))
    await node.metadata.propose(drop)
    return (
        f"{quantity(written, 'point')} written since the drop {'was' if written == 1 else 'were'} copied into the "
        f"restored {'database' if entry.kind is DroppedKind.DATABASE else 'retention policy'}"
    )


async def _copy_policy(source: ast.Measurement, target: ast.Measurement, context: StatementContext) -> tuple[int, str]:
    """Copy and verify the points of a retention policy. Return their number, and what is missing, if anything."""
    node, services, cancelled = context.node, context.services, context.cancelled
    for attempt in range(2):
        # A delayed write may have reached the source after the copy, or the copy may not have reached every replica.
        await asyncio.sleep(attempt * _LATE_WRITES_S)
        written, refused = 0, list[DroppedPoints]()
        # Points with conflicting types are rejected, and the remaining points are still copied.
        copy = SelectInto(node, services.reader, services.writer, refused=refused)
        policy = lookups.policy(node.metadata.state, source.database or "", source.retention_policy or "")
        with cancelled.reading(ReadOptions(level=None, allows_stale=False)):
            for name in dict(policy.schema.items()):
                select = _select(replace(source, name=name), replace(target, name=name))
                written += await copy.run(select, database="", now_ns=context.now_ns, cancelled=cancelled)
        missing = await CopyCheck(context, source, target).missing()
        if refused or not missing:
            break
    problems = [refused[0].reason] if refused else []
    if missing:
        more = len(missing) - _MAX_NAMED_FIELDS
        named = ", ".join(missing[:_MAX_NAMED_FIELDS]) + (f" and values of {more} more fields" if more > 0 else "")
        problems.append(f'retention policy "{target.retention_policy}" lacks {named}')
    return written, "; ".join(problems)


def _not_copied(
    entry: DroppedObject, back: Undropped, places: Sequence[tuple[ast.Measurement, ast.Measurement]], reason: str
) -> str:
    """Return the error message for an UNDROP whose copy is incomplete or could not be verified."""
    selects = (_select(replace(source, regex=ast.RegexLiteral(".*")), target) for source, target in places)
    return (
        f"{lookups.dropped_name(entry)} was restored, but some points written since the drop may not have been copied "
        f"into it, so all of them remain in {back.beside}: {reason}; to retry the copy, run: "
        + "; ".join(map(to_text, selects))
    )


def _select(source: ast.Measurement, target: ast.Measurement) -> ast.Select:
    """Return ``SELECT *::field INTO target FROM source GROUP BY *``."""
    fields = (ast.Field(ast.Wildcard(ast.WildcardKind.FIELD)),)
    return ast.Select(fields=fields, sources=(source,), target=target, dimensions=(ast.Wildcard(),))


def _chosen(statement: ast.Statement, state: MetaState) -> DroppedObject:
    """Return the single dropped object that a statement refers to. Raises NotFound or RequestError."""
    found = _matching_entries(statement, state)
    if not found:
        raise NotFound(
            f"nothing to restore for {to_text(statement)}: SHOW DROPPED lists the objects that can be restored"
        )
    # Downsampling drops raw points routinely, so any other match is more likely to be meant.
    if any(entry.kind is not DroppedKind.RAW_POINTS for entry in found):
        found = [entry for entry in found if entry.kind is not DroppedKind.RAW_POINTS]
    if len(found) > 1:
        ids = ", ".join(f"UNDROP {entry.id} (dropped {time_text(entry.dropped_ns)})" for entry in found)
        raise RequestError(f"several dropped objects have that name; choose one by its ID: {ids}")
    return found[0]


def _matching_entries(statement: ast.Statement, state: MetaState) -> list[DroppedObject]:
    """Return the dropped objects that match a statement."""

    def matches(entry: DroppedObject) -> bool:
        content, kind = entry.content, entry.kind
        match statement:
            case ast.Undrop(dropped_id):
                return entry.id == dropped_id
            case ast.UndropDatabase(name):
                return kind is DroppedKind.DATABASE and content.name == name
            case ast.UndropRetentionPolicy(name, database):
                of_policy = kind in (DroppedKind.POLICY, DroppedKind.GROUPS, DroppedKind.RAW_POINTS)
                return of_policy and content.name == database and name in content.policies
            case ast.UndropShard(shard_id):
                return kind is DroppedKind.SHARD and next(lookups.shards_of(content)).shard.id == shard_id
        return False

    return [entry for entry in lookups.restorable_objects(state) if matches(entry)]
