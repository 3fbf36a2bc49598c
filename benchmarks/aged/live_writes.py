"""Writes to a server in the background while its queries are measured."""

from __future__ import annotations

import contextlib
import itertools
import threading
from concurrent.futures import ThreadPoolExecutor
from typing import TYPE_CHECKING

from benchmarks.aged.results import FAILURES
from benchmarks.aged.samples import ACTIVE_S, Template, labels, templates

if TYPE_CHECKING:
    from collections.abc import Iterator, Sequence

    from benchmarks.aged.results import Column
    from benchmarks.aged.servers import Server

REJECTED = "Rejected or failed writes"
PAUSE_S = 0.075


@contextlib.contextmanager
def live_writes(server: Server, active: Sequence[bytes], column: Column) -> Iterator[None]:
    """Scrape the active series once, and then keep writing 500 of them and one new series after each pause."""
    requests, is_done = templates(active, 500), threading.Event()
    accepted: list[bool] = []

    def send(request: Template, scrape: int) -> None:
        try:
            server.write([request.body([scrape], ACTIVE_S, 1)])
            accepted.append(True)
        except FAILURES:
            accepted.append(False)

    def keep_writing() -> None:
        for turn, request in enumerate(itertools.cycle(requests)):
            scrape = 2 + turn // len(requests)
            send(request, scrape)
            send(Template([labels("metric_0", job="app0", namespace="team0", pod=f"new{turn}")], range(1)), scrape)
            if is_done.wait(PAUSE_S):
                return

    for request in requests:
        send(request, 1)
    server.wait_idle()
    with ThreadPoolExecutor(1) as pool:
        writer = pool.submit(keep_writing)
        try:
            yield
        finally:
            is_done.set()
            writer.result()
            column.cells |= {"Write requests": len(accepted), REJECTED: accepted.count(False)}
