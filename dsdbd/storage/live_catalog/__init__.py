"""Live catalog: the measurements, fields and series that currently have points in a set of shards. SHOW reads it.

The series catalog (``storage.catalog``) only grows, and does not record which shards contain a series. The live catalog
adds that information for each measurement (``contents``), and keeps it until a shard gains a series or field of that
measurement, or loses rows. A write of known series and fields invalidates nothing. Writes do not maintain the live
catalog: each reader first inspects the writes since the previous reader (``shard.schema_changes``).

Requests for many measurements, and those for cold shards, read series inventories instead (``inventories``).
"""
