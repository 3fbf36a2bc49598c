"""The read path: plan a SELECT, request a partial result from one owner of each shard, merge, and stream the result.

``SelectExecutor.select`` has one route for statements without subqueries:

1. Get the fields and tags from the owners. If other nodes own some shards, the request includes the plan that the
   previous schemas produce, so that the response already has the partial result (``prefetch``).
2. Plan the statement. Fetch the partial results unless step 1 did, in several pages if the result is large.
3. ``query.merge`` and ``query.finish`` compute the rows.

Shards of this node are read by ``LocalExecutor``. ``ScatterGather`` sends requests to the other owners, where
``SelectExecutor.serve`` calls their ``LocalExecutor``. Each step runs on the event loop if it is small, and otherwise
in a thread (``QueryThreads.step``). ``subqueries`` runs inner statements on that route and folds their rows into the
outer statement. ``ShowExecutor`` executes SHOW.

Why a replica is not asked: ``ReplicaHealth.preferred_owners`` ranks the owners of a shard. A node that is down comes
last, and before it a replica that may miss points: after a start, an absence, damage or a refusal, while hints for it
wait, or while it is being taken over. Such a replica refuses the read
(``ReplicaHealth.wait_until_caught_up``). If all reachable owners refuse, one of them is repaired as for a quorum read.
An owner that fails is replaced by the next owner. If a shard has no owner left, the query fails and names the shard, or
omits the shard if the client allows partial results.

With ``consistency=quorum`` an owner takes in the rows of a majority of the owners before it answers
(``ScatterGather._repair``).
"""
