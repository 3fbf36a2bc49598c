"""The data model: field types, series, columnar points, tag predicates, scans, digests and line protocol.

The other packages exchange these types. The node that receives a write parses it once into ``columns`` or ``samples``.
``encoding`` serializes points for the WAL and for other nodes. ``scan`` defines the request that a query sends to a
shard, and the result.
"""
