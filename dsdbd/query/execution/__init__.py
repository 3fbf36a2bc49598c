"""Plan execution: computing partial results on shards, merging them, and producing the final rows.

On each data node, ``shard_runner`` scans the shards (``scan`` yields filtered rows with their groups) and reduces the
rows. ``aggregate_scan`` reduces them to aggregate states or points, and ``raw_points`` to raw rows. ``partial_result``
merges any number of partial results in any order and encodes them for other nodes (``wire_format``). ``finish``
computes final values, fills empty buckets (``fill``), applies transformations and LIMIT, and joins the columns.

Aggregates are sent between nodes as states (``aggregate_state``): numeric columns per group and time bucket, computed
for all calls over the same segments of rows. Points are only sent for functions that need them. No Python loop runs per
point, series or group, except for moving averages, forecasts and ``tz()`` buckets in which the clock is set back. Those
loops are bounded or run in chunks.

The rows of a subquery become an in-memory shard (``subquery_shard``) that is read in chunks and merged into the outer
partial result, so all functions and filters treat stored rows and subquery rows alike.
"""
