"""``POST /api/v1/prom/write``: stores samples from Prometheus, vmagent and others (remote write 1.0 and 2.0).

Senders retry after a 5xx status but never after a 4xx status. In both cases they log the error message.
"""

from __future__ import annotations

from email.message import Message
from typing import TYPE_CHECKING

from dsdbd.errors import DSDBError, UnsupportedFormat
from dsdbd.http.api.writes.formats import BodyFormat, Target, target_of
from dsdbd.http.server.request_body import decompress_snappy
from dsdbd.http.server.responses import error_response, no_content
from dsdbd.inputs.intake import INLINE_BYTES
from dsdbd.inputs.prometheus.samples import RemoteWrite
from dsdbd.inputs.prometheus.write_request import RemoteWriteReader
from dsdbd.limits import MAX_KNOWN_LABELS_BYTES
from dsdbd.system.memory.memory_budget import MemoryBudget, Share

if TYPE_CHECKING:
    from collections.abc import Callable, Mapping

    from aiohttp import web

    from dsdbd.coordinator.writes.field_types import DroppedPoints
    from dsdbd.http.api.writes.handler import WriteHandler
    from dsdbd.model.line_protocol.parsed import Parsed

    Read = Callable[[bytes], RemoteWrite]

_V1_MESSAGE, _V2_MESSAGE = "prometheus.WriteRequest", "io.prometheus.write.v2.Request"
"""The protobuf message names that the Content-Type header may specify, for remote write 1.0 and 2.0."""
_LABELS_FRACTION = 0.1
"""The fraction of the cache memory budget that is used to cache parsed Prometheus label sets."""
_WRITTEN = "X-Prometheus-Remote-Write-{}-Written"


class RemoteWriteHandler:
    """Serves Prometheus remote write requests.

    ``packed`` is the ``BodyFormat`` that reads a version 1.0 body which is still compressed.
    """

    def __init__(self, write: WriteHandler, limit_bytes: Callable[[], int], memory: MemoryBudget) -> None:
        reader = RemoteWriteReader(min(MAX_KNOWN_LABELS_BYTES, memory.limit_bytes(Share.CACHES, _LABELS_FRACTION)))
        memory.track(Share.CACHES, reader.size_bytes)
        memory.on_pressure(reader.clear)
        self._handlers = {
            _V1_MESSAGE: write.serve(_RemoteWriteFormat(reader.read)),
            _V2_MESSAGE: write.serve(_RemoteWriteFormat(reader.read_2)),
        }
        self.packed: BodyFormat = _RemoteWriteFormat(lambda body: reader.read(decompress_snappy(body, limit_bytes())))
        self.packed.inline_bytes = BodyFormat.inline_bytes

    async def __call__(self, request: web.Request) -> web.StreamResponse:
        """Store the samples in a remote write request."""
        return await self._handlers[_message_name(request)](request)


def _message_name(request: web.Request) -> str:
    """Return the name of the protobuf message that the request headers specify. Raises UnsupportedFormat."""
    encoding = request.headers.get("Content-Encoding", "snappy")
    if encoding.lower() != "snappy":
        raise UnsupportedFormat(f'Content-Encoding "{encoding}" is not supported for remote write; use snappy')
    header = Message()
    header["Content-Type"] = sent = request.headers.get("Content-Type", "application/x-protobuf")
    name = header.get_param("proto", _V1_MESSAGE)
    if header.get_content_type() != "application/x-protobuf" or name not in (_V1_MESSAGE, _V2_MESSAGE):
        known = f"{_V1_MESSAGE} or {_V2_MESSAGE}"
        raise UnsupportedFormat(
            f'Content-Type "{sent}" is not supported for remote write; use application/x-protobuf with {known}'
        )
    return str(name)


class _RemoteWriteFormat(BodyFormat):
    """The body format of one version of the remote write protocol."""

    packed = "snappy"
    inline_bytes = INLINE_BYTES
    has_only_floats = True

    def __init__(self, read: Read) -> None:
        self._read = read

    def target(self, params: Mapping[str, str]) -> Target:
        """Return where and how to store the samples, from the URL parameters. Raises RequestError.

        ``precision`` is ignored, because remote write timestamps are always in milliseconds.
        """
        return target_of({**params, "precision": ""})

    def read(self, body: bytes, content_type: str, target: Target, now_ns: int) -> RemoteWrite:
        """Parse the points in a decompressed body. Raises RequestError."""
        del content_type, target, now_ns
        return self._read(body)

    def answer(
        self, request: web.Request, target: Target, parsed: Parsed, dropped: list[DroppedPoints]
    ) -> web.StreamResponse:
        """Return 204 or an error that lists the rejected series, with the number of stored samples in the headers."""
        del target
        assert isinstance(parsed, RemoteWrite)
        lost = sum(drop.count for drop in dropped)
        try:
            self.check(parsed, dropped)
            response = no_content(request)
        except DSDBError as error:
            response = error_response(error, request)
        written = {"Samples": max(0, parsed.samples - lost), "Histograms": parsed.histograms, "Exemplars": 0}
        response.headers.update({_WRITTEN.format(name): str(count) for name, count in written.items()})
        return response
