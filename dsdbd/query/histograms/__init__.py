"""Presents stored histograms to InfluxQL and SQL.

``view`` wraps a shard reader. It adds the ``le`` series of native histograms (``bucket_series``), unless a classic
histogram has stored the same point (``classic_points``), and completes OpenTelemetry's bounds (``bound_fields``).
"""
