"""Limits the memory held by in-flight requests. Excess requests are rejected immediately, never queued."""

from __future__ import annotations

from typing import TYPE_CHECKING, Self

from dsdbd.errors import Overloaded

if TYPE_CHECKING:
    from dsdbd.system.memory.memory_budget import MemoryBudget, Share


class ByteBudget:
    """Limits the memory that in-flight requests hold. Use it on one event loop.

    ``what`` describes the counted bytes in error messages.
    """

    def __init__(self, limit_bytes: int, what: str) -> None:
        self.limit_bytes = limit_bytes
        self._what = what
        self.held_bytes = 0

    def fit_into(self, memory: MemoryBudget, share: Share) -> None:
        """Charge the reserved bytes to one share of the node's memory budget, and cap them at half that share."""
        self.limit_bytes = min(self.limit_bytes, memory.limit_bytes(share, 0.5))
        memory.track(share, lambda: self.held_bytes)

    def take(self, size_bytes: int, own_bytes: int) -> None:
        """Reserve bytes until ``give_back`` is called, or raise Overloaded if the limit would be exceeded.

        ``own_bytes`` is the amount that the calling request has already reserved. A request is always admitted if no
        other request holds a reservation, because request size is limited separately.
        """
        if self.held_bytes > own_bytes and self.held_bytes + size_bytes > self.limit_bytes:
            raise Overloaded(
                f"this node has reached its buffer limit with {self.held_bytes >> 20} MB of {self._what}; retry "
                "the request shortly, using fewer connections"
            )
        self.held_bytes += size_bytes

    def give_back(self, size_bytes: int) -> None:
        """Release bytes that were reserved with ``take``."""
        self.held_bytes -= size_bytes

    def held(self) -> Hold:
        """Return a memory reservation for one request, which is released at the end of a ``with`` block.

        The reservation grows with ``Hold.grow``.
        """
        return Hold(self)


class Hold:
    """The bytes that one request has reserved from a ``ByteBudget``."""

    def __init__(self, budget: ByteBudget) -> None:
        self._budget = budget
        self.size_bytes = 0

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.release()

    def grow(self, size_bytes: int) -> None:
        """Reserve ``size_bytes`` more bytes. Raises Overloaded."""
        self._budget.take(size_bytes, self.size_bytes)
        self.size_bytes += size_bytes

    def release(self) -> None:
        """Release all reserved bytes."""
        self._budget.give_back(self.size_bytes)
        self.size_bytes = 0
