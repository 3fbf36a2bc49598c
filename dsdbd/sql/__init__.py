"""SQL queries on the cluster's data.

DuckDB runs each statement in a worker process, and the daemon performs the table scans.

``engine`` is the entry point. ``execution`` runs in the daemon, and handles privileges, scans and worker processes.
``worker`` runs in a worker process, and uses ``statements``, ``tables`` and ``catalog``. ``protocol`` defines the
messages between the daemon and its workers. The daemon neither loads DuckDB nor parses SQL. This package does not
depend on HTTP or on the PostgreSQL protocol.
"""
