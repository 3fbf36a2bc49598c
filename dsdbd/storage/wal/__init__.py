"""The write-ahead log (WAL), which makes writes durable before they become visible.

``group_commit`` batches pending records and appends them with one fdatasync. ``log`` writes, reads and removes the
files, and ``format`` defines their layout (see docs/format/wal.md). A WAL file is removed once all of its rows are
flushed. ``checkpoint`` records how far each shard has been flushed, so that replay can skip those records.

A crash can leave a torn record at the end of the WAL, which is truncated. Corruption elsewhere does not prevent startup
either: the file is quarantined in ``corrupt/`` and replaced by a copy that contains its valid records.
"""
