"""``POST /api/v1/prom/write``: stores samples from Prometheus, vmagent and others (remote write 1.0 and 2.0).

Senders retry after a 5xx status but never after a 4xx status. In both cases they log the error message.
"""

from __future__ import annotations

import contextlib
from email.message import Message
from typing import TYPE_CHECKING

from dsdbd.errors import DSDBError, NotFound, PartialWrite, RequestError, UnparsablePoints, UnsupportedFormat
from dsdbd.http.api.writes.formats import BodyFormat, Target, parse_errors, target_of
from dsdbd.http.server.request_body import decompress_snappy
from dsdbd.http.server.responses import error_response, no_content
from dsdbd.inputs.intake import INLINE_BYTES
from dsdbd.inputs.prometheus.samples import RemoteWrite
from dsdbd.inputs.prometheus.stale_markers import end_histograms, spare_native_histograms
from dsdbd.inputs.prometheus.write_request import RemoteWriteReader
from dsdbd.limits import MAX_KNOWN_LABELS_BYTES
from dsdbd.meta.state import lookups
from dsdbd.model.metric_storage import CLASSIC_STALE_LEVEL, NATIVE_LEVEL
from dsdbd.system.memory.memory_budget import Share

if TYPE_CHECKING:
    from collections.abc import Callable, Mapping

    from aiohttp import web

    from dsdbd.cluster.local_node import LocalNode
    from dsdbd.coordinator.writes.field_types import DroppedPoints
    from dsdbd.http.api.writes.handler import WriteHandler
    from dsdbd.model.line_protocol.parsed import Parsed

_V1_MESSAGE, _V2_MESSAGE = "prometheus.WriteRequest", "io.prometheus.write.v2.Request"
"""The protobuf message names that the Content-Type header may specify, for remote write 1.0 and 2.0."""
_LABELS_FRACTION = 0.1
"""The fraction of the cache memory budget that is used to cache parsed Prometheus label sets."""
_WRITTEN = tuple(f"X-Prometheus-Remote-Write-{kind}-Written" for kind in ("Samples", "Histograms", "Exemplars"))
WRITTEN_LINES = "{}: %d\r\n{}: %d\r\n{}: 0\r\n".format(*_WRITTEN)
"""The format of the response headers for the result of ``written``."""


class RemoteWriteHandler:
    """Serves Prometheus remote write requests.

    ``packed`` has, for each protocol version, the ``BodyFormat`` that reads a body which is still compressed.
    """

    def __init__(self, write: WriteHandler, node: LocalNode) -> None:
        memory = node.memory
        reader = RemoteWriteReader(min(MAX_KNOWN_LABELS_BYTES, memory.limit_bytes(Share.CACHES, _LABELS_FRACTION)))
        memory.track(Share.CACHES, reader.size_bytes)
        memory.on_pressure(reader.clear)
        self._handlers = {
            _V1_MESSAGE: write.serve(_RemoteWriteFormat(node, reader, 1)),
            _V2_MESSAGE: write.serve(_RemoteWriteFormat(node, reader, 2)),
        }
        self.packed = {version: _RemoteWriteFormat(node, reader, version, write.max_body_bytes) for version in (1, 2)}

    async def __call__(self, request: web.Request) -> web.StreamResponse:
        """Store the samples in a remote write request."""
        try:
            return await self._handlers[_message_name(request)](request)
        except DSDBError as error:
            return _with_counts(error_response(error, request), (0, 0))


def written(parsed: Parsed, dropped: list[DroppedPoints]) -> tuple[int, int]:
    """Return the numbers of float samples and histograms that a remote write has stored."""
    assert isinstance(parsed, RemoteWrite)
    if not dropped:
        return parsed.samples, parsed.histograms
    return dropped[-1].stored or (parsed.samples - sum(drop.count for drop in dropped), 0)


def _with_counts(response: web.StreamResponse, counts: tuple[int, int]) -> web.StreamResponse:
    response.headers.update(zip(_WRITTEN, map(str, (*counts, 0)), strict=True))
    return response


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


def samples_target_of(params: Mapping[str, str]) -> Target:
    """Return where and how to store the samples of a remote write, from its URL parameters. Raises RequestError.

    ``precision`` is ignored, because remote write timestamps are always in milliseconds.
    """
    target = target_of({**params, "precision": ""})
    if (histograms := params.get("histograms") or "native") not in ("native", "classic"):
        raise RequestError(f'invalid histograms "{histograms}" (use native or classic)')
    return target._replace(packs_histograms=histograms == "native")


class _RemoteWriteFormat(BodyFormat):
    """The body format of one version of the remote write protocol."""

    packed = "snappy"
    has_fixed_types = True

    def __init__(
        self, node: LocalNode, reader: RemoteWriteReader, version: int, limit_bytes: Callable[[], int] | None = None
    ) -> None:
        """Create the format. With ``limit_bytes``, ``read`` first decompresses a body up to that size."""
        self._metadata, self._reader, self._version, self._limit_bytes = node.metadata, reader, version, limit_bytes
        if limit_bytes is None:
            self.inline_bytes = INLINE_BYTES

    def target(self, params: Mapping[str, str]) -> Target:
        """Return where and how to store the samples, from the URL parameters. Raises RequestError."""
        return samples_target_of(params)

    def read(self, body: bytes, content_type: str, target: Target, now_ns: int) -> RemoteWrite:
        """Parse the points in a body. Raises RequestError."""
        del content_type, now_ns
        if self._limit_bytes is not None:
            body = decompress_snappy(body, self._limit_bytes())
        state = self._metadata.state
        packs = target.packs_histograms and state.feature_level >= NATIVE_LEVEL
        write = self._reader.read(body, self._version, packs_histograms=packs)
        if write.has_markers:
            with contextlib.suppress(NotFound):  # Storing the points reports a missing retention policy.
                fields_of = lookups.policy(state, target.database, target.policy).schema.get
                if state.feature_level >= CLASSIC_STALE_LEVEL:
                    write = spare_native_histograms(write, fields_of)
                return end_histograms(write, fields_of)
        return write

    def needs_latest_metadata(self, parsed: Parsed) -> bool:
        """Return True if a stale marker may belong to a metric that another node has only just registered."""
        return isinstance(parsed, RemoteWrite) and parsed.is_provisional

    def check(self, parsed: Parsed, dropped: list[DroppedPoints]) -> None:
        """Raise an error with the causes and the number of samples and histograms that were not stored, if any."""
        if not (dropped or parsed.error_count):
            return
        assert isinstance(parsed, RemoteWrite)
        lost = parsed.samples + parsed.histograms - sum(written(parsed, dropped))
        reasons = "\n".join(parse_errors(parsed) + [drop.reason for drop in dropped if lost])
        if not parsed.rows:
            raise UnparsablePoints(reasons)
        if reasons:
            raise PartialWrite(f"partial write: {reasons} dropped={lost + parsed.invalid}")

    def answer(
        self, request: web.Request, target: Target, parsed: Parsed, dropped: list[DroppedPoints]
    ) -> web.StreamResponse:
        """Return 204 or an error that lists the rejected series, with the number of stored samples in the headers."""
        del target
        try:
            self.check(parsed, dropped)
            response = no_content(request)
        except DSDBError as error:
            response = error_response(error, request)
        return _with_counts(response, written(parsed, dropped))
