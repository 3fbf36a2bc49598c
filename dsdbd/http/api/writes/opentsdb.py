"""OpenTSDB's ``/api/put`` endpoint, served on the address of an ``[[opentsdb]]`` listener."""

from __future__ import annotations

from typing import TYPE_CHECKING

import msgspec

from dsdbd.coordinator.writes.consistency import client_error
from dsdbd.errors import DSDBError, UnparsablePoints
from dsdbd.http.api.writes.formats import BodyFormat, Target
from dsdbd.http.api.writes.handler import NO_ADDRESS
from dsdbd.http.auth.browser_requests import reject_cross_site
from dsdbd.http.server.request_body import read_body
from dsdbd.http.server.responses import json_response
from dsdbd.inputs.intake import INLINE_BYTES
from dsdbd.inputs.opentsdb.put_body import decode_put

if TYPE_CHECKING:
    from collections.abc import Callable

    from aiohttp import web

    from dsdbd.coordinator.writes.field_types import DroppedPoints
    from dsdbd.http.api.writes.handler import WriteHandler
    from dsdbd.inputs.intake import Destination
    from dsdbd.model.line_protocol.parsed import Parsed


class PutFormat(BodyFormat):
    """OpenTSDB's JSON data points. ``?summary`` adds counts to the response; ``?details`` also lists rejections."""

    inline_bytes = INLINE_BYTES

    def read(self, body: bytes, content_type: str, target: Target, now_ns: int) -> Parsed:
        """Parse the points in a body. Raises RequestError."""
        del content_type, target, now_ns
        return decode_put(body)

    def answer(
        self, request: web.Request, target: Target, parsed: Parsed, dropped: list[DroppedPoints]
    ) -> web.StreamResponse:
        """Return 204 on success (200 if a summary was requested), or 400 if any points were rejected."""
        wants_details = "details" in request.query
        if not wants_details and "summary" not in request.query:
            return super().answer(request, target, parsed, dropped)
        lost = sum(drop.count for drop in dropped)
        failed = parsed.error_count + lost
        document: dict[str, object] = {"success": parsed.rows - lost, "failed": failed}
        if wants_details:
            document["errors"] = [
                *({"datapoint": _data_point(error.text), "error": error.reason} for error in parsed.errors),
                *({"error": drop.reason} for drop in dropped),
            ]
        return json_response(document, status=UnparsablePoints.http_status if failed else 200)


class PutHandler:
    """Handles ``/api/put`` for one listener. Like the telnet protocol, it does not authenticate clients."""

    def __init__(self, writes: WriteHandler, destination: Destination, limit_bytes: Callable[[], int]) -> None:
        """Create the handler. ``limit_bytes`` returns the maximum size of a request body."""
        self._writes = writes
        self._target = Target(destination.database, destination.policy, "ns", destination.consistency)
        self._format = PutFormat()
        self._limit_bytes = limit_bytes

    async def __call__(self, request: web.Request) -> web.StreamResponse:
        """Store the points in a request and return the response. Raises DSDBError."""
        reject_cross_site(request, {}, login_required=False, adds=True)
        sender = request.remote or NO_ADDRESS
        try:
            await self._writes.intake.ensure_database(self._target.database)
            with self._writes.bodies.held() as hold:
                body = await read_body(request, self._limit_bytes(), hold)
                parsed, dropped = await self._writes.store_valid(body, self._target, sender, self._format)
        except DSDBError as error:
            raise client_error(error) from error
        return self._format.answer(request, self._target, parsed, dropped)


def _data_point(text: str) -> object:
    """Return a rejected data point as decoded JSON, or as a string if it was truncated."""
    try:
        return msgspec.json.decode(text)
    except msgspec.DecodeError:
        return text
