"""Sends queries to the system and compares the responses with the reference."""

from __future__ import annotations

import json
import re
import time
from collections import Counter
from typing import TYPE_CHECKING, Any

import pyarrow as pa

from dsdbd.http.server.request_body import decompress_snappy
from dsdbd.model.histograms import messages
from tests.model_based import queries
from tests.model_based.system import Difference
from tests.model_based.workload import MEASUREMENTS

if TYPE_CHECKING:
    import random
    from collections.abc import Sequence

    from tests.model_based.queries import Query, Result
    from tests.model_based.reference import Reference
    from tests.model_based.system import Node, System

REPEATS = 3
"""The daemon caches the plan of a SELECT on its second use, so the third response is the first to come from it."""
_SHOWN_ROWS = 8


def check(source: random.Random, reference: Reference, system: System, changed: str, *, everything: bool) -> None:
    """Compare all points and the schema, and run a sample of the other queries, or all of them if ``everything``."""
    if not reference.policies:
        verify(source.choice(system.nodes), queries.Query("show", "SHOW DATABASES", dict))
        return

    def sample(candidates: Sequence[Query], always: int, count: int) -> list[Query]:
        rest = candidates[always:]
        return [*candidates[:always], *(rest if everything else source.sample(rest, min(count, len(rest))))]

    snapshot = queries.Snapshot(reference.points)
    chosen = queries.show_queries(snapshot, sorted(reference.policies))
    focus = changed or source.choice(sorted({name for name, _ in snapshot.series} & {*MEASUREMENTS}) or MEASUREMENTS)
    for policy in sorted(reference.policies):
        for name in dict.fromkeys((focus, *MEASUREMENTS)):
            table = snapshot.table(policy, name)
            if name != focus and not table.points:
                continue
            is_focus = name == focus and bool(table.points)
            chosen += sample(queries.influxql_queries(table), 1, 4 * is_focus)
            chosen += sample(queries.sql_queries(table), int(is_focus), int(is_focus))
        chosen += sample(queries.regex_queries(snapshot, policy), 1, 1)
        chosen += sample(queries.remote_read_queries(snapshot, policy), 0, 1)
    # A query may sort or cache rows, which changes the path that the next query takes.
    source.shuffle(chosen)
    for query in chosen:
        verify(source.choice(system.nodes), query)


def verify(node: Node, query: Query) -> None:
    """Raise Difference unless a node returns the expected result, also from its caches."""
    verified = None
    repeats = REPEATS if query.text.startswith("SELECT") and query.protocol != "sql" else 2
    for attempt in range(1, repeats + 1):
        before_ns = time.time_ns()
        status, body = _send(node, query)
        if body == verified and query.protocol != "windows from now":
            continue
        problem = _compare(query, status, body, before_ns, time.time_ns())
        if problem:
            raise Difference(f"{node}, {query.protocol}, request {attempt} of {repeats}: {query.text}\n{problem}")
        verified = body
        if node.repeated.get(query.text) == body:
            return  # this request already followed several others with the same result
    node.repeated[query.text] = body


def _send(node: Node, query: Query) -> tuple[int, bytes]:
    if query.protocol == "sql":
        return node.send("POST", "/sql", query.text.encode())
    if query.protocol != "remote read":
        return node.send("GET", "/query", q=query.text, epoch="ns")
    policy, first, last, *texts = query.text.split()
    matchers = [
        {"name": name.encode(), "type": ("=", "!=", "=~").index(operator), "value": value.encode()}
        for name, operator, value in (re.split("(=~|!=|=)", text) for text in texts)
    ]
    span = {"start_timestamp_ms": int(first) * 1000, "end_timestamp_ms": int(last) * 1000}
    request = messages.ReadRequest(queries=[{**span, "matchers": matchers}]).SerializeToString()
    return node.send("POST", "/api/v1/prom/read", pa.compress(request, codec="snappy", asbytes=True), rp=policy)


def _compare(query: Query, status: int, body: bytes, before_ns: int, after_ns: int) -> str:
    """Describe how a response differs from the reference; return an empty string if it does not."""
    unexpected = f"returned {status} {body[:2000].decode(errors='replace')}"
    if status != 200:
        return unexpected
    if query.protocol == "remote read":
        return _difference(query.expected(), _samples(body))
    document = json.loads(body)
    if query.protocol == "sql":
        if "error" in document:
            return unexpected
        return _difference({"": query.expected()}, {"": document["rows"]}, ordered=False)
    (result,) = document["results"]
    if query.protocol == "error":
        return "" if all(word in result.get("error", "") for word in query.expected()) else unexpected
    if "error" in result:
        return unexpected
    found: Result = {}
    for series in result.get("series", ()):
        tags = tuple(sorted(tag for tag in series.get("tags", {}).items() if tag[1]))
        if series.get("values"):
            found.setdefault((series.get("name", ""), tags), []).extend(series["values"])
    if query.protocol == "show":
        return _difference(query.expected(), found, ordered=False)
    arguments = []
    if query.protocol == "windows from now" and found:
        start_ns, day_ns = next(iter(found.values()))[0][0], queries.DAY * 10**9
        if (start_ns - before_ns) % day_ns > after_ns - before_ns:
            return f"a window starts at {start_ns}, which is not aligned to a now() from {before_ns} to {after_ns}"
        arguments = [start_ns % day_ns]
    for rows in found.values():
        for row in rows:
            row[0] //= 10**9
    return _difference(query.expected(*arguments), found)


def _samples(body: bytes) -> Result:
    (result,) = messages.ReadResponse.FromString(decompress_snappy(body, 1 << 30)).results
    found: Result = {}
    for series in map(messages.TimeSeries.FromString, result.timeseries):
        labels = {label.name.decode(): label.value.decode() for label in series.labels}
        rows = found.setdefault((labels.pop("__name__"), tuple(sorted(labels.items()))), [])
        rows += [[sample.timestamp / 1000, sample.value] for sample in series.samples]
    return found


def _flatten(result: dict[Any, list[list[Any]]]) -> list[tuple[Any, ...]]:
    """Wrap booleans, because Python considers True equal to 1."""
    return [
        (series, *([(value,) if type(value) is bool else value for value in row]))
        for series in sorted(result)
        for row in result[series]
    ]


def _difference(
    expected: dict[Any, list[list[Any]]], found: dict[Any, list[list[Any]]], *, ordered: bool = True
) -> str:
    wanted, actual = _flatten(expected), _flatten(found)
    if wanted == actual:
        return ""
    missing, extra = Counter(wanted) - Counter(actual), Counter(actual) - Counter(wanted)
    if not missing and not extra:
        return "the rows are in the wrong order" if ordered else ""
    lines = [f"expected {len(wanted)} rows, received {len(actual)}"]
    for title, rows in (("missing", missing), ("unexpected", extra)):
        lines += [f"  {title}: {str(row)[:300]}" for row in list(rows.elements())[:_SHOWN_ROWS]]
    return "\n".join(lines)
