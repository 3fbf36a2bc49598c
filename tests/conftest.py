"""Shared test configuration: the number of property test examples, and the distribution of tests to workers.

``--hypothesis-profile=quick``, used by ``make test``, runs a fifth as many examples as ``full`` and is deterministic,
so a failure is caused by the change under test. ``full`` tries new examples in every run, to search for bugs.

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
from hypothesis import settings
from xdist.remote import Producer
from xdist.scheduler import LoadScopeScheduling

# Tests start hundreds of daemons, and startup takes four times as long without cached bytecode.
os.environ.pop("PYTHONDONTWRITEBYTECODE", None)
sys.dont_write_bytecode = False
# NumPy's BLAS threads spin for a while in every new process, although no test needs them.
os.environ.setdefault("OPENBLAS_NUM_THREADS", "1")
# Without a compiler, every daemon would report a health warning, and many tests wait for a healthy node.
if not any(Path(__file__).parents[1].glob("dsdbd/model/compiled*.so")):
    os.environ.setdefault("REQUIRE_COMPILED_MODULES", "0")
# Collection creates millions of objects that live until the end, so scanning them for garbage is wasted time.
gc.disable()

# A per-example deadline would depend on the load on the host.
settings.register_profile("full", max_examples=100, deadline=None)
settings.register_profile("quick", max_examples=20, deadline=None, derandomize=True)
settings.load_profile("full")

_TOGETHER = (
    "tests/clients/",
    "tests/fault/",
    "tests/live/http/page/",
    "tests/live/http/",
    "tests/packaging/",
    "tests/reference/",
)
"""Directories whose modules share a server, a browser, or a host resource that only one test can use at a time.

A subdirectory must be listed before its parent.
"""

_BEHIND_S = 3
_behind_s = _BEHIND_S * (int(os.environ.get("PYTEST_XDIST_WORKER", "gw0").removeprefix("gw")) % 2)
_time, _time_ns = time.time, time.time_ns
if _behind_s:  # modules that import these names during collection see the correct time afterwards
    time.time = lambda: _time() - _behind_s
    time.time_ns = lambda: _time_ns() - _behind_s * 1_000_000_000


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


class _ByModule(LoadScopeScheduling):
    """Assigns whole modules to workers in alphabetical order, and each ``_TOGETHER`` directory to one worker."""

    def _split_scope(self, nodeid: str) -> str:
        folder = next((folder for folder in _TOGETHER if nodeid.startswith(folder)), "")
        return folder or nodeid.partition("::")[0]


@pytest.hookimpl(optionalhook=True)
def pytest_xdist_make_scheduler(config: pytest.Config, log: Producer) -> _ByModule:
    """Distribute tests so that module-scoped fixtures, which may be slow, are set up only once."""
    config.option.loadscopereorder = False
    return _ByModule(config, log)
