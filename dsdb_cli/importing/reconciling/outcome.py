"""Accounts for every row of an import in the final report. This module performs no I/O."""

from __future__ import annotations

from dataclasses import dataclass

from dsdb_cli.importing.reconciling.ledger import Count
from dsdb_cli.importing.saved_position import Progress
from dsdb_cli.output.table import counted


@dataclass(frozen=True, slots=True)
class Outcome:
    """A breakdown of the rows that the cluster accepted into stored, duplicate and missing rows."""

    stored: int
    duplicates: int
    missing: int

    @staticmethod
    def of(progress: Progress, count: Count) -> Outcome:
        """Compute the outcome from the write responses and the number of points found in the cluster."""
        # ``count.sent`` also includes well-formed points that the cluster rejected, which are not missing.
        missing = min(progress.accepted, max(0, count.sent - count.found - progress.rejected_points))
        stored = min(count.found, progress.accepted - missing)
        return Outcome(stored, progress.accepted - stored - missing, missing)


def summary(progress: Progress, outcome: Outcome | None, verb: str = "stored") -> str:
    """Return a summary of the rows that were read, stored, rejected and skipped.

    Without ``outcome``, the accepted rows are not broken down further.
    """
    parts = [f"{counted(outcome.stored if outcome else progress.accepted, 'point')} {verb}"]
    parts.append(f"{progress.rejected:,} rejected")
    if outcome is not None:
        parts.append(counted(outcome.duplicates, "duplicate"))
        if outcome.missing:
            parts.append(f"{outcome.missing:,} missing")
    parts += [f"{rows:,} {reason}" for reason, rows in progress.skipped.items()]
    read = progress.accepted + progress.rejected + sum(progress.skipped.values())
    errors = f" See the {counted(progress.errors, 'other error')} above." if progress.errors else ""
    return f"{counted(read, 'row')} read: {', '.join(parts)}.{errors}"
