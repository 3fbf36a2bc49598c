"""Decides which data nodes hold replicas of which shards. This package performs no I/O.

``shard_owners`` chooses the owners of new shard groups. ``move_plans`` chooses the replicas to move when nodes are
added, drained or replaced, when replicas are missing, and when the load is unbalanced. A plan is turned into BeginMoves
commands, and the receiving nodes then copy the shards (``dsdbd.replication.transfer``).
"""
