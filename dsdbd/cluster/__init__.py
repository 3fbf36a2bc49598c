"""Cluster infrastructure: local node state, membership, RPC between nodes, clocks and disk checks.

``local_node`` holds the state that exists before any service starts. ``membership`` forms the cluster and detects which
peers are up. ``rpc`` sends signed requests in separate lanes, so that one kind of traffic cannot delay another.
``clocks`` assigns versions to writes. ``disks`` detects empty, foreign and stale directories. ``shard_map`` maps shards
to owners.

Only the metadata determines shard ownership and voters. A node's local view of its peers only decides which peer to try
first, when to store hints immediately, and which nodes new shards avoid.
"""
