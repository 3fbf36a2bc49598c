"""Accounts for every row of an import in the final report. This module performs no I/O."""

from __future__ import annotations

from dsdb_cli.importing.saved_position import Progress
from dsdb_cli.output.table import counted


def summary(progress: Progress, verb: str, *, is_verified: bool = False) -> str:
    """Return a summary of the rows that were read, stored, rejected and skipped.

    The accepted rows are broken down further only if they have been verified.
    """
    stored = progress.accepted - (progress.duplicates + progress.missing if is_verified else 0)
    parts = [f"{counted(stored, 'point')} {verb}", f"{progress.rejected:,} rejected"]
    if is_verified:
        parts.append(counted(progress.duplicates, "duplicate"))
        if progress.missing:
            parts.append(f"{progress.missing:,} missing")
    parts += [f"{rows:,} {reason}" for reason, rows in progress.skipped.items()]
    read = progress.accepted + progress.rejected + sum(progress.skipped.values())
    errors = f" See the {counted(progress.errors, 'other error')} above." if progress.errors else ""
    return f"{counted(read, 'row')} read: {', '.join(parts)}.{errors}"
