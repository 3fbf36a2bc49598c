"""Background services: retention, continuous queries, re-replication, subscriptions and self-monitoring.

Most services are a ``LeaderJob``: every meta node runs the timer, but only the leader acts, using up-to-date metadata.
The work that is due is a pure function of the metadata and the time: ``shard_groups`` for retention and precreation,
``replica_counts`` for the replication factor, and ``continuous.schedule.due_run`` for continuous queries. A
continuous query's progress is written to the metadata after each run, so a crash can repeat a run but never skips one.

Subscriptions run on every node. Each coordinator forwards the points it has stored through a bounded queue per
destination, which drops the oldest writes when it is full. ``monitor`` also runs on every node, and stores the node's
metrics in ``_internal``.
"""
