"""Runs the statements of InfluxQL: each is a metadata command, a table of the metadata, or a read of the shards.

``executor.execute`` takes every statement. ``ddl`` turns CREATE, ALTER and DROP into metadata commands, with the help
of ``users`` and ``continuous_queries``; ``undrop`` brings back what was dropped; ``select_into`` writes the rows of a
SELECT; the ``show_*`` modules answer the SHOW statements that need more than the metadata; ``visibility`` decides
which statements of other users they list.
"""

from dsdbd.coordinator.statements.context import StatementContext
from dsdbd.coordinator.statements.executor import Series, execute, needs_post

__all__ = ["Series", "StatementContext", "execute", "needs_post"]
