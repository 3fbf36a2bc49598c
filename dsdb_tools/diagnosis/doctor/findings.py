"""What `dsdb doctor` found: a measured value, what is needed, and what to change. Pure."""

from __future__ import annotations

import enum
from collections.abc import Iterable, Sequence
from typing import NamedTuple

from dsdb_cli.output.table import join_cells, padded_rows


class Urgency(enum.IntEnum):
    """How soon something has to change; the names are those of `dsdb status`."""

    FAIL = 0
    """The node does not start, or loses points."""
    WARN = 1
    PASS = 2


class Finding(NamedTuple):
    """One line; ``advice`` is empty where nothing has to change."""

    urgency: Urgency
    subject: str
    measured: str
    needed: str
    advice: str = ""


def judged(subject: str, measured: str, needed: str, advice: str, *, urgency: Urgency | None) -> Finding:
    """A finding with its advice if it has an urgency, else one that is well."""
    return (
        Finding(Urgency.PASS, subject, measured, needed)
        if urgency is None
        else Finding(urgency, subject, measured, needed, advice)
    )


def ordered(findings: Iterable[Finding]) -> list[Finding]:
    """The most urgent first, else as they were found."""
    return sorted(findings, key=lambda finding: finding.urgency)


def finding_lines(findings: Sequence[Finding]) -> list[str]:
    """A line for each finding, and its advice below it."""
    rows = [("STATE", "WHAT", "MEASURED", "NEEDED")]
    rows += [(one.urgency.name.lower(), one.subject, one.measured, one.needed) for one in findings]
    lines = []
    for cells, advice in zip(padded_rows(rows), ("", *(one.advice for one in findings)), strict=True):
        lines.append(join_cells(cells))
        if advice:
            lines.append(f"      → {advice}")
    return lines


def documents(findings: Iterable[Finding]) -> list[dict[str, str]]:
    """The findings as JSON documents."""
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
