"""The write path, which delivers parsed points and deletes to the owners of their shards.

After the line protocol of ``POST /write`` is parsed, a write takes these steps:

1. ``PointsWriter.write`` drops points beyond the retention policy (``_drop_expired``) and creates missing shard groups
   (``_ensure_shard_groups``). ``FieldTypes.settle`` registers new fields in the metadata and drops points whose field
   types conflict with their shard group.
2. ``shard_mapper.split_by_shard`` finds the shard of each point, and the version clock assigns a version to the write.
3. ``ReplicaWriter.store`` sends each encoded batch to all its owners concurrently. ``LocalWriter`` appends batches to
   this node's WAL. ``RemoteWriter`` combines the batches for another owner into one request, which that owner passes to
   ``PointsWriter.receive_all``. ``AckCount`` counts the responses, even on a single node.
4. The write is acknowledged as soon as its consistency level is met (``ReplicatedBatch.decide``). If no level is
   specified, the write also waits up to two seconds for all reachable owners.
5. When all owners have responded or failed, ``HintWriter`` writes a hint for each owner that may be missing the batch.
   Hints may be delivered in any order, because each row carries its version. If no owner has the batch, no hint is
   written, so that the error "nothing was stored" remains true.

An owner rejects a new write whose version is far below the newest version it has seen. Unless the client already has
its response, the coordinator then resends the batch to all owners with a higher version
(``ReplicaWriter._raise_version``). Writes that a majority acknowledges are therefore ordered correctly regardless of
clock skew.

If the coordinator crashes after responding but before writing the hints, the replicas differ until the other nodes
detect the crash and repair the recently written shards. A node that ceases to be an owner during a write does not
acknowledge it; the coordinator looks up the new owner and stores the batch there.

A delete (``deletes.Deleter``) first finds the affected measurements and points (``delete_targets``). Its tombstones are
sent to the owners like a write, in rounds (``DeletionRound``), until every current owner of each shard has them.
"""
