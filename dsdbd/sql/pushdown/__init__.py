"""Recognizes statements whose aggregates or row limits can be pushed down to the shard owners."""
