"""Removes statement literals from log lines, including the error messages and tracebacks that may quote them.

An error message can contain any part of a statement, quoted or not, so it is removed entirely.
"""

from __future__ import annotations

import json
import re
from typing import TYPE_CHECKING, Any

from dsdb_tools.diagnosis.report.literals import without_literals
from dsdbd.meta.state.meta_state import INTERNAL_DATABASE

if TYPE_CHECKING:
    from collections.abc import Iterable, Iterator

_STATEMENT_LOGGERS = ("query", "sql", "pgsql", "http", "continuous-queries", "audit")
"""The loggers whose error messages may quote a statement."""
_EVENTS_WITHOUT_STATEMENT = frozenset(
    (
        "SHOW QUERIES is incomplete: a node did not answer",
        "SHOW REPAIRS is incomplete: a node did not answer",
        "SQL worker terminated",
        "address not served",
        "connection refused",
        "data files cannot be read",
        "functions of SQL cannot be read",
        "the kernel does not restrict the file access of SQL workers",
    )
)
"""The log events whose error messages are kept, because they never quote a statement."""
_STATEMENT_KEYS = ("text", "query")
_AUDIT_NAMES = {"user": "user", "database": "database", "forwarded_for": "host", "name": "object"}
"""Maps each audit log key whose value is a name to the prefix of the pseudonyms that replace it in a report."""
_MESSAGE_KEYS = ("error", "reason")
_RECORD_START = re.compile(r'\d{4}-\d\d-\d\dT\d\d:|\{"time"')
_TEXT_LOGGER = re.compile(rf'\[(?:{"|".join(_STATEMENT_LOGGERS)})\]|"logger": "(?:{"|".join(_STATEMENT_LOGGERS)})"')
_TRACEBACK_START = "Traceback (most recent call last):"
_EXCEPTION = re.compile(r"[\w.]*+(?:: \[Errno \d++\] [\w /]++)?")
"""Matches an exception's type name, followed by the errno and its message if present."""


def clean_log(log: str) -> str:
    """Return a log, in JSON or human-readable form, without the literals of statements."""
    return "".join(f"{_clean_line(line)}\n" for line in _without_exception_messages(log.split("\n")) if line)


def anonymize_audit(log: str, names: dict[str, set[str]]) -> str:
    """Remove the statements from the audit lines of a log, and collect the names in those lines for anonymization.

    The names are added to ``names``. Audit lines can refer to dropped objects, whose names the cluster can no longer
    list.
    """
    lines = log.split("\n")
    for index, line in enumerate(lines):
        try:
            record = json.loads(line) if line.startswith("{") else {}
        except ValueError:
            continue
        if record.get("logger") == "audit":
            record.pop("text", None)
            lines[index] = json.dumps(record, ensure_ascii=False)
            for key, kind in _AUDIT_NAMES.items():
                if record.get(key, "-") not in ("-", INTERNAL_DATABASE):
                    names.setdefault(kind, set()).add(str(record[key]))
    return "\n".join(lines)


def _clean_line(line: str) -> str:
    try:
        record = json.loads(line) if line.startswith("{") else None
    except ValueError:
        record = None
    if record is not None:
        return json.dumps(_clean_record(record), ensure_ascii=False)
    # In a human-readable or truncated line, the values after the logger name cannot be separated reliably.
    logger = _TEXT_LOGGER.search(line)
    return line if logger is None else f"{line[: logger.end()]} …"


def _clean_record(record: dict[str, Any]) -> dict[str, Any]:
    may_quote = record.get("logger") in _STATEMENT_LOGGERS and str(record.get("event")) not in _EVENTS_WITHOUT_STATEMENT
    for key, value in record.items():
        if not isinstance(value, str):
            continue
        if key in _STATEMENT_KEYS:
            record[key] = without_literals(value)
        elif key in _MESSAGE_KEYS and may_quote:
            record[key] = "…"
        elif key == "path" and "?" in value:
            record[key] = f"{value.partition('?')[0]}?…"
        elif key == "exception":
            record[key] = "\n".join(_without_exception_messages(value.split("\n"), in_traceback=True))
    return record


def _without_exception_messages(lines: Iterable[str], *, in_traceback: bool = False) -> Iterator[str]:
    """Yield the log lines, reducing each traceback to its stack frames and exception types."""
    in_message = False
    for line in lines:
        if line == _TRACEBACK_START or _RECORD_START.match(line):
            in_traceback, in_message = line == _TRACEBACK_START, False
            yield line
        elif in_message:
            continue
        elif (in_traceback and not line.startswith("  ")) or line.startswith("  + Exception Group"):
            in_message = True
            exception = _EXCEPTION.match(line)
            yield line if exception and exception[0] == line else f"{exception[0] if exception else ''}: …"
        else:
            yield line
