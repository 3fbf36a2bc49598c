"""Reads the kernel's statistics for a TCP connection (TCP_INFO), which are unaffected by process load."""

from __future__ import annotations

import contextlib
import socket
import struct
import sys

from dsdbd.cluster.rpc.link_quality import LinkReading

_TCP_INFO = struct.Struct("=68xI28xI32xI76xI")
"""The fields tcpi_rtt, tcpi_total_retrans, tcpi_segs_out and tcpi_dsack_dups of struct tcp_info (linux/tcp.h)."""
_MIN_INFO_BYTES = 140
"""The minimum usable size of the struct. Linux before 4.19 does not report spurious retransmissions."""


def read(sock: socket.socket) -> LinkReading | None:
    """Return a socket's TCP statistics, or None if it is closed or the platform does not provide them."""
    if not sys.platform.startswith("linux") or sock.fileno() < 0:
        return None
    try:
        raw = sock.getsockopt(socket.IPPROTO_TCP, socket.TCP_INFO, _TCP_INFO.size)
    except OSError:
        return None
    if len(raw) < _MIN_INFO_BYTES:
        return None
    rtt_us, resent, sent, needless = _TCP_INFO.unpack(raw.ljust(_TCP_INFO.size, b"\0"))
    return LinkReading(id(sock), rtt_us / 1e6, resent, sent, needless)


def acknowledge_promptly(sock: socket.socket | None) -> None:
    """Make the kernel acknowledge the next request at once. Call it after each response.

    The kernel would otherwise wait for the response, so the peer would measure a busy process as a slow link.
    """
    if sock is not None and sys.platform.startswith("linux"):
        with contextlib.suppress(OSError):
            sock.setsockopt(socket.IPPROTO_TCP, socket.TCP_QUICKACK, 1)
