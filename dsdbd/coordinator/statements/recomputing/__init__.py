"""Replaces the past results of a continuous query, for corrections and backfills.

- ``steps`` stores the new results, and finds the stored values that the query no longer returns.
- ``shape`` describes the values that a query can write.
- ``sources`` finds the windows and series that have source points.
- ``history`` finds the results that must stay, because their source points may have been deleted.
- ``hashes`` compares the addresses of values.
- ``removal`` deletes values without the other fields of their points.
- ``reading`` reads stored points.
"""
