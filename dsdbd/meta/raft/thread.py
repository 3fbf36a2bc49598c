"""The Raft thread with its own event loop."""

from __future__ import annotations

import asyncio
import threading
from collections import deque
from collections.abc import Callable
from concurrent.futures import Future, ThreadPoolExecutor
from typing import Final

_RESOLVER_THREADS: Final = 2


class LoopThread:
    """An event loop on a dedicated thread, so that other busy loops can delay it only by holding the GIL."""

    def __init__(self, name: str) -> None:
        self._name = name
        self._thread: threading.Thread | None = None
        self._loop: asyncio.AbstractEventLoop | None = None
        self._calls: deque[Callable[[], object]] = deque()
        self._woken = False

    @property
    def running(self) -> bool:
        """Whether the thread has been started and not yet stopped."""
        return self._thread is not None

    @property
    def loop(self) -> asyncio.AbstractEventLoop:
        """The thread's event loop. Raises RuntimeError if the thread has not been started."""
        if self._loop is None:
            raise RuntimeError("the Raft thread is not running")
        return self._loop

    async def start(self) -> None:
        """Start the thread and wait until its loop runs."""
        ready: Future[None] = Future()
        self._thread = threading.Thread(target=self._run, args=(ready,), name=self._name, daemon=True)
        self._thread.start()
        await asyncio.wrap_future(ready)

    def _run(self, ready: Future[None]) -> None:
        # Do not use uvloop, which defers writes to the end of a loop iteration: the leader's appends would then be sent
        # after its own log sync instead of in parallel with it.
        loop = asyncio.SelectorEventLoop()
        # This executor is used only for name resolution. A hung lookup must not delay stopping the loop.
        resolver = ThreadPoolExecutor(_RESOLVER_THREADS, thread_name_prefix="raft-resolver")
        loop.set_default_executor(resolver)
        asyncio.set_event_loop(loop)
        self._loop = loop
        loop.call_soon(ready.set_result, None)
        try:
            loop.run_forever()
        finally:
            resolver.shutdown(wait=False, cancel_futures=True)
            asyncio.set_event_loop(None)
            loop.close()

    def call_soon(self, function: Callable[[], object]) -> None:
        """Run ``function`` on the thread if it is still running; concurrent calls share one wake-up."""
        self._calls.append(function)
        if self._woken or self._loop is None or self._loop.is_closed():
            return
        self._woken = True
        try:
            self._loop.call_soon_threadsafe(self._run_calls)
        except RuntimeError:
            # The loop was closed after the check above, so the node has stopped.
            return

    def _run_calls(self) -> None:
        # Reset first, so that any call queued after this point either runs below or wakes the loop again.
        self._woken = False
        while self._calls:
            self._calls.popleft()()

    async def stop(self) -> None:
        """Stop the loop and join the thread; idempotent."""
        thread, loop = self._thread, self._loop
        if thread is None or loop is None:
            return

        async def drain() -> None:
            # Run two loop iterations, because aborted streams report the lost connection during the first.
            await asyncio.sleep(0)
            await asyncio.sleep(0)
            loop.stop()

        asyncio.run_coroutine_threadsafe(drain(), loop)
        await asyncio.get_running_loop().run_in_executor(None, thread.join)
        self._thread = None
