"""Background tasks of a store: flushing, compaction, cache warmup and tombstone garbage collection.

``tombstone_gc`` runs in the flusher thread. A tombstone is kept until no segment, WAL file or peer can supply a row
that the tombstone hides.
"""
