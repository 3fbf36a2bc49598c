"""Keeps a statement from combining rows that it read before, during and after a rewrite.

A schema change stores its first copy only after every node has its record (``schema_changes.fence``). A read is
therefore unaffected if, when it has ended, the local metadata shows neither such a record nor a newly logged change.
"""

from __future__ import annotations

import asyncio
from functools import lru_cache
from typing import TYPE_CHECKING, NamedTuple

from dsdbd.errors import Unavailable
from dsdbd.influxql import ast, parse
from dsdbd.meta.state import RewriteKind, lookups
from dsdbd.meta.state.rewrites import describe, rewrites_since
from dsdbd.model.patterns import pattern_of

if TYPE_CHECKING:
    from collections.abc import Collection, Sequence

    from dsdbd.coordinator.reads.cancellation import Cancellation
    from dsdbd.coordinator.reads.read_options import ReadOptions
    from dsdbd.meta.metadata import Metadata

_MAX_WAIT_S = 5.0
_MAX_FIELD_WAIT_S = 1.0
"""How long a statement waits for the change of a field before it is known whether the statement uses that field."""
_POLL_S = 0.02


class ReadScope(NamedTuple):
    """The data that a read covers: measurements by name or RE2 pattern, and an inclusive time range."""

    database: str
    policy: str
    names: Collection[str]
    patterns: Collection[str]
    times: tuple[int, int]
    fields: Collection[str] | None = None
    """The fields whose values are read, or None for all fields."""
    has_all_rows: bool = False
    """Whether the result also has the rows without those fields, as in SQL."""

    def ignores(self, statement: str) -> bool:
        """Return whether a schema change affects only fields that the read does not depend on."""
        if self.fields is None or not statement:
            return False
        change = _parsed(statement)
        if isinstance(change, ast.RenameField):
            return change.field not in self.fields and change.new_field not in self.fields
        return isinstance(change, ast.DropField) and change.field not in self.fields and not self.has_all_rows

    def includes_any(self, measurements: Collection[str]) -> bool:
        """Return whether the read covers one of the measurements."""
        return any(
            one in self.names or any(pattern_of(text).matches(one) for text in self.patterns) for one in measurements
        )


@lru_cache(maxsize=64)
def _parsed(statement: str) -> ast.Statement:
    return parse(statement)[0]


def scope_of(database: str, policy: str, sources: Sequence[ast.Source], times: tuple[int, int]) -> ReadScope:
    """Return the scope of a FROM clause without subqueries. An empty clause covers all measurements."""
    found = [one for one in sources if isinstance(one, ast.Measurement)]
    patterns = [one.regex.pattern for one in found if one.regex] if found else [""]
    return ReadScope(database, policy, [one.name for one in found], patterns, times)


class RewriteGuard:
    """Checks the reads of statements whose options have ``watches_rewrites``."""

    def __init__(self, metadata: Metadata) -> None:
        self._metadata = metadata

    def is_needed(self, database: str, options: ReadOptions) -> bool:
        """Return quickly whether a rewrite may affect a read. If none can, the statement has begun to read."""
        if not options.watches_rewrites:
            return False
        state = self._metadata.state
        owner = state.databases.get(database)
        if owner is not None and owner.schema_changes:
            return True
        options.first_index = options.first_index or state.index
        return bool(state.rewrites) and state.rewrites[-1].index > options.first_index

    async def wait(self, scope: ReadScope | None, cancelled: Cancellation) -> None:
        """Wait briefly for a schema change, and then ``check`` the scope. None is a read that any state suits."""
        options = cancelled.options
        if scope is not None and not _accepts_change(options):
            if not options.first_index:
                await self._wait(scope._replace(fields=None), cancelled, _MAX_FIELD_WAIT_S)
            await self._wait(scope, cancelled, _MAX_WAIT_S - _MAX_FIELD_WAIT_S)
        options.first_index = options.first_index or self._metadata.state.index
        if scope is not None:
            self.check(scope, options)

    async def _wait(self, scope: ReadScope, cancelled: Cancellation, timeout_s: float) -> None:
        loop = asyncio.get_running_loop()
        deadline_s = loop.time() + timeout_s
        while self._running(scope) and loop.time() < deadline_s:
            # A statement that has begun to read can continue only if the change is rejected.
            if cancelled.options.first_index and self._running(scope, committed=True):
                break
            cancelled.check()
            await asyncio.sleep(_POLL_S)

    def check(self, scope: ReadScope, options: ReadOptions) -> None:
        """Raise Unavailable if a schema change, or for a copy any rewrite, overlaps the statement. Thread-safe."""
        if options.stores_result:
            scope = scope._replace(fields=None)
        if statement := self._running(scope):
            problem = f"{statement} is in progress, so the query could miss rows or count them twice"
            if not _accepts_change(options):
                raise Unavailable(f"{problem}; retry when it has finished")
            options.schema_change = problem
        if options.schema_change:
            return
        state = self._metadata.state
        owner = state.databases.get(scope.database)
        policy = None if owner is None or not scope.policy else lookups.resolve_policy(owner, scope.policy)
        name = scope.policy if policy is None else policy.name
        for one in rewrites_since(state, options.first_index, scope.database, name, scope.times):
            if (one.measurements and not scope.includes_any(one.measurements)) or scope.ignores(one.statement):
                continue
            if options.stores_result:
                raise Unavailable(
                    f"the copy may be incomplete, because {describe(one)} while it was being read; the points that "
                    "were already written remain; check the source, then repeat the statement"
                )
            if one.kind in (RewriteKind.SCHEMA_CHANGE, RewriteKind.SEVERAL):
                raise Unavailable(f"{describe(one)} while the query was reading it; retry the query")

    def _running(self, scope: ReadScope, *, committed: bool = False) -> str:
        """Return the statement of an unfinished schema change in the scope, or an empty string."""
        owner = self._metadata.state.databases.get(scope.database)
        for change in () if owner is None else owner.schema_changes:
            is_affected = scope.includes_any(change.measurements) and not scope.ignores(change.statement)
            if is_affected and (change.version or not committed):
                return change.statement
        return ""


def _accepts_change(options: ReadOptions) -> bool:
    """Return whether the request explicitly allows a stale result, and can still receive the warning."""
    can_warn = not options.answer_begun or bool(options.schema_change)
    return bool(options.allows_stale) and not options.stores_result and can_warn
