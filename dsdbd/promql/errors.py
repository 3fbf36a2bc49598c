"""The errors and notes of PromQL queries."""

from __future__ import annotations

from dsdbd.errors import QueryParseError, RequestError


class EvaluationError(RequestError):
    """A valid query cannot be evaluated on the stored data."""

    http_status = 422
    code = "evaluation_failed"


class TooLarge(EvaluationError):
    """A query exceeds a limit on samples or intermediate results. Fewer steps or series at once may fit."""


class SampleLimitExceeded(TooLarge):
    """A query needs too many samples at once."""


class Info(str):
    """A note about a result that is only informational. All other notes are warnings."""

    __slots__ = ()


def parse_error(query: str, position: int, reason: str) -> QueryParseError:
    """Return the error for a problem at a 0-based character offset in a query, in Prometheus' format."""
    line, column = query.count("\n", 0, position) + 1, position - query.rfind("\n", 0, position)
    return QueryParseError(f"{line}:{column}: parse error: {reason}")
