"""Reading on the node that was asked: whole statements where it has every shard, else its part of them.

``prepared_queries`` answers from memory what was asked before, ``statements`` answers in one
worker thread, and ``executor`` reads the shards that any coordinator asks for. ``shards`` finds them.
"""
