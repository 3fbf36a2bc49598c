"""Shared test configuration: the number of property test examples, and the plugins in ``tests/runner``.

``--hypothesis-profile=quick``, used by both test tiers, runs a fifth as many examples as ``full`` and is
deterministic, so a failure is caused by the change under test. ``full`` tries new examples in every run.

All workers must collect the same tests, so a test ID must not depend on the current time, as it would if a parameter
were a gzip body with a timestamp. Every second worker's clock runs behind during collection, so such an ID fails every
run with two workers instead of one run in a hundred. Hashes and random numbers already differ between processes.
"""

from __future__ import annotations

import gc
import os
import sys
import time
from pathlib import Path

import pytest
from hypothesis import HealthCheck, settings

from dsdbd.system.memory import usage

pytest_plugins = [f"tests.runner.{name}" for name in ("budget", "seeds", "skips", "tiers", "workers")]

# Tests start hundreds of daemons, and startup takes four times as long without cached bytecode.
os.environ.pop("PYTHONDONTWRITEBYTECODE", None)
sys.dont_write_bytecode = False
# NumPy's BLAS threads spin for a while in every new process, although no test needs them.
os.environ.setdefault("OPENBLAS_NUM_THREADS", "1")
# Without a compiler, every daemon would report a health warning, and many tests wait for a healthy node.
if not any(Path(__file__).parents[1].glob("dsdbd/model/compiled*.so")):
    os.environ.setdefault("REQUIRE_COMPILED_MODULES", "0")
# As in the daemon; otherwise, each read from a socket maps and unmaps its buffer.
usage.keep_freed_memory(usage.physical_memory_bytes())
# Collection creates millions of objects that live until the end, so scanning them for garbage is wasted time.
gc.disable()

# A time limit for generating or running an example would depend on the host and its load.
_UNTIMED = settings(deadline=None, suppress_health_check=[HealthCheck.too_slow])
settings.register_profile("full", _UNTIMED, max_examples=100)
settings.register_profile("quick", _UNTIMED, max_examples=20, derandomize=True)
settings.load_profile("full")

_BEHIND_S = 3
_behind_s = _BEHIND_S * (int(os.environ.get("PYTEST_XDIST_WORKER", "gw0").removeprefix("gw")) % 2)
_time, _time_ns = time.time, time.time_ns
if _behind_s:  # modules that import these names during collection see the correct time afterwards
    time.time = lambda: _time() - _behind_s
    time.time_ns = lambda: _time_ns() - _behind_s * 1_000_000_000


def pytest_configure(config: pytest.Config) -> None:
    """Make the fast tier check the descriptor instead of waiting for the disk. ``tests/durability`` tests the syncs."""
    if config.option.markexpr == "not slow":
        os.fsync = os.fdatasync = lambda file: os.fstat(file if isinstance(file, int) else file.fileno())


def pytest_collection_finish() -> None:
    """Restore the garbage collector, the clock, and the functions that read the clock, before the first test."""
    global _behind_s
    gc.freeze()
    gc.set_threshold(20_000, 20, 50)
    gc.enable()
    _behind_s = 0
    time.time, time.time_ns = _time, _time_ns


def pytest_unconfigure() -> None:
    """Let the interpreter free all objects at exit, so that DuckDB does not report them as leaked."""
    gc.unfreeze()
