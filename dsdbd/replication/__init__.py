"""Keeps the replicas of a shard consistent through hinted handoff, anti-entropy repair and shard transfers.

For each measurement, series, timestamp and field, a replica holds the value with the highest version, unless a newer
tombstone masks it. Merging replicas is commutative and idempotent, so a replica can apply writes, hints, repaired rows
and copied files in any order and more than once. Versions come from the coordinators' hybrid logical clocks
(``cluster.clocks``) and end with the node ID, so they are unique across writes.

``handoff`` stores the writes that an owner missed on their coordinator, and delivers them later. ``repair`` finds and
pulls rows that are missing for any other reason. ``transfer`` copies shards to new owners. ``takeovers`` tracks the
shards that this node owns but cannot serve yet. ``repair.verdict`` decides whether a replica is complete enough
for a read, a backup or a rewrite.
"""
