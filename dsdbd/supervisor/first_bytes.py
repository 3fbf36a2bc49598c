"""Classifies a connection to an HTTP port by its first bytes. This module performs no I/O."""

from __future__ import annotations

import enum
import re

MAX_HEAD_BYTES = 8192
_PEER = re.compile(rb"\ADSDB-|\nX-DSDB-Signature:", re.IGNORECASE)
_END_OF_HEAD = re.compile(rb"\n\r?\n")
_WRITE = re.compile(rb"POST [^ ?]*/(?:write|write_lp|v1/metrics)/?[ ?]")
_QUERY = re.compile(rb"(?:GET|POST) /(?:query|sql|api/)")
_PROBE = re.compile(rb"OPTIONS |(?:GET|HEAD) /(?:ping|ready|health|prometheus/[^ ?]*/-/(?:ready|healthy)/?)[ ?]")
_TLS_HANDSHAKE = b"\x16"


class Traffic(enum.IntEnum):
    """A kind of connection. Each kind is spread separately, so that agents do not displace dashboards."""

    OTHER = 0
    WRITE = 1
    PROBE = 2
    PEER = 3


def classify(head: bytes) -> Traffic | None:
    """Return the kind of a connection that starts with ``head``, or None if more bytes are needed."""
    if _WRITE.match(head):
        return Traffic.WRITE
    if _QUERY.match(head) or head.startswith(_TLS_HANDSHAKE):  # Nodes send a preamble before their handshake.
        return Traffic.OTHER
    end = _END_OF_HEAD.search(head)
    if _PEER.search(head, 0, end.start() if end else len(head)):
        return Traffic.PEER
    if end is None and len(head) < MAX_HEAD_BYTES:
        return None
    return Traffic.PROBE if _PROBE.match(head) else Traffic.OTHER
