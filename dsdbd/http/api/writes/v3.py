"""The specifics of the InfluxDB 3 write API: named or auto-detected precisions, and per-line errors."""

from __future__ import annotations

import asyncio
from itertools import islice
from typing import TYPE_CHECKING

import msgspec
import numpy as np
from msgspec import structs
from msgspec.structs import replace

from dsdbd.coordinator.writes.field_types import SentPoint
from dsdbd.errors import PartialWrite, RequestError, UnparsablePoints
from dsdbd.http.api.bucket_name import resolve_bucket
from dsdbd.http.api.writes.formats import BodyFormat, Target, target_of
from dsdbd.http.server.request_params import normalize_params
from dsdbd.http.server.responses import error_response, no_content
from dsdbd.limits import MAX_LISTED_LINES
from dsdbd.model.line_protocol.grammar import LineProblem, out_of_range, read_point
from dsdbd.model.line_protocol.line_reader import numbered_lines
from dsdbd.model.line_protocol.measurement_rows import VALUE_TYPES
from dsdbd.model.line_protocol.parsed import LineError, Parsed, reserved_name
from dsdbd.model.line_protocol.parser import as_text
from dsdbd.model.timestamps import PRECISION_NS

if TYPE_CHECKING:
    from collections.abc import Callable, Iterator, Mapping, Sequence

    from aiohttp import web

    from dsdbd.coordinator.writes.field_types import DroppedPoints
    from dsdbd.meta.state import MetaState
    from dsdbd.model.columns import Int64s

GUESSED = "auto"
"""The precision that infers the unit of each timestamp from its magnitude."""
_UNITS = {"nanosecond": "ns", "microsecond": "us", "millisecond": "ms", "second": "s"}
_GUESSES = ((5 * 10**9, 10**9), (5 * 10**12, 10**6), (5 * 10**15, 10**3))
"""The table for inferring a timestamp's unit from its magnitude: pairs of (upper bound, nanoseconds per unit).

For example, timestamps below 5e9 (the year 2128) are seconds.
"""
_BOOLEANS = {
    **dict.fromkeys(("true", "t", "1", "yes", "on", ""), "true"),
    **dict.fromkeys(("false", "f", "0", "no", "off"), "false"),
}


class _Request(Parsed, frozen=True):
    """A parsed body, with everything that is needed to find the lines of dropped points in it."""

    body: bytes
    target: Target
    now_ns: int

    @property
    def stores_rest(self) -> bool:
        """Whether the other points are stored if some are dropped."""
        return self.target.stores_rest


class V3Format(BodyFormat):
    """Line protocol from InfluxDB 3 clients, which expect an error entry for each rejected line."""

    def params(self, request: web.Request, state: MetaState) -> Mapping[str, str]:
        """Return the request's parameters under the names that ``/write`` uses. Raises DSDBError."""
        return write_params(normalize_params(request.query), state)

    def target(self, params: Mapping[str, str]) -> Target:
        """Return where and how to store the points, from the request's parameters. Raises RequestError."""
        target = target_of({**params, "precision": ""})
        return target._replace(precision=params["precision"], stores_rest=params["accept_partial"] != "false")

    def read(self, body: bytes, content_type: str, target: Target, now_ns: int) -> Parsed:
        """Parse the points in a body, inferring the timestamp unit if the precision is ``auto``."""
        if target.precision == GUESSED:
            read = with_guessed_units(super().read(body, content_type, target._replace(precision="ns"), now_ns))
        else:
            read = super().read(body, content_type, target, now_ns)
        return _Request(**structs.asdict(read), body=body, target=target, now_ns=now_ns)

    async def respond(
        self, request: web.Request, target: Target, parsed: Parsed, dropped: list[DroppedPoints]
    ) -> web.StreamResponse:
        """Return 204, or an error response that lists the rejected lines. Its headers are those of ``/write``."""
        assert isinstance(parsed, _Request)
        try:
            self.check(parsed, dropped)
        except (PartialWrite, UnparsablePoints) as error:
            response = error_response(error, request)
            # Unless it logs debug messages, Telegraf shows only the key "error". Libraries compare that key's text.
            shows_cause = request.headers.get("User-Agent", "").startswith("Telegraf")
            body = await asyncio.to_thread(_error_body, parsed, dropped, error, shows_cause=shows_cause)
            response.body = body or response.body
            return response
        del target
        return no_content(request)


def write_params(params: Mapping[str, str], state: MetaState) -> dict[str, str]:
    """Translate ``/api/v3/write_lp`` parameters into ``/write`` parameters; ``db`` may be ``database/policy``.

    ``no_sync`` is ignored: a successful response always means that the points are durable. Raises RequestError.
    """
    database, policy = resolve_bucket(state, params["db"]) if params.get("db") else ("", "")
    precision = (params.get("precision") or GUESSED).lower()
    precision = _UNITS.get(precision, precision)
    if precision != GUESSED and precision not in PRECISION_NS:
        raise RequestError(
            f'invalid precision "{precision}" (use auto, nanosecond, microsecond, millisecond or second)'
        )
    accept_partial = params.get("accept_partial", "").strip().lower()
    if accept_partial not in _BOOLEANS:
        raise RequestError(f'invalid accept_partial "{accept_partial}" (use true or false)')
    return {
        "db": database,
        "rp": policy,
        "precision": precision,
        "consistency": params.get("consistency", ""),
        "accept_partial": _BOOLEANS[accept_partial],
    }


def with_guessed_units(parsed: Parsed) -> Parsed:
    """Rescale timestamps that were parsed as nanoseconds, using the unit inferred from their magnitude."""
    return replace(
        parsed, points=tuple(structs.replace(part, time_ns=_guessed(part.time_ns)) for part in parsed.points)
    )


def _guessed(times: Int64s) -> Int64s:
    size = np.abs(times)
    return np.select([size < limit for limit, _ in _GUESSES], [times * unit_ns for _, unit_ns in _GUESSES], times)


def _error_body(sent: _Request, dropped: Sequence[DroppedPoints], error: RequestError, *, shows_cause: bool) -> bytes:
    """Return the document that lists the rejected lines, or nothing if the counts of ``/write`` must be reported."""
    count = sent.error_count + sent.conflict_count + sum(one.count for one in dropped)
    if dropped and sent.stores_rest and count > MAX_LISTED_LINES:
        return b""
    listed = min(count + sent.omission_count, MAX_LISTED_LINES) if sent.stores_rest else 1
    omissions = [replace(line, reason=_omitted(line.reason, sent)) for line in sent.omissions]
    rejected = sorted((*sent.errors, *sent.conflicts, *omissions), key=lambda line: line.line_number)
    if dropped or len(rejected) < listed:
        rejected = list(islice(_rejected_lines(sent, [one.explain for one in dropped if one.explain]), listed))
    if not rejected:
        return b""
    document: dict[str, object]
    if sent.stores_rest:
        if count > len(rejected):  # Clients show only the entries.
            more = f"{rejected[-1].reason}; {count - len(rejected)} more lines were also rejected"
            rejected[-1] = replace(rejected[-1], reason=more)
        document = {**rejection_document(rejected, stored_rest=True), "rejected_lines": count}
        if shows_cause:
            document["error"] = f"{document['error']}: {error.message.removeprefix('partial write: ')}"
    else:
        document = rejection_document(rejected, stored_rest=False)
    return msgspec.json.encode({**document, "code": error.code}) + b"\n"


def _omitted(reason: str, sent: _Request) -> str:
    return f"{reason}; the other fields of the line were stored" if sent.stores_rest else reason


def _rejected_lines(sent: _Request, causes: Sequence[Callable[[SentPoint], str]]) -> Iterator[LineError]:
    """Yield the lines that were not stored whole. The body is read again, because columns have no line numbers."""
    is_guessed = sent.target.precision == GUESSED
    unit_ns = 1 if is_guessed else PRECISION_NS[sent.target.precision]
    for number, line in numbered_lines(as_text(sent.body)):
        try:
            point = read_point(line, unit_ns)
        except LineProblem as problem:
            yield LineError.of(number, line, str(problem))
            continue
        name = point.series.measurement
        types = {field: VALUE_TYPES[type(value)] for field, value in point.cells if field != "time"}
        has_time_tag = any(key == "time" for key, _ in point.series.tags)
        if has_time_tag or not types:
            yield LineError.of(number, line, reserved_name("tag" if has_time_tag else "field", name))
            continue
        time_ns = sent.now_ns - sent.now_ns % unit_ns if point.time is None else point.time * unit_ns
        if is_guessed:
            time_ns *= next((guessed_ns for limit, guessed_ns in _GUESSES if abs(time_ns) < limit), 1)
        row = SentPoint(name, point.series.key(), time_ns, types)
        if reason := next(filter(None, (explain(row) for explain in causes)), ""):
            yield LineError.of(number, line, reason)
        elif point.omitted:
            yield LineError.of(number, line, _omitted(out_of_range(point.omitted), sent))


def rejection_document(rejected: list[LineError], *, stored_rest: bool) -> dict[str, object]:
    """Return the error document that lists the rejected lines, with the messages that InfluxDB 3 clients expect."""
    data = [
        {"original_line": line.text, "line_number": line.line_number, "error_message": line.reason} for line in rejected
    ]
    if stored_rest:
        return {"error": "partial write of line protocol occurred", "data": data}
    return {"error": "parsing failed for write_lp endpoint", "data": data[0]}
