"""Cluster membership: bootstrapping, joining, leaving and failure detection.

A node's identity is stored in ``node.json`` (``dsdbd.meta.identity``). A node becomes a member as follows:

1. If its identity has the phase ``member``, the node is already a member and ``-join`` is ignored.
2. Otherwise it queries every address in its join list, and the addresses that those nodes report (``bootstrap``).
   If it has no cluster secret, it requests the secret from a member (``applicant``, ``open_join``).
3. If a peer belongs to a cluster, the node asks it to prepare a join. The leader calls back on the node's advertised
   address and returns the cluster ID and the voters (``admission``). The node stores the phase ``joining``.
4. If no peer does, the node waits or bootstraps a cluster (``join_decision``), storing ``founding`` and a new cluster
   ID.
5. The bootstrapping node starts Raft as the only voter and registers as meta node 1 and data node 2. A joining node
   starts as a learner, is promoted once it has caught up if there are too few voters, and is registered. Both then
   store ``member`` with their IDs.

After a crash, a node that has stored nothing starts over. In the phase ``founding`` it continues to bootstrap the same
cluster. In the phase ``joining`` it remains a learner of that cluster and never bootstraps another. After promotion or
registration it retries and gets the same IDs. A voter that never registers is removed after two minutes.

The set of voters can change at any time (``voters``, ``services.placement.votes``), and the meta role follows ``[meta]
enabled`` (``meta_role``). A member that starts with a new address announces it to the cluster (``renaming``).

Removal deletes the registration first, leaving a record with the UUID, and then removes the voter. A removed node finds
out from its metadata, or from peers if it has no leader (``removal_watch``), and exits with code 13.

``detection`` probes every member twice a second. Its results steer reads, hinted handoff and shard placement,
but correctness never depends on them.
"""
