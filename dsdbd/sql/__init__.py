"""SQL over the points of the cluster: DuckDB runs each statement in a worker process, and the daemon scans for it.

``engine`` is the entry point, and ``execution`` is the daemon's side: privileges, scans and the worker processes.
``worker`` is the program of a worker process; it uses ``statements``, ``tables`` and ``catalog``. ``protocol`` defines
the messages between the two sides. The daemon neither loads DuckDB nor parses SQL. Nothing here depends on HTTP or on
the PostgreSQL protocol.
"""
