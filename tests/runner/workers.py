"""A pytest plugin that distributes tests, so that fixtures are set up only once and all workers finish together."""

from __future__ import annotations

import fcntl
from collections.abc import Generator
from pathlib import Path

import pytest
from xdist.remote import Producer
from xdist.scheduler import LoadScopeScheduling

from tests.live.released import releases_directory

_TOGETHER = (
    "tests/clients/",
    "tests/fault/",
    "tests/live/http/page/",
    "tests/live/http/",
    "tests/packaging/",
    "tests/reference/",
)
"""Directories whose slow tests share a server, a browser, or a host resource that only one test can use at a time.

A subdirectory must be listed before its parent.
"""
_LONGEST = (
    "tests/packaging/",
    "tests/model_based/",
    "tests/live/http/",
    "tests/reference/",
    "tests/fault/",
    "tests/benchmarks/",
    "tests/sql_reference/",
    "tests/clients/",
    "tests/live/",
    "tests/rules/",
    "tests/sim/",
    "tests/storage/",
)
"""The directories with the longest-running modules, in the order in which they start. Short modules fill the end."""


class _Directory(pytest.Package):
    """A test directory, which has no ``__init__.py``. Without this, its ``package`` fixtures would never end."""

    def setup(self) -> None:
        pass


def pytest_collect_directory(path: Path, parent: pytest.Collector) -> pytest.Collector:
    """Stop the servers of a directory after its last test, because even idle servers use CPU time."""
    return _Directory.from_parent(parent, path=path)


@pytest.hookimpl(optionalhook=True)
def pytest_xdist_setupnodes() -> None:
    """Create the directory of the releases before the workers start, so that they share it."""
    releases_directory()


@pytest.hookimpl(wrapper=True)
def pytest_make_collect_report(collector: pytest.Collector) -> Generator[None, object, object]:
    """Let only one worker compile a new module. Rewriting assertions takes most of the first collection in a clone."""
    if not isinstance(collector, pytest.Module) or not hasattr(collector.config, "workerinput"):
        return (yield)
    path = collector.path
    with path.open() as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)
        if any(path.parent.glob(f"__pycache__/{path.stem}.*-pytest-*.pyc")):
            fcntl.flock(lock, fcntl.LOCK_UN)
        return (yield)


def pytest_collection_modifyitems(config: pytest.Config, items: list[pytest.Item]) -> None:
    def rank(item: pytest.Item) -> int:
        return next((index for index, start in enumerate(_LONGEST) if item.nodeid.startswith(start)), len(_LONGEST))

    if hasattr(config, "workerinput"):
        items.sort(key=rank)


class _ByModule(LoadScopeScheduling):
    """Assigns whole modules to workers, and each ``_TOGETHER`` directory to one worker."""

    def _split_scope(self, nodeid: str) -> str:
        folder = next((folder for folder in _TOGETHER if nodeid.startswith(folder)), "")
        folder = "" if nodeid.startswith("tests/clients/manual/") else folder
        return folder or nodeid.partition("::")[0]


@pytest.hookimpl(optionalhook=True)
def pytest_xdist_make_scheduler(config: pytest.Config, log: Producer) -> _ByModule:
    config.option.loadscopereorder = False
    return _ByModule(config, log)
