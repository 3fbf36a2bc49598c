"""Reads cold shards, whose series are not in the series index.

The manifest tells which files hold a measurement (``snapshot``). A query evaluates its predicate on the tags in those
files (``shared_parts``), and indexes only the matching series, in an index of its own (``selection``).
It does so for one shard at a time (``cold_shard``), so its memory does not depend on the length of the history.
"""
