"""Raft: orders commands for a state machine, durably, on a changing set of voters.

It does not know the content of a command. The state machine applies one after the other on the Raft thread, which has
its own event loop (``node``, ``thread``, ``ticker``). The algorithm is that of pysyncobj, pinned to 0.3.17; ``library``
is the only module that imports it. ``core`` overrides private methods of the library to correct its faults: it commits
only entries that are known to match the leader's, allows one change of voters at a time, keeps the log when a snapshot
includes its beginning, steps down on a newer term, and asks for a pre-vote. A test fails when a file or a private name
of the library changes. The journal and snapshots (``log``), the connections (``transport``) and the encoding
(``codec``) are DSDB's own: no received byte is unpickled.

A leader sends an append before it has synced its own log, which it must have before it counts itself (Raft thesis,
10.2.1). One client at the leader went from 344 to 573 commands/s by that, 64 clients from 3,940 to 5,116.

tests/sim runs the real core, journal and snapshots under seeded crashes, power cuts, partitions and membership changes,
and a build that acknowledges before it syncs, in which it must find the errors. ``tests/sim/membership.py`` aims
crashes at each membership change of a cluster that grows from one node.
"""

from dsdbd.meta.raft.api import NotCommitted, PeerStatus, RaftStatus, RaftTimings, StateMachine
from dsdbd.meta.raft.node import RaftNode

__all__ = [
    "NotCommitted",
    "PeerStatus",
    "RaftNode",
    "RaftStatus",
    "RaftTimings",
    "StateMachine",
]
