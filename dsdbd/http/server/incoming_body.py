"""Collects request bodies incrementally, within a memory budget, for connections that bypass aiohttp."""

from __future__ import annotations

from typing import TYPE_CHECKING

from dsdbd.cluster.load.byte_budget import Hold
from dsdbd.errors import DSDBError

if TYPE_CHECKING:
    from dsdbd.cluster.load.byte_budget import ByteBudget


class IncomingBody:
    """A reusable buffer for one request body at a time, whose size is known from the headers.

    A rejected body is still read to the end and discarded, because some clients do not read the response until they
    have sent everything, and so that the connection can be reused. ``hold`` is the memory charged to the request.
    """

    def __init__(self, budget: ByteBudget) -> None:
        self.hold = Hold(budget)
        self.missing_bytes = 0
        self._parts: list[bytes] = []
        self._rejection: DSDBError | None = None

    def begin(self, size_bytes: int, refusal: DSDBError | None = None) -> None:
        """Start receiving a request body of ``size_bytes`` bytes.

        If the request has been rejected, ``refusal`` is the error. The body is then discarded, and ``take`` raises that
        error.
        """
        self.missing_bytes = size_bytes
        self._rejection = refusal

    def add(self, data: bytes) -> bytes:
        """Append received bytes to the body, and return any bytes that follow the end of the body."""
        surplus = b""
        if len(data) > self.missing_bytes:
            data, surplus = data[: self.missing_bytes], data[self.missing_bytes :]
        self.missing_bytes -= len(data)
        if self._rejection is None:
            try:
                self.hold.grow(len(data))
                self._parts.append(data)
            except DSDBError as error:
                self._rejection = error
                self.release()
        return surplus

    def take(self) -> bytes:
        """Return the complete body and clear the buffer. If the body was rejected, raise that error instead."""
        if self._rejection is not None:
            raise self._rejection
        parts, self._parts = self._parts, []
        return b"".join(parts)

    def release(self) -> None:
        """Discard the body and release its share of the memory budget."""
        self._parts = []
        self.hold.release()
