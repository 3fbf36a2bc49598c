"""SQL queries on the cluster's data. DuckDB runs each statement in a worker process, and the daemon scans.

``engine`` is the entry point, and ``execution`` is the daemon's side: privileges, scans and the worker processes.
``worker`` is the code that runs in a worker process; it uses ``statements``, ``tables`` and ``catalog``. ``protocol``
defines the messages between the two sides. The daemon neither loads DuckDB nor parses SQL. Nothing here depends on HTTP
or on the PostgreSQL protocol.
"""
