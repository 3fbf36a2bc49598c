"""Imports Prometheus metrics. They are sent as remote write, so history is stored exactly like live samples.

::

    servers, text       the sources: a running server, and a file in an exposition format
    writer              sends a batch to the cluster
    batches             applies the label options, and groups series into batches
    series, selectors   the samples of one series; label matchers
"""
