"""Reads downsampling summaries, with one set of rules for InfluxQL, SQL and PromQL.

A summary that a query uses as a whole contributes its exact states. Any other summary is replaced with estimated
points (``points``, ``values``). Each language describes how it uses the points (``demands``), and the query fails if
estimated points would make its result misleading (``checks``). States, ``first()`` and ``last()`` read only the points
that really occurred (``readings``).
"""
