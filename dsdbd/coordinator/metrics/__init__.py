"""Node metrics, as reported by SHOW STATS, ``/debug/vars`` and the ``_internal`` database.

``node_metrics.NodeMetrics`` collects the counters that each service has registered, and the state of the process,
disks, peers and storage. Metrics that also exist in InfluxDB 1.x have the same names, so that existing dashboards work.
"""
