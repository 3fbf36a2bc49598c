"""Per-measurement state of a shard: series, fields, segments and in-memory rows (the head).

A write only appends to the head. Dense rows go to a table per measurement and are sorted into blocks when a reader or a
flush needs them, so writes never wait for a sort. The values of small measurements share one table, both in memory and
in a shared segment, and no per-measurement objects are created until a measurement is read.
"""
