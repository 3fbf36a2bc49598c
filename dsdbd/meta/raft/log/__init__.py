"""On-disk storage for the Raft log.

``raft.journal`` holds the entries, term and vote. ``raft.snap`` holds a snapshot of the state machine, which replaces
the entries before it. The journal is synced before a vote or acknowledgement is sent and before the leader counts
itself; pending records share one sync. Each record has a CRC that covers its offset, and stores the file size known to
be synced. This distinguishes a torn tail, which is truncated, from corruption, which is an error.

A snapshot is written to a temporary file, synced and renamed, and its directory is synced, before the journal is
compacted. A failed sync stops the node, because the file's contents are then unknown. ``raft.spare`` is a ballast file
that is deleted on a full disk to make space for commands that drop data.
"""
