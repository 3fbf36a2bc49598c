"""One-line bugs that the fast tests once missed. ``make mutation`` fails unless every one is caught."""

from __future__ import annotations

import ast

from tests.mutation.mutants import PACKAGE, Mutant, span

KNOWN_BUGS = {
    "unsynced-append": ("storage/wal/log.py _write", "os.fdatasync(fd)", "None"),
    "unsynced-rename": ("system/disk/durable_files.py replacing", "os.fsync(fd)", "None"),
    "half-is-a-quorum": ("coordinator/writes/consistency.py required_acks", "owners // 2 + 1", "(owners + 1) // 2"),
    "shard-omitted": (
        "coordinator/reads/scatter_gather.py _choose_untried",
        "cancelled.options.may_omit(place.shard.id)",
        "True",
    ),
    "millisecond-skipped": ("coordinator/reads/promql_executor.py _read", "middle_ms + 1", "middle_ms + 2"),
    "read-permits-writes": ("auth/authorizer.py may_write", "Privilege.WRITE", "Privilege.READ"),
    "parse-errors-ignored": ("http/api/writes/coalescer.py _join_lines", "not parsed.is_complete", "False"),
    "counter-reset-ignored": ("promql/evaluation/range_functions.py _irate", "last < previous", "False"),
    "empty-summary-verified": ("query/downsampling/verify.py _are_equal", "expected is found", "True"),
    "unstable-clock-trusted": (
        "services/retention.py run_once",
        "stood_s < min(CLOCK_SETTLE_S, self._interval_s / 2)",
        "False",
    ),
    "zero-minimum-is-positive": (
        "query/summaries/conditions.py _is_decided",
        "np.greater(low, 0) | (high <= 0)",
        "np.greater_equal(low, 0) | (high <= 0)",
    ),
    "later-rows-of-a-majority": (
        "coordinator/balancing/later_rows.py copy_later_rows",
        "services.repair.read_repair.repair_from_all(node.data_id, [place], min_ns=successor.start_ns)",
        "services.repair.read_repair.repair_from_majority(node.data_id, [place], None, successor.start_ns, 2**63 - 1)",
    ),
    "most-owners-skipped": (
        "coordinator/writes/replica_writer.py _skip_owners_set_aside",
        "2 * len(aside) <= len(write.sent_to)",
        "True",
    ),
    "automatic-events-shown": (
        "sql/system_tables/events.py _is_visible",
        "session.may_read(event.database)",
        "not event.address or session.may_read(event.database)",
    ),
}
"""The module and function, the correct expression and the wrong expression of each bug."""


def known_bug(name: str) -> Mutant:
    """Locate a bug in the current source. Raises LookupError unless its expression occurs exactly once."""
    place, correct, wrong = KNOWN_BUGS[name]
    path, function = place.split()
    found = [
        node
        for scope in ast.walk(ast.parse((PACKAGE / path).read_text()))
        if isinstance(scope, ast.FunctionDef | ast.AsyncFunctionDef) and scope.name == function
        for node in ast.walk(scope)
        if isinstance(node, ast.expr) and ast.unparse(node) == correct
    ]
    if len(found) != 1:
        raise LookupError(f"{place} contains `{correct}` {len(found)} times; update {name} in {__file__}")
    return Mutant(name, "known bugs", path, span(found[0]), correct, wrong)
