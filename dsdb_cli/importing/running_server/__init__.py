"""Imports from a running InfluxDB or DSDB server over HTTP. Other servers are passed on to ``metrics``.

::

    detection, v2                   identify the version of InfluxDB; list the buckets of 2.x
    source                          reads databases and retention policies in turn
    plan, parallel                  split a retention policy into requests of bounded size, and run them
    overlaps                        reads every type of a field if shard groups overlap
    reader, rows                    run the statements of a request and convert their rows to line protocol
    catalog, counts                 run SHOW statements; count and sum the values of measurements
    selects                         splits a SELECT that exceeds a server limit
    connection, responses           send queries and decode their chunked responses
"""
