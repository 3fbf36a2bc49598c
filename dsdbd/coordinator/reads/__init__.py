"""The read path: plan a SELECT, request a partial result from one owner of each shard, merge, and stream the result.

``SelectExecutor.execute`` runs a statement without subqueries in five steps:

1. Choose the shards that can hold the statement's series (``shard_choice``).
2. Get their fields and tags. If other nodes own some shards, the request includes a plan based on the cached schemas,
   so that the response already contains the partial result (``prefetch``).
3. Plan the statement.
4. Fetch the partial results unless step 2 did, in several pages if the result is large, and merge them.
5. Compute the rows with ``query.finish``, and yield them at the client's pace.

``ClusterReader`` is the entry point of all reads: SELECT, SHOW (``ShowExecutor``), PromQL (``PromqlExecutor``) and SQL
(``RowReader``). ``LocalExecutor`` reads local shards. ``ScatterGather`` sends requests to remote owners, where
``ClusterReader.serve`` calls the owner's ``LocalExecutor``. Each step runs on the event loop if it is small, and
otherwise in a thread (``QueryThreads.step``). ``subqueries`` executes inner statements in the same way and folds their
rows into the outer statement.

Replica selection: ``ReplicaHealth.preferred_owners`` ranks the owners of a shard. Unreachable nodes rank last, and
possibly stale replicas rank just above them. A replica may be stale after a restart, an outage, corruption or a
rejected write, while hints are queued for it, or during a takeover. A stale replica rejects the read
(``ReplicaHealth.wait_until_caught_up``). If all reachable owners reject it, one replica is repaired as for a quorum
read. Slow nodes rank below other up-to-date owners, and ``hedging`` asks a second replica if the first is late.

If an owner fails, the read is retried on the next owner. If a shard has no owner left, the query fails with an error
that identifies the shard, or omits the shard if the client allows partial results.

With ``consistency=quorum``, an owner repairs its replica from a majority of the owners before it responds
(``ScatterGather._repair``).
"""
