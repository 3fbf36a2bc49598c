"""The coordinator, which serves a client request by sending it to the owners of the shards involved.

Every node coordinates the requests that it receives, even if it owns no shards. ``writes`` stores and deletes points,
``reads`` executes SELECT, ``statements`` executes all other InfluxQL statements, and ``backup`` is the server side of
backup and restore.

Writes: ``POST /write`` calls ``writes.points_writer.PointsWriter.write``, which splits the points by shard.
``writes.replica_writer.ReplicaWriter.store`` sends each part to the shard's owners and returns when enough owners have
acknowledged it.

Queries: ``statements.executor.execute`` passes a SELECT to ``reads.select_executor.SelectExecutor.select``, which plans
it. ``reads.scatter_gather.ScatterGather.gather`` sends the plan to one owner of each shard, chosen with
``reads.replica_health.ReplicaHealth.preferred_owners``, and the partial results are merged.

Metadata changes: ``statements.ddl.change`` proposes a command to the Raft leader, and ``metadata_propagation`` waits
until the other nodes have applied it.

The docstrings of ``writes`` and ``reads`` describe each step.
"""
