"""The query read path, which presents all local shards needed by a query as a single data source.

``reader`` defines the interface, and ``shard_set`` implements it for resident shards. ``shard_scan`` finds a
measurement's blocks in each shard and scans them together.
``value_cache`` keeps the values of the small measurements of many shards in one table (``joined_values``), because each
separate read costs as much as scanning thousands of rows. ``measurement_cache`` caches entire measurements that were
queried individually.
"""
