"""Replaces the past results of a continuous query, for corrections and backfills.

- ``steps`` stores the new results, and finds the stored values that the query no longer returns.
- ``ownership`` decides which of those values the query has written.
- ``removal`` deletes values without the other fields of their points.
- ``reading`` reads stored points.
"""
