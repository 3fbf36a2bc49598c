"""Chooses the partition tag of new shard groups.

``advisor`` collects the loads of the neighbouring group and of the write that needs the new group, and ``choice``
decides. The decision becomes part of the Raft command, so it can change between releases.
"""
