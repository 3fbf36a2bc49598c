"""Prints the notes, errors, progress and summary of an import. Only the first errors are listed."""

from __future__ import annotations

import sys
import time
from collections import Counter
from typing import TextIO

from dsdb_cli.importing.saved_position import Progress
from dsdb_cli.output.table import counted, duration_text
from dsdb_cli.server.causes import Cause, has_cause
from dsdb_cli.terminal import shown_lines

MAX_PRINTED_ERRORS = 50
"""The maximum number of errors that are printed individually. Further errors are only counted."""
_INTERVAL_S = 10.0
_TERMINAL_INTERVAL_S = 1.0


class Report:
    """Prints the output of an import to ``out``. On a terminal, the progress line is updated in place."""

    def __init__(self, out: TextIO | None = None) -> None:
        self._out = out or sys.stderr
        self._is_terminal = self._out.isatty()
        self._started_s = self._shown_s = time.monotonic()
        self._named = 0
        self._has_type_conflict = False
        self._unnamed: Counter[str] = Counter()
        self._has_progress_line = False

    def say(self, text: str) -> None:
        """Print a message, escaping any control characters that come from the source."""
        if self._has_progress_line:
            print("\r\x1b[K", end="", file=self._out)
            self._has_progress_line = False
        print(shown_lines(text), file=self._out, flush=True)

    def print_error(self, place: str, cause: str, text: str = "", count: int = 1) -> None:
        """Print an error about rejected input, or only count it after the first ``MAX_PRINTED_ERRORS`` errors."""
        self._has_type_conflict |= has_cause(cause, Cause.TYPE_CONFLICT)
        if self._named < MAX_PRINTED_ERRORS:
            self._named += 1
            detail = f": {_shortened(text)}" if text else f" ({count:,} rows)" if count > 1 else ""
            self.say(f"{place}: {cause}{detail}")
        else:
            self._unnamed[cause] += count

    def progress(self, stored: int, share: float, share_at_start: float) -> None:
        """Show the progress at most once per interval. An earlier run had imported the fraction ``share_at_start``."""
        now_s = time.monotonic()
        if now_s - self._shown_s < (_TERMINAL_INTERVAL_S if self._is_terminal else _INTERVAL_S):
            return
        self._shown_s = now_s
        text = counted(stored, "point") + (f", {min(99, int(share * 100))} %" if share > 0 else "")
        if share > 0 and (done := share - share_at_start) > 0.001:
            text += f", about {duration_text((now_s - self._started_s) * (1 - share) / done)} left"
        if self._is_terminal:
            print(f"\r\x1b[K{text}", end="", file=self._out, flush=True)
            self._has_progress_line = True
        else:
            self.say(text)

    def finish(self) -> None:
        """Print a summary of the errors that were only counted, and advice on any field type conflicts."""
        for cause, count in self._unnamed.most_common():
            self.say(f"{count:,} more rejected: {cause}")
        self._unnamed.clear()
        if self._has_type_conflict:
            self.say(
                "A field has one type in each shard group. If the stored field is a float, import a table with -types, "
                "as in -types level=float. Otherwise, import the rejected points into another measurement."
            )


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


def _shortened(text: str) -> str:
    line = " ".join(text.split("\n"))
    return line if len(line) <= 200 else f"{line[:200]}…"
