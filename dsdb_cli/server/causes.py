"""Classifies the errors and warnings of a server. No other module of the CLI or the tools interprets their wording.

The InfluxDB 1.x API reports them only as text, whether the server is InfluxDB or any release of DSDB.
"""

from __future__ import annotations

import enum
import re
from collections.abc import Iterable

from dsdbd.errors import STALE_RESULT

_DROPPED = re.compile(r"dropped=(\d+)\s*\Z")
_MORE = re.compile(r"^(\d+) more lines like these", re.MULTILINE)


class Cause(enum.Enum):
    """A condition that a server's message reports. The value is a pattern that finds it."""

    NO_DATABASE = "^database not found"
    NO_POLICY = "^retention policy not found"
    POLICY_CONFLICT = "^retention policy conflicts with an existing policy$"
    ALREADY_EXISTS = "already exists$"
    UNKNOWN_STATEMENT = "^error parsing query"
    UNKNOWN_POLICY_OPTION = "^error parsing query: found (READ|PARTITION|SHARDS), expected"
    NO_TOKENS = "unknown field `access`|every node in the cluster to run DSDB 0.5.0"
    IMPORTED_BEFORE = "were imported before"
    NAME_TAKEN = "; see SHOW BUCKETS$"
    NO_EXACT_CASTS = "found exact_[a-z]+, expected|^exact casts are not available"
    OMITTED_TYPES = "field has several types: the result omits"
    NEEDS_ADMIN = "requires admin privilege"
    ACCESS_DENIED = "authoriz|authentic"
    TOO_MANY_QUERIES = "max-concurrent-queries limit exceeded"
    TOO_MANY_SERIES = "max-select-series limit"
    TOO_MANY_INTERVALS = "max-select-buckets limit"
    QUERY_TOO_LARGE = "max-select-point limit|query-timeout limit"
    STALE = STALE_RESULT
    REJECTED_LINES = "^partial write|^unable to parse"
    UNPARSABLE = "unable to parse"
    TYPE_CONFLICT = "^field type conflict"
    EXPIRED = "^points beyond retention policy"
    SIZE_LIMITED = "has a MAX SIZE"
    OTHER_RESOLUTION = "^their time range already has data at another resolution"
    # The following are reported by Prometheus, VictoriaMetrics and similar servers.
    SOURCE_LIMIT = r"(?i)exceed|too many|\blimit\b|-search\.max|time-?out|timed out"
    SOURCE_SERIES_LIMIT = "matching (?:unique )?time ?series|series limit|number of series|maxUniqueTimeseries"
    SOURCE_TIMEOUT = "(?i)status 504|time-?out|timed out|deadline exceeded"
    SOURCE_BUSY = "maxConcurrentRequests"
    OUTSIDE_SOURCE_RETENTION = "denyQueriesOutsideRetention"
    LIST_TRUNCATED = "^results truncated due to limit"


def has_cause(message: str, *causes: Cause) -> bool:
    """Return True if a server's message reports any of the causes."""
    return any(re.search(cause.value, message) for cause in causes)


def merged_reason(reason: str, earlier: Iterable[str]) -> str:
    """Return the reason under which to count rejected rows. The first collision with a summary stands for all."""
    if not has_cause(reason, Cause.OTHER_RESOLUTION):
        return reason
    return next((one for one in earlier if has_cause(one, Cause.OTHER_RESOLUTION)), reason)


def line_reason(message: str) -> str:
    """Return the reason why a single line was rejected, without the line text and the server's prefix and suffix."""
    text = _DROPPED.sub("", message.removeprefix("partial write: ")).strip()
    return text.rpartition("': ")[2] if text.startswith("unable to parse '") else text


def rejected_count(message: str) -> int:
    """Return the number of rejected lines that the error of a write reports."""
    dropped, more = _DROPPED.search(message), _MORE.search(message)
    return message.count("unable to parse '") + int(dropped[1] if dropped else 0) + int(more[1] if more else 0)
