"""Executes InfluxQL statements, which change the metadata, list the metadata or read shards.

``executor.execute`` is the entry point for all statements. ``ddl`` translates CREATE, ALTER and DROP into metadata
commands, using ``users`` and ``continuous_queries``. ``undrop`` restores dropped objects, and verifies its copy with
``copy_check``. ``select_into`` writes the result of a SELECT, with every type of its ``mixed_fields``. The ``show_*``
modules implement the SHOW statements that need more than the metadata, and ``visibility`` decides which of other users'
statements they list.
"""

from dsdbd.coordinator.statements.context import StatementContext
from dsdbd.coordinator.statements.executor import Series, execute, needs_post

__all__ = ["Series", "StatementContext", "execute", "needs_post"]
