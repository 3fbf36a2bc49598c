"""Raft consensus: a durable, ordered command log for a state machine, with a changing set of voters.

Commands are opaque. The state machine applies them in order on the Raft thread, which has its own event loop (``node``,
``thread``, ``ticker``). The algorithm comes from pysyncobj, pinned to 0.3.17, which only ``library`` imports. ``core``
overrides private methods of the library to fix its bugs: it commits only entries known to match the leader's, allows
one membership change at a time, keeps the log when a snapshot covers its start, steps down on a newer term, and adds a
pre-vote. A test fails if a file or private name of the library changes. DSDB implements the journal and snapshots
(``log``), connections (``transport``) and encoding (``codec``) itself, so received data is never unpickled.

The leader sends an append before syncing its own log, and counts itself only after the sync (Raft thesis, 10.2.1). This
raises throughput from 344 to 573 commands/s for one client, and from 3,940 to 5,116 for 64 clients.

tests/sim runs the real core, journal and snapshots under seeded crashes, power cuts, partitions and membership changes,
and checks that it catches a variant that acknowledges before syncing. ``tests/sim/membership.py`` injects crashes at
each membership change of a cluster that grows from one node.
"""

from dsdbd.meta.raft.api import NotCommitted, RaftStatus, RaftTimings
from dsdbd.meta.raft.node import RaftNode

__all__ = [
    "NotCommitted",
    "RaftNode",
    "RaftStatus",
    "RaftTimings",
]
