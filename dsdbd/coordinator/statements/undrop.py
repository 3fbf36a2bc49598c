"""SHOW DROPPED, UNDROP, and DROP … NOW of an object that was dropped before."""

from __future__ import annotations

import asyncio
from typing import TYPE_CHECKING

import structlog

from dsdbd.coordinator.metadata_propagation import propagate_metadata
from dsdbd.coordinator.reads.read_options import ReadOptions
from dsdbd.coordinator.statements.context import rows_of, table_rows
from dsdbd.coordinator.statements.select_into import SelectInto
from dsdbd.coordinator.writes.field_types import split_fields
from dsdbd.errors import DSDBError, NotFound, RequestError
from dsdbd.influxql import ast
from dsdbd.influxql.format.expressions import to_text
from dsdbd.meta import commands, show_tables
from dsdbd.meta.results import Undropped
from dsdbd.meta.state import DroppedKind, lookups
from dsdbd.model.field_type import FieldType, key_for
from dsdbd.replication.transfer import file_client

if TYPE_CHECKING:
    from collections.abc import Iterator, Sequence

    from dsdbd.cluster.local_node import LocalNode
    from dsdbd.coordinator.statements.context import StatementContext
    from dsdbd.coordinator.writes.field_types import DroppedPoints
    from dsdbd.meta.state import DataNode, DroppedObject, MetaState
    from dsdbd.query import SeriesRows

log = structlog.get_logger("metadata")
UNDROPS = (ast.Undrop, ast.UndropDatabase, ast.UndropRetentionPolicy, ast.UndropShard)
"""The statements that ``undrop`` runs."""
_LATE_WRITES_S = 1.0
"""Writes that were sent by older metadata have arrived by then; most take milliseconds."""
_LEAST_KEEP_NS = 3600 * 10**9


def undrop_period_ns(node: LocalNode, *, now: bool) -> int:
    """How long an object that a statement drops now can be restored."""
    return 0 if now else int(node.config.data.keep_dropped_s * 1e9)


def free_command(statement: ast.Statement, state: MetaState) -> commands.FreeDropped | None:
    """The command that deletes the already dropped objects of a DROP … NOW for good; None where there are none."""
    found = _matching_entries(statement, state)
    return commands.FreeDropped(tuple(entry.id for entry in found)) if found else None


async def show_dropped(node: LocalNode) -> SeriesRows:
    """SHOW DROPPED, with the bytes on all nodes that answer."""
    state = node.metadata.state
    shards = [place.shard.id for entry in state.dropped for place in lookups.shards_of(entry.content)]
    sizes: dict[int, int] = {}
    if shards:
        for found in await asyncio.gather(*(_sizes_at(node, peer, shards) for peer in state.data_nodes)):
            for shard_id, size_bytes in found.items():
                sizes[shard_id] = sizes.get(shard_id, 0) + size_bytes
    return rows_of(show_tables.show_dropped(state, sizes))


async def _sizes_at(node: LocalNode, peer: DataNode, shards: Sequence[int]) -> dict[int, int]:
    try:
        return (await file_client.sizes_at(node.peers, peer.tcp_addr, shards)).sizes
    except DSDBError:
        return {}


async def undrop(statement: ast.Statement, context: StatementContext) -> list[SeriesRows]:
    """Restore the object that a statement of ``UNDROPS`` names; returns a table of notes where there are any.

    Agents create a dropped database again within seconds. The points written to it since are copied into the old one.
    """
    assert isinstance(statement, UNDROPS)
    node = context.node
    entry = _chosen(statement, node.metadata.state)
    beside = "" if statement.target else f"{_restored_name(entry)}_since_{entry.id}"
    result = await node.metadata.propose(commands.Undrop(entry.id, statement.target or "", beside))
    back = result.value
    assert isinstance(back, Undropped)
    log.info("dropped object restored", kind=entry.kind.value, name=lookups.dropped_name(entry), database=back.database)
    notes = []
    if back.lost:
        notes.append(f"shards {', '.join(map(str, back.lost))} are empty: their only copies were on nodes that left")
    if entry.kind in (DroppedKind.SHARD, DroppedKind.GROUPS):
        notes += await _register_fields(entry, back, context)
    if back.beside:
        notes.append(await _copy_back(entry, back, context))
    return [table_rows("", ("note",), [(text,) for text in notes])] if notes else []


def _restored_name(entry: DroppedObject) -> str:
    """The name that an object takes again: of a database, or else of a policy."""
    return entry.content.name if entry.kind is DroppedKind.DATABASE else next(iter(entry.content.policies))


async def _register_fields(entry: DroppedObject, back: Undropped, context: StatementContext) -> list[str]:
    """Add the fields of restored shards to the metadata, where deletes look for them; returns notes for the client.

    The metadata lacks these fields if the retention policy was dropped after the shards were.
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
                    types.setdefault(key_for(field, kind, types.get(field, kind)), kind)
    for fields in split_fields(lookups.unknown_fields(policy, stored)):
        await metadata.propose(commands.CreateFields(back.database, name, fields))
    shards = ", ".join(map(str, sorted(options.missing)))
    return [f"shards {shards} are restored, but none of their owners is reachable"] if shards else []


async def _copy_back(entry: DroppedObject, back: Undropped, context: StatementContext) -> str:
    """Copy the points of the object's replacement into it, then drop the replacement; returns a note for the client.

    The replacement stays where not all points could be copied. UNDROP can restore it as well.
    """
    node = context.node
    await propagate_metadata(node, context.services.detector)
    await asyncio.sleep(_LATE_WRITES_S)
    keeping_ns = max(undrop_period_ns(node, now=False), _LEAST_KEEP_NS)
    drop: commands.Command
    if entry.kind is DroppedKind.DATABASE:
        pairs = [(back.beside, name, name) for name in lookups.database(node.metadata.state, back.beside).policies]
        drop = commands.DropDatabase(back.beside, keeping_ns)
    else:
        pairs = [(back.database, back.beside, back.policies[0])]
        drop = commands.DropRetentionPolicy(back.database, back.beside, keeping_ns)
    written = 0
    refused_points: list[DroppedPoints] = []
    # A field may have another type now: its points are refused, and the others are still copied.
    copy = SelectInto(node, context.services.reader, context.services.writer, refused=refused_points)
    for select in [select for pair in pairs for select in _selects(node.metadata.state, *pair, back.database)]:
        try:
            written += await copy.run(
                select, database=back.database, now_ns=context.now_ns, cancelled=context.cancelled
            )
        except DSDBError as error:
            raise type(error)(
                f"{lookups.dropped_name(entry)} is back, but not all points written since the drop could be copied "
                f"into it: {error.message}; to copy them again: {to_text(select)}"
            ) from error
    refused = sum(points.count for points in refused_points)
    note = f"{written - refused} points written since the drop were copied into it"
    if refused:
        return f"{note}; {refused} were not, and are in {back.beside}: {refused_points[0].reason}"
    await node.metadata.propose(drop)
    return note


def _selects(state: MetaState, database: str, policy: str, target: str, into: str) -> Iterator[ast.Select]:
    """SELECT *::field INTO into.target.m FROM database.policy.m GROUP BY *, for each measurement m.

    One statement for each: within one a field has one type, and values of another would be left out.
    """
    for name in dict(lookups.policy(state, database, policy).schema.items()):
        yield ast.Select(
            fields=(ast.Field(ast.Wildcard(ast.WildcardKind.FIELD)),),
            sources=(ast.Measurement(name, database=database, retention_policy=policy),),
            target=ast.Measurement(name, database=into, retention_policy=target),
            dimensions=(ast.Wildcard(),),
        )


def _chosen(statement: ast.Statement, state: MetaState) -> DroppedObject:
    """The one dropped object that a statement means. Raises NotFound, RequestError."""
    found = _matching_entries(statement, state)
    if not found:
        raise NotFound(
            f"nothing to bring back for {to_text(statement)}: SHOW DROPPED lists what was dropped and is kept"
        )
    if len(found) > 1:
        ids = ", ".join(f"UNDROP {entry.id} (dropped {show_tables.time_text(entry.dropped_ns)})" for entry in found)
        raise RequestError(f"several dropped things have that name, choose one by its id: {ids}")
    return found[0]


def _matching_entries(statement: ast.Statement, state: MetaState) -> list[DroppedObject]:
    """The dropped objects that a statement names."""

    def matches(entry: DroppedObject) -> bool:
        content, kind = entry.content, entry.kind
        match statement:
            case ast.Undrop(dropped_id) | ast.DropDropped(dropped_id):
                return entry.id == dropped_id
            case ast.UndropDatabase(name) | ast.DropDatabase(name):
                return kind is DroppedKind.DATABASE and content.name == name
            case ast.UndropRetentionPolicy(name, database) | ast.DropRetentionPolicy(name, database):
                of_policy = kind in (DroppedKind.POLICY, DroppedKind.GROUPS)
                return of_policy and content.name == database and name in content.policies
            case ast.UndropShard(shard_id) | ast.DropShard(shard_id):
                return kind is DroppedKind.SHARD and next(lookups.shards_of(content)).shard.id == shard_id
        return False

    return [entry for entry in state.dropped if matches(entry)]
