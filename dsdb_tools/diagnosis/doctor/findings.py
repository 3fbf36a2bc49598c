"""The check results of `dsdb doctor`, each with a measured value, the requirement and advice.

This module performs no I/O.
"""

from __future__ import annotations

import enum
from collections.abc import Iterable, Sequence
from typing import NamedTuple

from dsdb_cli.output.table import join_cells, padded_rows

_SUBJECT_LABELS = {
    "processors": "CPUs",
    "name of this node": "host name",
    "compiled line protocol": "compiled line protocol parser",
    "compiled splitting of writes by shard": "compiled write partitioner",
    "compiled digests of replicas": "compiled replica digests",
    "compiled remote write": "compiled remote write parser",
    "compiled JSON answers": "compiled JSON encoder",
    "compiled small scans": "compiled segment scanner",
}
"""Display labels for the `dsdb doctor` checks whose names in the JSON output must stay unchanged for compatibility."""
_VALUE_LABELS = {"there": "installed"}


class Urgency(enum.IntEnum):
    """The severity of a `dsdb doctor` check result. The names match the states in `dsdb status`."""

    FAIL = 0
    """The node cannot start, or may lose data."""
    WARN = 1
    PASS = 2


class Finding(NamedTuple):
    """The result of one `dsdb doctor` check. ``advice`` is empty if nothing needs to change."""

    urgency: Urgency
    subject: str
    measured: str
    needed: str
    advice: str = ""


def judged(subject: str, measured: str, needed: str, advice: str, *, urgency: Urgency | None) -> Finding:
    """Return the result of a `dsdb doctor` check: a pass if ``urgency`` is None, otherwise a problem with advice."""
    return (
        Finding(Urgency.PASS, subject, measured, needed)
        if urgency is None
        else Finding(urgency, subject, measured, needed, advice)
    )


def ordered(findings: Iterable[Finding]) -> list[Finding]:
    """Sort the `dsdb doctor` check results by severity, most severe first, and otherwise keep their order."""
    return sorted(findings, key=lambda finding: finding.urgency)


def finding_lines(findings: Sequence[Finding]) -> list[str]:
    """Format the `dsdb doctor` check results as a table, with any advice on the line below its result."""
    rows = [("STATE", "CHECK", "MEASURED", "NEEDED")]
    for one in findings:
        measured, needed = (_VALUE_LABELS.get(value, value) for value in (one.measured, one.needed))
        rows.append((one.urgency.name.lower(), _SUBJECT_LABELS.get(one.subject, one.subject), measured, needed))
    lines = []
    for cells, advice in zip(padded_rows(rows), ("", *(one.advice for one in findings)), strict=True):
        lines.append(join_cells(cells))
        if advice:
            lines.append(f"      → {advice}")
    return lines


def documents(findings: Iterable[Finding]) -> list[dict[str, str]]:
    """Convert the `dsdb doctor` check results to JSON-serializable dictionaries."""
    return [
        {
            "state": one.urgency.name.lower(),
            "what": one.subject,
            "measured": one.measured,
            "needed": one.needed,
            "advice": one.advice,
        }
        for one in findings
    ]
