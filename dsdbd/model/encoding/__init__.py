"""The binary encoding of batches, used in the WAL, in hints and between nodes (docs/format/wal.md).

``batch_codec`` is the entry point. It encodes samples with ``samples_codec`` and reads small Arrow streams using the
column offsets that ``arrow_layout`` caches.
"""
