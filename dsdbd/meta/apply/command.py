"""The state machine: ``apply(state, index, envelope) -> (state, result)``, pure and total.

Every node applies the same entries in the same order. Any entry, however malformed, must therefore produce the same
state and result on all nodes and must not crash them. An undecodable or rejected command produces an error result and
changes no object.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Any

from msgspec.structs import replace

from dsdbd.limits import REQUEST_DEDUPE_CHUNK_BYTES, REQUEST_DEDUPE_ENTRIES
from dsdbd.meta import commands
from dsdbd.meta.apply import (
    backups,
    buckets,
    databases,
    downsampling,
    dropped,
    group_ends,
    imports,
    missed_windows,
    moves,
    nodes,
    open_join,
    rewrites,
    schema,
    schema_changes,
    shards,
    tokens,
    undrop,
    users,
)
from dsdbd.meta.apply.handler import Context
from dsdbd.meta.envelope import decode_envelope
from dsdbd.meta.refusals import Refusal
from dsdbd.meta.results import Failure, Result, encode_result
from dsdbd.meta.state import RecentResults
from dsdbd.meta.state.lineage import next_checksum

if TYPE_CHECKING:
    from collections.abc import Callable

    from dsdbd.meta.apply.handler import Applied
    from dsdbd.meta.envelope import Envelope
    from dsdbd.meta.state import MetaState

    Handler = Callable[[MetaState, Any, Context], Applied]

_RESULT_CHUNKS = 100
_RESULTS_PER_CHUNK = REQUEST_DEDUPE_ENTRIES // _RESULT_CHUNKS

HANDLERS: dict[type, Handler] = {
    commands.InitCluster: nodes.init_cluster,
    commands.RaiseFeatureLevel: nodes.raise_feature_level,
    commands.CreateMetaNode: nodes.create_meta_node,
    commands.CreateDataNode: nodes.create_data_node,
    commands.CreateProcess: nodes.create_process,
    commands.SetProcesses: nodes.set_processes,
    commands.UpdateMetaNode: nodes.update_meta_node,
    commands.UpdateDataNode: nodes.update_data_node,
    commands.DropMetaNode: nodes.drop_meta_node,
    commands.DropDataNode: nodes.drop_data_node,
    commands.SetDraining: nodes.set_draining,
    commands.SetBalancing: moves.set_balancing,
    commands.SetZone: nodes.set_zone,
    commands.PauseNode: nodes.pause_node,
    commands.CreateQueryNode: nodes.create_query_node,
    commands.CreateDatabase: databases.create_database,
    commands.UpdateDatabase: databases.update_database,
    commands.DropDatabase: databases.drop_database,
    commands.CreateRetentionPolicy: databases.create_retention_policy,
    commands.UpdateRetentionPolicy: databases.update_retention_policy,
    commands.RaiseReplication: databases.raise_replication,
    commands.SetDefaultRetentionPolicy: databases.set_default_retention_policy,
    commands.DropRetentionPolicy: databases.drop_retention_policy,
    commands.SetBucket: buckets.set_bucket,
    commands.CreateBucket: databases.create_bucket,
    commands.CreateShardGroups: shards.create_shard_groups,
    commands.PrepareSuccessor: group_ends.prepare_successor,
    commands.HoldWrites: group_ends.hold_writes,
    commands.EndShardGroup: group_ends.end_shard_group,
    commands.DeleteShardGroup: shards.delete_shard_group,
    commands.StartDownsampling: downsampling.start_downsampling,
    commands.FinishDownsampling: downsampling.finish_downsampling,
    commands.CreateDownsampledGroup: downsampling.create_downsampled_group,
    commands.AnnounceSummaries: downsampling.announce_summaries,
    commands.RevertDownsampling: downsampling.revert_downsampling,
    commands.PruneShardGroups: shards.prune_shard_groups,
    commands.DropShard: shards.drop_shard,
    commands.Undrop: undrop.undrop,
    commands.FreeDropped: dropped.free_dropped,
    commands.AddShardOwner: shards.add_shard_owner,
    commands.RemoveShardOwner: shards.remove_shard_owner,
    commands.BeginMoves: moves.begin_moves,
    commands.CompleteMove: moves.complete_move,
    commands.CancelMoves: moves.cancel_moves,
    commands.CreateFields: schema.create_fields,
    commands.DescribeMetrics: schema.describe_metrics,
    commands.DropMeasurementSchema: schema.drop_measurement_schema,
    commands.RecordSchemaChange: schema_changes.record_schema_change,
    commands.RecordDrop: rewrites.record_drop,
    commands.CreateContinuousQuery: schema.create_continuous_query,
    commands.DropContinuousQuery: schema.drop_continuous_query,
    commands.RecordContinuousQueryRuns: schema.record_continuous_query_runs,
    commands.RecordMissedWindows: missed_windows.record,
    commands.RecordBackfill: missed_windows.record,
    commands.RecordPruning: missed_windows.record_pruning,
    commands.CreateSubscription: schema.create_subscription,
    commands.DropSubscription: schema.drop_subscription,
    commands.CreateUser: users.create_user,
    commands.UpdateUser: users.update_user,
    commands.DropUser: users.drop_user,
    commands.SetPrivilege: users.set_privilege,
    commands.RevokePrivilege: users.revoke_privilege,
    commands.SetAdminPrivilege: users.set_admin_privilege,
    commands.ReplaceHash: users.replace_hash,
    commands.CreateToken: tokens.create_token,
    commands.SetTokenDisabled: tokens.set_token_disabled,
    commands.ChangeTokenPrivilege: tokens.change_token_privilege,
    commands.DropToken: tokens.drop_token,
    commands.RememberImports: imports.remember_imports,
    commands.DeclareAuthentication: users.declare_authentication,
    commands.RecordBackup: backups.record_backup,
    commands.CloseOpenJoin: open_join.close,
    commands.RecordSecretRecipient: open_join.record_recipient,
    commands.RecordSecretRenewal: open_join.record_renewal,
}
"""The handler of each command; it returns the next state or raises Refusal."""


def apply(state: MetaState, index: int, envelope: bytes) -> tuple[MetaState, bytes]:
    """Apply the Raft entry at ``index``, and return the new state and the encoded Result.

    A duplicate request changes nothing and returns the stored result, with its original index. The index of the state
    always advances.
    """
    try:
        request = decode_envelope(envelope)
    except ValueError as error:
        return replace(state, index=index), encode_result(Result(index, Failure("bad_command", str(error))))
    known = state.recent_results.get(request.request_id)
    if known is not None:
        return replace(state, index=index), known
    changed, result = _execute(state, index, request)
    encoded = encode_result(result)
    recent = with_result(state.recent_results, request.request_id, encoded)
    recent = replace(recent, checksum=next_checksum(state, changed, request.request_id))
    return replace(changed, index=index, recent_results=recent), encoded


def _execute(state: MetaState, index: int, request: Envelope) -> tuple[MetaState, Result]:
    try:
        changed, value = HANDLERS[type(request.command)](state, request.command, Context(index, request.now_ns))
        changed = rewrites.with_rewrites(state, changed, request.command, value, index)
    except Refusal as refusal:
        return state, Result(index, Failure(refusal.code, refusal.message))
    except MemoryError:
        raise  # this failure may be local to this node, so continuing would let the replicas diverge
    except Exception as error:  # a bug that all nodes share must not crash them all at this entry
        name = type(request.command).__name__
        return state, Result(index, Failure("internal", f"{name} failed inside dsdbd: {type(error).__name__}"))
    return changed, Result(index, value=value)


def with_result(recent: RecentResults, request_id: str, result: bytes) -> RecentResults:
    """Add a command's result to the cache that detects retried requests, and return the new cache.

    Results are stored in chunks, and the oldest chunk is evicted if there are too many.
    """
    chunks = recent.chunks
    full = chunks and (
        len(chunks[-1]) >= _RESULTS_PER_CHUNK or recent.newest_bytes + len(result) > REQUEST_DEDUPE_CHUNK_BYTES
    )
    if full or not chunks:
        return RecentResults((*chunks, {request_id: result})[-_RESULT_CHUNKS:], len(result))
    return RecentResults((*chunks[:-1], {**chunks[-1], request_id: result}), recent.newest_bytes + len(result))
