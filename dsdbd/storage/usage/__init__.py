"""Counts the bytes, points, series and tag values of each measurement, without reading any values from files.

Distinct series and tag values are kept as ``sketches``, which can be merged across shards and nodes. A loaded shard is
counted incrementally through its series index (``loaded``). Any other shard is counted from the series tables of its
``files``, and keeps the result in its manifest (``store_usage``).
"""
