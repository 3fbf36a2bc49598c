"""Sample health messages about node 3, as the observer records them, for the health checker's tests.

``test_messages.py`` looks up each message in the product's source, so a reworded message fails there first.
"""

DOWN = "peers: 10.77.0.3:8088 is down: it is unreachable (down for Ns)"
CUT_OFF = (
    "partition: this node can reach only 0 of 2 other nodes: "
    "either the network is partitioned or the remaining nodes are down"
)
UNANSWERED = (
    "10.77.0.3:8088 is unreachable: no response within Ns; unless it is restarting, start it or check the network"
)
UNREACHED = "10.77.0.3:8088 cannot reach 10.77.0.1:8088: check the network between them"
LEADERLESS = (
    "10.77.0.3:8088: the meta nodes have no leader: 2 of 3 voters are reachable; "
    "start the missing nodes or check the network: 10.77.0.9:8088"
)
STRANDED = (
    "10.77.0.3:8088: this node's replicas may lack writes that only unreachable owners have, "
    "so queries warn or fail until one of those owners returns: 1"
)
SLOW_LINK = "network: 10.77.0.3:8088: high latency: the round-trip time is 80 ms, up from 0.2 ms"
LOSSY_LINK = "network: 10.77.0.3:8088: packet loss: 9 of the last 40 packets were retransmitted"
CLOCK_AHEAD = "clock: the clock of 10.77.0.3:8088 is Ns ahead of this node's"
CLOCK_BEHIND = "clock: this node's clock is Ns behind the clocks of 2 of 2 other nodes"
DISK_FULL = (
    "disk: the disk that holds /n3/data has 0.1 GB left; free up space, because writes are rejected below 0.2 GB"
)
DISK_STALLS = "10.77.0.3:8088: the disk that holds /n3/wal has not responded for Ns; writes are blocked until it does"
OPENING = "10.77.0.3:8088: the storage is still opening: 3 shards found in /n3/disk/data"
COPY_BLOCKED = "moves: shard 1 of 'f0' cannot be copied to this node yet: 10.77.0.3:8088 is down: x"
HINTS = "handoff: N bytes of hints are queued for data node 3 and will be delivered when it is available"
MISSING_POINTS = (
    "handoff: data node 3 is missing writes for shards 1 and has no hints for them; anti-entropy will repair the shards"
)

MESSAGES = tuple(text for name, text in list(globals().items()) if name.isupper())
