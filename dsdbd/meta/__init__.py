"""The cluster metadata: databases, retention policies, shard groups and owners, field types, nodes and users.

The metadata is one immutable value (``state``) that every node holds in memory. A change is a command (``commands``)
that Raft orders (``raft``). Every node applies it to its own copy (``apply``) and computes the same state and result
(``results``, ``refusals``). The Raft thread publishes a new state by replacing a reference, so readers need no lock.
``placement`` decides which data nodes own new shards and which replicas move.

The rest of the daemon uses ``metadata.Metadata``. A voter gets its state from its own Raft node (``raft_backend``). A
non-voter long-polls the meta nodes (``dsdbd.cluster.metadata_follower``) and caches the state on disk
(``stored_metadata``). ``propose`` retries with the same request ID, and raises OutcomeUnknown if the outcome remains
uncertain. ``barrier`` waits for every change committed before the call, which makes a local read linearizable.

``identity`` manages ``node.json``, which holds the node's UUID, cluster and join progress.
"""
