"""The SHOW statements that read shards: measurements, series, tag keys, tag values, field keys, cardinalities.

As with SELECT, ``show_partial`` runs on the data nodes and ``show_finish`` merges the partial results.
``partial_listing`` stores partial results as Arrow columns, ``conditions`` evaluates WHERE, and ``cardinality``
computes the counts.
"""
