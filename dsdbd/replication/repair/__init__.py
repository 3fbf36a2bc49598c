"""Anti-entropy repair: owners compare digests of their replicas, and each owner pulls the rows it is missing.

Every data node runs the comparison continuously (``service``). It first compares one total per shard, then digests by
time and series, and finally pulls the rows of the cells that differ. Nodes only pull, and replicas converge because
every owner does so. ``schedule`` decides when to compare each pair of replicas. In a shard that is receiving writes,
values from the last two seconds may still be in flight and are ignored.

A replica is clean if it is known to have everything that a majority of the owners has. After a restart, a process
pause, a lost connection, corruption or a rejected write, it is not clean until a full comparison succeeds. Reads then
prefer other owners, or wait up to two seconds for a repair if no other owner is available. Three cases have a faster
path than the regular comparison: ``coordinator_crash`` pulls the last writes of a failed coordinator, ``lost_hints``
repairs an owner whose hints were lost, and ``read_repair`` repairs a replica before a read with ``consistency=quorum``.
``gaps`` decides whether a comparison has restored the rows of a corrupt file. ``verdict`` combines all of this into the
``doubts`` about a replica.

Tombstones are compared like rows. An owner purges a tombstone only when every owner has it, no late write that it masks
can still arrive (``tombstone_grace``), and no previous owner still has files of the shard (``stale_replicas``).
"""
