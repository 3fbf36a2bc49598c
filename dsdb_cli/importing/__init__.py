"""`dsdb import`: reads files, directories and servers, and writes their points to the cluster.

A **source** reads one kind of input and yields statements and batches of points (``source``, ``options``). It
does not use the cluster or the terminal. ``import_run`` decides whether to resume, has the ``copier`` write the
batches, and verifies the result: a file or ``metrics`` with ``reconciling``, and a migration from InfluxDB with
``totals``.

To add a kind of source, write a module with ``recognise`` and ``open_source``, and list it in ``kinds``.
"""
