"""Decides which windows a continuous query computes. ``dsdbd.services.continuous_queries`` runs the queries.

- ``schedule`` finds the windows that are due.
- ``definition`` analyzes what a query reads and writes, and whether its windows can be computed again.
- ``conflicts`` finds the queries that a schema change or a downsampling rule would break.
- ``lateness`` finds the points of a write whose windows have already ended.
- ``late_writes`` records the time ranges of those points on each data node.
- ``missed_windows`` tracks the windows whose points were too late for a correction.
- ``recomputation`` divides a correction or a backfill into steps, and skips windows whose data has expired.
- ``time_ranges`` has the set operations on time ranges.
"""
