"""Stops requests on one node before a chosen step, as a debugger would. The step then runs unchanged."""

from __future__ import annotations

import asyncio
import contextlib
from collections.abc import Callable, Iterator
from typing import Any

import pytest

from dsdbd.coordinator.reads.cluster_reader import ClusterReader
from dsdbd.coordinator.reads.row_reader import RowReader
from dsdbd.coordinator.schema_changes.rewriter import Rewriter
from dsdbd.coordinator.schema_changes.stored_rows import StoredRows
from dsdbd.coordinator.writes.deletes import Deleter
from dsdbd.coordinator.writes.replica_writer import ReplicaWriter
from dsdbd.http.api.rewrites import RewritesHandler
from tests.inprocess.cluster import Background, Node
from tests.inprocess.scheduler import current
from tests.live.daemons import wait_until

_STEPS = {
    "check": [(Rewriter, "check")],
    "write-copies": [(StoredRows, "write")],
    "delete-originals": [(Rewriter, "delete_originals")],
    "finish": [(Rewriter, "finish")],
    "send-points": [(ReplicaWriter, "store")],
    "send-tombstones": [(Deleter, "_delete_at_owners")],
    "read-rows": [(ClusterReader, "_gather"), (ClusterReader, "_run"), (RowReader, "scan")],
    "list-rewrites": [(RewritesHandler, "__call__")],
}


_CONDITIONS = {
    # A reader stops when it knows the shards and the columns, and asks for rows.
    ClusterReader: lambda request: request.kind not in ("schema", "show"),
    RewritesHandler: lambda request: request.query.get("since"),
}


class Breakpoint:
    """Stops every request that reaches a step on a node, until ``release`` is called or the ``with`` block ends."""

    def __init__(self, node: Node, step: str) -> None:
        self._node, self._step = node, step
        self._stopped: set[object] = set()
        self._patch = pytest.MonkeyPatch()

    def __enter__(self) -> Breakpoint:
        for owner, method in _STEPS[self._step]:
            self._patch.setattr(owner, method, self._stopping(getattr(owner, method), _CONDITIONS.get(owner)))
        return self

    def __exit__(self, *_: object) -> None:
        self._patch.undo()
        self._node = None  # a request may still hold a reference to the method
        self.release()

    def wait(self, count: int = 1) -> None:
        wait_until(lambda: len(self._stopped) >= count, f"{count} requests have reached {self._step}", 60)

    def release(self) -> None:
        self._stopped.clear()

    def _stopping(self, original: Callable[..., Any], applies: Callable[[Any], Any] | None) -> Callable[..., Any]:
        async def stopping(*args: Any, **options: Any) -> Any:
            if current().process.host is self._node and (applies is None or applies(args[1])):
                self._stopped.add(ticket := object())
                while ticket in self._stopped:
                    await asyncio.sleep(0.05)
            return await original(*args, **options)

        return stopping


@contextlib.contextmanager
def paused(node: Node, step: str, *requests: Callable[[], Any]) -> Iterator[list[Background]]:
    """Send requests, each of which stops before a step until the ``with`` block ends. Then wait for them."""
    with Breakpoint(node, step) as stop:
        responses = [node.cluster.background(request) for request in requests]
        stop.wait(len(requests))
        yield responses
    for response in responses:
        with contextlib.suppress(*(() if node.process else (ConnectionError,))):
            response.result()
