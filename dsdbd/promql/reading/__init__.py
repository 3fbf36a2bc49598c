"""Reads stored points as the samples of metrics.

On a shard owner, ``metric_names`` finds the fields that a ``selection`` refers to, and ``scan`` reads them as ``runs``
or ``listing`` lists their series. The coordinator joins the runs of all owners into ``samples``, and completes the
buckets of native and exponential histograms (``sparse_buckets``).
"""
