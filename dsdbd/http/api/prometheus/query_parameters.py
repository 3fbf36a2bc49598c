"""Converts the parameters of Prometheus' query API to queries. Performs no I/O."""

from __future__ import annotations

import re
from collections.abc import Callable, Mapping, Sequence
from datetime import datetime
from typing import Literal, TypeVar

from dsdbd.errors import QueryParseError, RequestError
from dsdbd.limits import MAX_PROMQL_ELEMENTS, MAX_PROMQL_STEPS
from dsdbd.model.timestamps import MAX_TIME_NS, MIN_TIME_NS
from dsdbd.promql.evaluation.aggregations import AGGREGATIONS
from dsdbd.promql.evaluation.evaluator import FUNCTIONS
from dsdbd.promql.evaluation.steps import DEFAULT_LOOKBACK_MS, Query
from dsdbd.promql.reading.listing import ListRequest
from dsdbd.promql.reading.selection import NS_PER_MS, Selection
from dsdbd.promql.syntax import literals, tree
from dsdbd.promql.syntax.durations import INSTANT, QueryTimes
from dsdbd.promql.syntax.formatting import format_query
from dsdbd.promql.syntax.parser import parse

_Value = TypeVar("_Value")
_MIN_MS, _MAX_MS = MIN_TIME_NS // NS_PER_MS, MAX_TIME_NS // NS_PER_MS
_EXTREME_TIMES_MS = {"-292273086-05-16T16:47:06Z": _MIN_MS, "292277025-08-18T07:12:54.999999999Z": _MAX_MS}
"""The times that Prometheus' Go client sends for an unbounded range."""
_RESTORE_START = "default_rollup(ALERTS_FOR_STATE{"
"""The start of the MetricsQL query with which recent versions of vmalert restore alerts. It respects stale markers."""
_STATUS_ENTRIES, _MAX_STATUS_ENTRIES = 10, 10_000
_ESCAPED_CHARACTER = re.compile(r"_([0-9a-fA-F]{0,6})_")


def instant_query(params: Mapping[str, str], now_ms: int) -> Query:
    """Return the query of a request to ``query``. Raises RequestError."""
    time_ms = _parameter(params, "time", _time_ms, now_ms)
    text = params.get("query", "")
    if text.startswith(_RESTORE_START):
        state = _expression(text.removeprefix("default_rollup"), "query")
        if isinstance(state, tree.RangeSelector):
            return Query(tree.Selector(state.matchers, state.shift), time_ms, time_ms, 0, state.range_ms)
    return Query(_expression(text, "query"), time_ms, time_ms, 0, _lookback_ms(params))


def formatted_query(params: Mapping[str, str]) -> str:
    """Return the query of a ``format_query`` request in its standard layout."""
    try:
        return format_query(params.get("query", ""), AGGREGATIONS, FUNCTIONS)
    except QueryParseError as error:
        raise QueryParseError(f'invalid parameter "query": {error.message}') from None


def federation_queries(params: Mapping[str, str], selectors: Sequence[str], now_ms: int) -> list[Query]:
    """Return an instant query for each selector of a request to ``federate``. Raises RequestError."""
    selections = list_request("series", {}, selectors, "").selections if selectors else ()
    lookback_ms = _lookback_ms(params)
    return [Query(tree.Selector(one.matchers, tree.Shift()), now_ms, now_ms, 0, lookback_ms) for one in selections]


def status_request(params: Mapping[str, str], selectors: Sequence[str]) -> ListRequest:
    """Return the series that ``status/tsdb`` counts, and the length of its lists. Raises RequestError."""
    limit = _parameter(params, "limit", _count, _STATUS_ENTRIES)
    if not 0 < limit <= _MAX_STATUS_ENTRIES:
        raise RequestError(f'invalid parameter "limit": it must be between 1 and {_MAX_STATUS_ENTRIES}')
    return list_request("names", params, selectors, "")._replace(limit=limit)


def range_query(params: Mapping[str, str]) -> Query:
    """Return the query of a request to ``query_range``. Raises RequestError."""
    start_ms, end_ms = _parameter(params, "start", _time_ms), _parameter(params, "end", _time_ms)
    if end_ms < start_ms:
        raise RequestError('invalid parameter "end": end timestamp must not be before start time')
    step_ms = _parameter(params, "step", _duration_ms)
    if (end_ms - start_ms) // step_ms > MAX_PROMQL_STEPS:
        raise RequestError(
            f"exceeded maximum resolution of {MAX_PROMQL_STEPS:,} points per timeseries (MAX_PROMQL_STEPS); use a "
            "larger step or a shorter time range"
        )
    expression = _expression(params.get("query", ""), "query", QueryTimes(step_ms, end_ms - start_ms))
    if isinstance(expression, str | tree.RangeSelector | tree.Subquery):
        kind = "string" if isinstance(expression, str) else "range vector"
        raise RequestError(
            f'invalid parameter "query": invalid expression type "{kind}" for range query, must be Scalar or instant '
            "Vector"
        )
    return Query(expression, start_ms, end_ms, step_ms, _lookback_ms(params))


def list_request(
    kind: Literal["series", "names", "values"], params: Mapping[str, str], selectors: Sequence[str], label: str
) -> ListRequest:
    """Return the request for ``series``, ``labels`` or the values of ``label``. Raises RequestError."""
    if kind == "series" and not selectors:
        raise RequestError("no match[] parameter provided")
    if len(selectors) > MAX_PROMQL_ELEMENTS:
        raise RequestError(f"the request has more than {MAX_PROMQL_ELEMENTS} match[] parameters (MAX_PROMQL_ELEMENTS)")
    times_ms = _parameter(params, "start", _list_time_ms, _MIN_MS), _parameter(params, "end", _list_time_ms, _MAX_MS)
    selections = []
    for text in selectors:
        selector = _expression(text, "match[]")
        if not isinstance(selector, tree.Selector) or selector.shift != tree.Shift():
            raise RequestError('invalid parameter "match[]": expected a series selector, such as up{job="node"}')
        selections.append(Selection(selector.matchers, *times_ms))
    return ListRequest(kind, tuple(selections or [Selection((), *times_ms)]), _label_name(label), limit_of(params))


def limit_of(params: Mapping[str, str]) -> int:
    """Return the maximum number of series or strings in the result, or 0 for no limit. Raises RequestError."""
    return _parameter(params, "limit", _count, 0)


def integer_of(params: Mapping[str, str], name: str, default: int) -> int:
    """Return a parameter that may be negative. Raises RequestError."""
    return _parameter(params, name, lambda text: -_count(text[1:]) if text[0] == "-" else _count(text), default)


def timeout_ms(params: Mapping[str, str]) -> int:
    """Return the timeout that the client requests, or 0 for none. Raises RequestError."""
    return _parameter(params, "timeout", _duration_ms, 0)


def _lookback_ms(params: Mapping[str, str]) -> int:
    return _parameter(params, "lookback_delta", _non_negative_duration_ms, 0) or DEFAULT_LOOKBACK_MS


def _parameter(
    params: Mapping[str, str], name: str, convert: Callable[[str], _Value], default: _Value | None = None
) -> _Value:
    text = params.get(name, "")
    if not text and default is not None:
        return default
    try:
        return convert(text)
    except ValueError as error:
        raise RequestError(f'invalid parameter "{name}": {error}') from None


def _expression(text: str, name: str, times: QueryTimes = INSTANT) -> tree.Node:
    try:
        return parse(text, AGGREGATIONS, FUNCTIONS, times)
    except QueryParseError as error:
        raise QueryParseError(f'invalid parameter "{name}": {error.message}') from None


def _time_ms(text: str) -> int:
    try:
        seconds = float(text)
    except ValueError:
        try:
            time = datetime.fromisoformat(text)
        except ValueError:
            time = None
        if time is None or time.tzinfo is None:
            raise ValueError(
                f'cannot parse "{text[:40]}" to a valid timestamp; use Unix seconds or RFC 3339 with a time zone'
            ) from None
        return int(time.replace(microsecond=0).timestamp()) * 1000 + time.microsecond // 1000
    return literals.timestamp_ms(seconds)


def _list_time_ms(text: str) -> int:
    """Parse a bound of the time range of a list, which may be far outside the range of stored timestamps."""
    if text in _EXTREME_TIMES_MS:
        return _EXTREME_TIMES_MS[text]
    try:
        return round(min(max(float(text) * 1000, _MIN_MS), _MAX_MS))
    except ValueError:
        return _time_ms(text)


def _non_negative_duration_ms(text: str) -> int:
    try:
        length_ms = literals.duration_ms(text)
    except ValueError:
        length_ms = -1
    if length_ms < 0:
        raise ValueError(f'cannot parse "{text[:40]}" to a valid duration; use seconds, or a duration such as 1m')
    return length_ms


def _duration_ms(text: str) -> int:
    length_ms = _non_negative_duration_ms(text)
    if not length_ms:
        raise ValueError("the duration must be at least 1ms")
    return length_ms


def _count(text: str) -> int:
    if not (text.isascii() and text.isdecimal() and len(text) < 19):
        raise ValueError(f'"{text[:40]}" is not a non-negative integer')
    return int(text)


def _label_name(text: str) -> str:
    """Return the label name in a URL, where ``U__service_2e_name`` stands for ``service.name``."""
    if not text.startswith("U__"):
        return text
    try:
        name = _ESCAPED_CHARACTER.sub(lambda found: chr(int(found[1] or "5f", 16)), text[3:])
        return name.encode().decode()
    except ValueError:
        return text
