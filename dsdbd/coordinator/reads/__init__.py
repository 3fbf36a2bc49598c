"""The read path: plan a SELECT, ask one owner of each shard for its part, merge the parts, stream the answer.

``SelectExecutor.select`` takes the first of these ways that fits:

1. All shards can be read on this node: ``LocalStatements.start`` plans and reads them in one worker thread.
2. One other node is to read all shards: ``Pushdown.ask`` sends it the whole statement in one request.
3. Otherwise scatter and gather: ``SelectExecutor.schemas`` asks for fields and tags, the query is planned, and
   ``ScatterGather.gather`` sends the plan to one owner of each shard. There ``SelectExecutor.serve`` answers from
   ``LocalExecutor.run``. ``query.merge`` and ``query.finish`` make rows of the partial results.

Small queries that repeat are answered before all that by ``PreparedQueries.answer``; subqueries are run from
within by ``subqueries.answer``. ``ShowExecutor`` runs the SHOW statements about stored points.

Why a replica is not asked: ``ReplicaHealth.preferred_owner`` ranks the owners of a shard. A node that is down comes
last, and before it a replica that may miss points: after a start, an absence, damage or a refusal, while hints for it
wait, or while it is being taken over. Such a replica refuses the read
(``ReplicaHealth.wait_until_caught_up``). If all reachable owners refuse, one of them is repaired as for a quorum read.
An owner that fails is replaced by the next owner. If a shard has no owner left, the query fails and names the shard, or
omits the shard if the client allows partial results.

With ``consistency=quorum`` an owner takes in the rows of a majority of the owners before it answers
(``ScatterGather._repair``).
"""
