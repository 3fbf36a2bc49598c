"""``GET /metrics``: what Prometheus reads of a node; docs/reference/metrics.md lists it by question.

``page`` collects the families of the other modules and encodes them. They read counters and figures that the services
keep anyway, so that a page costs the event loop a few milliseconds, however many measurements there are.
``released_names`` has the names of version 0.1.0, which remain supported.
"""
