"""Prometheus remote write (1.0 and 2.0) and remote read. Performs no I/O; the routes are in ``http/api``.

As in InfluxDB 1.x, a metric becomes a measurement, its labels (including ``__name__``) become tags, and its samples are
stored in the field ``value``. Stale markers, NaN, infinite values and labels that line protocol cannot express are
stored as ``model.metric_storage`` specifies.

``write_request`` parses a request into ``samples`` and ``descriptions``. If the ``compiled`` extension is built, it
parses the valid series in C++. Both parsers cache the series of recently seen label sets, because the same series are
sent repeatedly. A native histogram is stored in three series, which ``stale_markers`` ends together.
"""
