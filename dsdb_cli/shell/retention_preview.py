"""Finds the statements that may shorten a retention period, and builds those that list what would be deleted."""

from __future__ import annotations

import math
import re
from typing import NamedTuple

from dsdb_cli.shell.delete_preview import matching, preview_of
from dsdb_cli.shell.statements import masked
from dsdbd.text.typed_text import plain_text

_CHANGE = re.compile(r"(?:^|;)\s*+alter\s++retention\b.*\b(?:duration|size)\b", re.IGNORECASE | re.DOTALL)
_HEAD = re.compile(r'alter\s++retention\s++policy\s*+("_*+"|\w++)\s*+on\s*+("_*+"|\w++)', re.IGNORECASE)
_CLAUSE = re.compile(
    r"\b(?:shard\s++duration\s++\w++|duration\s++(?P<duration>\w++)|max\s++size\s*+(?P<size>'_*+'|[\d.]*+\s*+\w++))",
    re.IGNORECASE,
)
_UNITS_S = {"ns": 1e-9, "u": 1e-6, "µ": 1e-6, "ms": 1e-3, "s": 1, "m": 60, "h": 3600, "d": 86_400, "w": 604_800}
_PART = re.compile(r"(\d++(?:\.\d++)?)(ns|ms|[uµsmhdw])")


class RetentionChange(NamedTuple):
    """An ALTER RETENTION POLICY statement with a DURATION or MAX SIZE clause.

    ``preview`` is its EXPLAIN statement, or None if the statement was not understood. ``database`` is quoted as in the
    statement. ``duration`` is empty if the duration does not change.
    """

    statement: str
    preview: str | None = None
    policy: str = ""
    database: str = ""
    duration: str = ""
    limits_size: bool = False

    def shortens(self, current: str | None) -> bool:
        """Return True unless the new duration is known to be at least the ``current`` one."""
        new_s, old_s = _seconds(self.duration), _seconds(current or "INF")
        return bool(self.duration) and (new_s is None or new_s < (math.inf if old_s is None else old_s))


def retention_changes_of(text: str) -> list[RetentionChange]:
    """Return the statements in InfluxQL text that change the duration or the size limit of a retention policy."""
    changes = map(_change, matching(_CHANGE, text))
    return [one for one in changes if one.preview is None or one.duration or one.limits_size]


def _change(statement: str) -> RetentionChange:
    shape = masked(statement)
    head = _HEAD.match(shape)
    if head is None or plain_text(shape) != shape or preview_of(statement) is None:
        return RetentionChange(statement)
    clauses = list(_CLAUSE.finditer(shape, head.end()))
    policy, database = (statement[head.start(group) : head.end(group)] for group in (1, 2))
    return RetentionChange(
        statement,
        # Other clauses are left out, because EXPLAIN would describe a DOWNSAMPLE clause instead.
        " ".join(["EXPLAIN", *(statement[one.start() : one.end()] for one in (head, *clauses))]),
        re.sub(r'\\(["\\])', r"\1", policy[1:-1]) if policy.startswith('"') else policy,
        database,
        next((one["duration"] for one in clauses if one["duration"]), ""),
        any(one["size"] and one["size"].lower() not in ("off", "inf") for one in clauses),
    )


def _seconds(duration: str) -> float | None:
    """Return the length of a retention period, or None if it is invalid. A duration of 0 is infinite."""
    if duration.lower() == "inf":
        return math.inf
    if not duration or _PART.sub("", duration):
        return None
    return sum(float(amount) * _UNITS_S[unit] for amount, unit in _PART.findall(duration)) or math.inf
