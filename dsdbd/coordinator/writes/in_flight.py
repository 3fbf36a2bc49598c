"""Tracks the operations that are in progress on this node, so that a schema change can wait for them."""

from __future__ import annotations

import asyncio
import contextlib
from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from collections.abc import Iterator


class InFlight(set[asyncio.Future[None]]):
    """One future for each operation in progress, which completes when the operation succeeds or fails."""

    @contextlib.contextmanager
    def track(self) -> Iterator[None]:
        """Register an operation for the duration of the ``with`` block."""
        finished: asyncio.Future[None] = asyncio.get_running_loop().create_future()
        self.add(finished)
        try:
            yield
        finally:
            self.discard(finished)
            finished.set_result(None)
