"""Commands and results are stored and sent under the names that the first release gave them."""

from __future__ import annotations

from typing import get_args

from dsdbd.meta.commands import Command
from dsdbd.meta.results import Value

COMMANDS = """
    InitCluster CreateMetaNode CreateDataNode UpdateMetaNode UpdateDataNode DropMetaNode DropDataNode SetDraining
    CreateDatabase DropDatabase CreateRetentionPolicy UpdateRetentionPolicy RaiseReplication SetDefaultRetentionPolicy
    DropRetentionPolicy CreateShardGroups DeleteShardGroup PruneShardGroups DropShard Undrop FreeDropped AddShardOwner
    RemoveShardOwner BeginMoves CompleteMove CancelMoves CreateFields DropMeasurementSchema CreateUser UpdateUser
    DropUser SetPrivilege RevokePrivilege SetAdminPrivilege CreateContinuousQuery DropContinuousQuery
    RecordMissedWindows RecordBackfill DescribeMetrics
    CreateSubscription DropSubscription RecordContinuousQueryRuns RaiseFeatureLevel DeclareAuthentication SetZone
    PauseNode CreateQueryNode RecordBackup RecordSchemaChange StartDownsampling FinishDownsampling
    CreateDownsampledGroup RecordDrop SetBalancing HoldWrites EndShardGroup PrepareSuccessor AnnounceSummaries
    RevertDownsampling CreateProcess SetProcesses UpdateDatabase
    CloseOpenJoin RecordSecretRecipient RecordSecretRenewal RecordPruning
    SetBucket CreateBucket ReplaceHash CreateToken SetTokenDisabled ChangeTokenPrivilege DropToken RememberImports
"""
RESULTS = "ClusterIs NodeIs ShardGroupsAre ShardsOrphaned FieldTypesAre BroughtBack"


def names(union: object) -> set[str]:
    return {kind.__struct_config__.tag for kind in get_args(union)}


def test_names_of_commands_and_results_never_change():
    assert names(Command) == set(COMMANDS.split())
    assert names(Value) == set(RESULTS.split())
