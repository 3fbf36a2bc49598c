"""The PromQL engine. It follows Prometheus 3 for float samples, and performs no network I/O.

- ``syntax`` parses a query into a tree.
- ``reading`` maps measurements and fields to metrics, and reads the samples of a selector through the shard scan. Shard
  owners return raw samples, because a window can span several shards.
- ``evaluation`` computes all steps of a query at once, as matrices of series by steps.
- ``batching`` divides a large query into slices of steps and batches of series.
- ``response`` encodes results in the JSON format of Prometheus' HTTP API.

``coordinator/reads/promql_executor.py`` requests the samples of each slice and batch from the shard owners.
"""
