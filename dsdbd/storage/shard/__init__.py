"""A shard: its in-memory rows, segments and tombstones.

``Shard`` accepts writes and deletes. Its components share a ``ShardState``, which holds the data and the locks:

- ``schema`` lists the measurements, fields, tags and series, and ``series_version`` detects changes to them.
- ``view`` gives readers the parts and tombstones of one moment, and the token by which they cache results.
- ``measurement_view`` does the same for one measurement, and pins its files for scans and digests.
- ``flush``, ``dedicated_flush`` and ``shared_flush`` write in-memory rows to the segments that ``placement`` chooses.
- ``separation`` moves large measurements out of shared segments.
- ``merge`` compacts segments and purges deleted rows.
- ``tombstones`` stores the delete markers, and ``delete_log`` records what they removed.
- ``discards`` remembers when the overwritten and deleted values were written, for point-in-time restores.
- ``file_exchange`` exports segment files to other replicas and imports theirs.

Queries read shards through ``dsdbd.storage.reading``. ``Replica`` is the interface for replication: digests, versioned
rows and files.

``directory`` manages the shard on disk: one segment directory per measurement, ``shard.json`` and ``tombstones.json``.
Readers pin the segments that they use, and a replaced file is deleted when its last reader finishes.
"""
