"""Shard digests and row exchange, which replicas use to find and repair their differences.

The content of a replica is the highest-version value for each measurement, series, timestamp and field, excluding
values deleted by newer tombstones. A digest is a sum of value hashes (``dsdbd.model.digest``), so it does not depend on
how rows are distributed over memory and segments. Merging replica contents is commutative, associative and idempotent,
so replicas can exchange rows in any order and more than once.

A sum is cached for each block. If blocks overlap, the duplicated values are subtracted and the winning value is added.
A segment's sum is computed when the segment is written, and is reused by a node that receives an exact copy of the
file.

Replicas first compare one sum per measurement. These sums are kept in the shard's manifest (``notes``), so an unchanged
shard is compared without opening a data file. Grids, which locate a difference, are computed when the sums differ.
"""
