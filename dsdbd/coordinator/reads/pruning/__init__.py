"""Shard pruning: a read skips the shards that cannot hold its series. This package performs no I/O.

``predicates`` derives a tag predicate from each kind of request, which ``reads.shard_choice`` maps to shards.
``schemas`` decides whether the schemas of those shards are enough to plan a statement.
``subqueries`` lets an outer condition prune a subquery.
"""
