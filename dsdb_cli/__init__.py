"""The `dsdb` CLI: the interactive shell, the cluster commands, and a wrapper for the daemon's commands.

``main`` uses ``dispatch`` to select the program for a command line. A daemon command (``run``, ``config``, ``backup``
…) replaces the process with ``dsdbd``. Everything else is an HTTP client, so it works from any host and with InfluxDB
1.x.

- ``server``: finds a server, connects, and sends and retries requests.
- ``shell``: runs commands and statements from a terminal, a pipe or ``-execute``.
- ``commands``: subcommands such as `dsdb status`, `dsdb node`, `dsdb demo` and `dsdb -import`.
- ``output``: formats results byte for byte like InfluxDB's shell, because scripts depend on that output.

To keep startup fast, a module that only one command needs is imported inside that command.
"""
