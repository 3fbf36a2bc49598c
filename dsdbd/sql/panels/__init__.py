"""Answers the refreshes of a dashboard panel without a worker.

A *panel* is an aggregation in which each partial aggregate of the shard owners is one result row, so that DuckDB would
only divide and sort. Planning that step takes many times as long as reading the points. The worker that runs the first
statement of a shape (``shape``) therefore describes it (``recognition``), and for later statements the daemon binds the
new literals (``panel``), makes the same pushed-down read, and builds the columns (``rows``).
"""
