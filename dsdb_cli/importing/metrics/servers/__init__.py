"""Imports from a running Prometheus, VictoriaMetrics, or another server with Prometheus' query API.

::

    detection                        finds out which protocol a URL supports
    source                           yields the batches and checkpoints of the import
    windows, partitions              divide the time range and the series into requests that the server accepts
    remote_read, export, query_api   the protocols; each is an ``api.Api``
    chunks                           decodes Prometheus' compressed chunks
    connection                       sends requests and classifies their errors
"""
