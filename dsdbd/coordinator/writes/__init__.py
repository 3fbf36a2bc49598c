"""The write path: from parsed points to the owners of their shards, and the same for deletions.

What happens between ``POST /write`` and the answer, once the line protocol is parsed:

1. ``PointsWriter.write`` drops points beyond the retention policy (``_drop_expired``) and creates missing shard groups
   (``_ensure_shard_groups``). ``FieldTypes.settle`` registers new fields in the metadata and drops points with a value
   of another type than their shard group holds.
2. ``shard_mapper.split_by_shard`` finds the shard of each point; the version clock gives the write its version.
3. ``ReplicaWriter.store`` sends each encoded batch to all its owners concurrently. ``LocalWriter`` appends batches to
   this node's WAL. ``RemoteWriter`` combines the batches for another owner into one request, which that owner passes to
   ``PointsWriter.receive_all``. ``AckCount`` counts the responses, on a single node too.
4. The client is answered as soon as its consistency level is met (``ReplicatedBatch.decide``). Without a level the
   write also waits, for two seconds at most, for all owners that are up.
5. When all owners have answered or failed, ``HintWriter`` writes a hint for each one that may miss the batch. Hints may
   arrive in any order, because each row carries its version. Where no owner has the batch there is no hint, so that
   "nothing was stored" stays true.

An owner refuses a new write whose version is far below the newest it has seen. The coordinator then gives the batch a
higher version at all owners (``ReplicaWriter._raise_version``), unless the client has its answer. So writes that a
majority confirms are ordered whatever the clocks say.

If the coordinator crashes after its answer and before the hints are written, the replicas differ until the other nodes
notice that it is gone and compare what it wrote last. A node that stopped being an owner meanwhile confirms no write;
the coordinator looks up the new owner and stores the batch there.

A delete (``deletes.Deleter``) first finds its measurements and points (``delete_targets``). Its tombstones go to the
owners like a write, in rounds (``DeletionRound``), until every current owner of each shard has them.
"""
