"""The public HTTP API: the InfluxDB 1.x endpoints, and the endpoints that DSDB's CLI uses.

``writes`` parses a write, and ``coordinator.writes`` stores it. In ``influxql``, ``handler`` parses and authorizes a
query, and ``statement_runner`` executes its statements in order. The results flow as events (``result_events``) through
``row_limit`` to ``response_stream``, which encodes them as fast as the client reads. ``dsdbd.query_tracking`` registers
the request as a running query, so that KILL QUERY and the query timeout can cancel it.

Status codes, headers, error messages and field order match InfluxDB 1.x, because clients parse them.
"""
