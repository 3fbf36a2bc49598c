"""Adds the shards that a statement reads to the text of DuckDB's EXPLAIN.

DuckDB passes its filters to a table only when a scan starts. EXPLAIN ANALYZE runs every scan. Without ANALYZE, a query
that reads a single table is started, and stopped before its scan reads anything.
"""

from __future__ import annotations

import contextlib
import re
from typing import TYPE_CHECKING, Any

import duckdb
import pyarrow as pa

if TYPE_CHECKING:
    from dsdbd.query import SelectPlan
    from dsdbd.sql.worker.bound_statement import BoundStatement
    from dsdbd.sql.worker.daemon_link import DaemonLink
    from dsdbd.sql.worker.instance import Instance, Parameters

_OTHER_FORMAT = re.compile(r"format (?!text)", re.IGNORECASE)
_UNKNOWN = "The shards are selected during execution; use EXPLAIN ANALYZE to list them."


class _ScanStopped(Exception):
    """Ends a query at the start of its scan."""


class ExplainedShards:
    """Collects the scans of one EXPLAIN statement. Create it before the statement starts."""

    def __init__(self, bound: BoundStatement, instance: Instance, daemon: DaemonLink) -> None:
        self._bound = bound
        self._instance = instance
        self._daemon = daemon
        self._plans: list[SelectPlan] = []
        daemon.on_read = self._plans.append

    def added_to(self, result: Any, parameters: Parameters) -> Any:
        """Return the result of EXPLAIN, an Arrow table, with the shards appended to the last plan."""
        if not self._bound.tables or _OTHER_FORMAT.search(self._bound.explain):
            return result
        rows = result.to_pylist()
        if rows[-1]["explain_key"] == "analyzed_plan" or self._start_only_scan(parameters):
            text = "\n".join(dict.fromkeys(map(self._daemon.explain, self._plans))) or "No shards are read."
        else:
            text = _UNKNOWN
        rows[-1]["explain_value"] += f"\n{text}\n"
        return pa.Table.from_pylist(rows, result.schema)

    def _start_only_scan(self, parameters: Parameters) -> bool:
        """Record the plan of the query's scan. Return False if the query has several sources, or starts no scan."""
        statement = self._bound.statement
        sources = sum(node["type"] in ("BASE_TABLE", "TABLE_FUNCTION", "JOIN") for node in statement.typed_nodes)
        if sources != 1 or statement.tree["statements"][0]["node"]["type"] != "SELECT_NODE":
            return False

        def stop(plan: SelectPlan) -> None:
            self._plans.append(plan)
            raise _ScanStopped

        self._daemon.on_read = stop
        with (
            contextlib.suppress(duckdb.Error, OSError, pa.ArrowException, _ScanStopped),
            self._instance.run(self._bound.query, parameters, 1) as reader,
        ):
            next(iter(reader), None)
        self._daemon.failure = None
        return bool(self._plans)
