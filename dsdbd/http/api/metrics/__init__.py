"""``GET /metrics``: the node's Prometheus metrics, which are documented in docs/reference/metrics.md.

``page`` collects the metric families from the other modules and encodes them. Those modules read statistics that the
services already maintain, so a scrape takes only a few milliseconds on the event loop, regardless of the number of
measurements. ``released_names`` provides the metric names of version 0.1.0, which remain supported.
"""
