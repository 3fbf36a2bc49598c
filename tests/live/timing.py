"""Changes the timing of forked test daemons (``tests.live.preloaded``). Installed and released daemons are unaffected.

``pytest --stalls=SEED`` blocks each daemon's event loop at random, and delays its thread pools and its view of
committed metadata. This exposes races, such as a test that reads from one node before it has applied a change that
another node confirmed.
"""

from __future__ import annotations

import asyncio
import importlib
import json
import os
import random
import sys
import time
import weakref
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import Any

STALLS_VARIABLE = "TEST_STALLS"
_CONSTANTS_VARIABLE = "TEST_CONSTANTS"
EAGER_VARIABLE = "TEST_EAGER_SUMMARIES"
EAGER_SUMMARIES = {
    "dsdbd.query.downsampling.stretches.MIN_POINTS": 2,
    "dsdbd.query.downsampling.summarize.MIN_POINTS": 2,
    "dsdbd.query.downsampling.savings._MAX_RATIO": 10**6,
    "dsdbd.query.downsampling.savings._MAX_TOTAL_RATIO": 10**6,
    "dsdbd.services.downsampling._DISK_BLOCK_BYTES": 10**12,
}
"""The constants that make a node summarize any two points, even if that saves no space."""
AUTOMATIC_BACKUP_S = 90.0
"""The time to wait for an automatic backup. It has a low priority, so it gets a tenth of another test's CPU share."""
_MAX_STALL_S = 0.15
"""Much shorter than the timeouts of failure detection, so a stalled cluster must remain healthy."""
_MAX_INTERVAL_S = 1.0


def with_constants(values: dict[str, float]) -> dict[str, str]:
    """Return environment variables that change these constants, given by their full names, in a daemon."""
    return {_CONSTANTS_VARIABLE: json.dumps(values)}


def without_timeouts(*constants: str) -> dict[str, str]:
    """Return environment variables that set these constants, given by their full names, to an hour in a daemon.

    An operation that wrongly waits for one of these timeouts then hangs, so a test does not have to measure it.
    """
    return with_constants(dict.fromkeys(constants, 3600.0))


def apply() -> None:
    """Make the changes that the environment requests. Runs in the daemon, before it starts."""
    constants = json.loads(os.environ.get(_CONSTANTS_VARIABLE, "{}"))
    for constant, value in (constants | (EAGER_SUMMARIES if os.environ.get(EAGER_VARIABLE) else {})).items():
        module, _, name = constant.rpartition(".")
        values = vars(importlib.import_module(module))
        assert name in values, f"{constant} does not exist"
        values[name] = value
    if seed := os.environ.get(STALLS_VARIABLE):
        node = [Path(word).parent.name for word in sys.argv if word.endswith(".conf")]
        rng = random.Random(f"{seed} {os.environ.get('PYTEST_CURRENT_TEST')} {node}")
        _inject_stalls(rng)
        _delay_thread_pools(rng)


def _inject_stalls(rng: random.Random) -> None:
    from dsdbd.meta.metadata import Metadata

    initialize, take_published = Metadata.__init__, Metadata._take_published

    def stall() -> None:
        duration_s = rng.uniform(0, _MAX_STALL_S)
        time.sleep(duration_s)
        asyncio.get_running_loop().call_later(duration_s + rng.uniform(0, _MAX_INTERVAL_S), stall)

    def initialize_and_stall(self: Metadata, *arguments: Any) -> None:
        initialize(self, *arguments)
        asyncio.get_running_loop().call_soon(stall)

    def take_published_later(self: Metadata) -> None:
        asyncio.get_running_loop().call_later(rng.choice([0, rng.uniform(0, _MAX_STALL_S)]), take_published, self)

    def in_order(commit: Any) -> Any:
        """Preserve the guarantee that a voter sees a state before it sees the result of the commit that made it."""

        async def commit_and_take(self: Metadata, *arguments: Any, **keywords: Any) -> Any:
            result = await commit(self, *arguments, **keywords)
            take_published(self)
            return result

        return commit_and_take

    Metadata.__init__, Metadata._take_published = initialize_and_stall, take_published_later
    Metadata.barrier, Metadata.propose_encoded = in_order(Metadata.barrier), in_order(Metadata.propose_encoded)


def _delay_thread_pools(rng: random.Random) -> None:
    """Delay the first task of each thread pool, and then about two tasks per second."""
    submit = ThreadPoolExecutor.submit
    next_delay_s: weakref.WeakKeyDictionary[ThreadPoolExecutor, float] = weakref.WeakKeyDictionary()

    def submit_delayed(pool: ThreadPoolExecutor, function: Any, /, *arguments: Any, **keywords: Any) -> Any:
        if time.monotonic() < next_delay_s.get(pool, 0.0):
            return submit(pool, function, *arguments, **keywords)
        duration_s = rng.uniform(0, _MAX_STALL_S)
        next_delay_s[pool] = time.monotonic() + duration_s + rng.uniform(0, _MAX_INTERVAL_S)

        def delayed() -> Any:
            time.sleep(duration_s)
            return function(*arguments, **keywords)

        return submit(pool, delayed)

    ThreadPoolExecutor.submit = submit_delayed
