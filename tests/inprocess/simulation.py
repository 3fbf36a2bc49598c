"""Installs the simulated edges while at least one in-process cluster is open, and removes them afterwards."""

from __future__ import annotations

import contextlib
import functools
import gc
import hmac
import logging
import random
import sys
import threading
import time
import urllib.parse
import warnings
from typing import TYPE_CHECKING, Any, ClassVar

import pytest
import structlog
from aiohttp import web_app

import dsdbd.node
from dsdbd.http.server.request_metrics import REQUESTS, RequestMetrics
from dsdbd.limits import MAX_RECENT_LOG_CHARS
from dsdbd.meta.raft.transport import handshake
from dsdbd.model.memo import SERIES_MEMOS
from dsdbd.system.log.logs import RECENT, set_up_logging
from dsdbd.system.log.recent_log import RecentLog
from tests.inprocess import clock, event_loop, sockets, sql_workers, system_calls, threads
from tests.inprocess.scheduler import Process, Scheduler, current
from tests.live import daemons

if TYPE_CHECKING:
    from collections.abc import Callable, Iterator


class Simulation(daemons.Timekeeper):
    """The scheduler and the clock that all open clusters share."""

    _shared: ClassVar[Simulation | None] = None

    def __init__(self) -> None:
        self._users = 0
        self._undo = contextlib.ExitStack()
        patch = self._undo.enter_context(pytest.MonkeyPatch.context())
        self._undo.enter_context(_logging_by_node())
        self._undo.callback(random.setstate, random.getstate())
        random.seed(0)
        self.scheduler = Scheduler(_thread_locals())
        self._undo.callback(self.scheduler.stop)
        self.wall = clock.WallClock(self.scheduler)
        clock.install(patch, self.wall)
        for edge in (threads, event_loop, sockets, sql_workers, system_calls):
            edge.install(patch)
        patch.setattr(daemons, "timekeeper", self)
        # Stretching a password or a secret is slow on purpose. Its own tests and real daemons pay the full cost.
        patch.setattr("dsdbd.coordinator.statements.passwords._N", 2)
        patch.setattr(handshake, "derive_key", lambda secret, cluster: hmac.digest(secret, cluster.encode(), "sha256"))
        # Nodes change these, and the patches restore them.
        patch.setattr(SERIES_MEMOS, "max_bytes", SERIES_MEMOS.max_bytes)
        for singleton in (REQUESTS, RECENT):
            patch.setattr(singleton, "__dict__", singleton.__dict__)

    @classmethod
    def acquire(cls) -> Simulation:
        cls._shared = cls._shared or cls()
        cls._shared._users += 1
        return cls._shared

    def release(self, processes: list[Process]) -> None:
        """Dispose of a cluster's processes, and raise any exception that ended one of their threads."""
        # A killed process leaves files open and coroutines unfinished, which is not worth a warning.
        with warnings.catch_warnings(action="ignore"), pytest.MonkeyPatch.context() as patch:
            patch.setattr(sys, "unraisablehook", lambda _: None)
            logging.disable()
            self.scheduler.unwind(processes)
            self._users -= 1
            if not self._users:
                Simulation._shared = None
                self._undo.close()
            web_app._cached_build_middleware.cache_clear()  # it refers to the handlers of the nodes
            gc.collect()
            if not self._users:
                gc.freeze()  # the next collection need not scan the results of earlier tests again
            logging.disable(logging.NOTSET)
        errors, self.scheduler.errors = self.scheduler.errors, []
        if errors:
            raise BaseExceptionGroup("a thread of an in-process node failed", errors)

    def now_s(self) -> float:
        return self.scheduler.now_s

    def sleep(self, seconds: float) -> None:
        self.scheduler.run(lambda: time.sleep(seconds))

    def run(self, client: Callable[[], Any]) -> Any:
        return self.scheduler.run(client)

    def exchange(self, url: str, send: Callable[[], Any]) -> Any:
        parts = urllib.parse.urlsplit(url)
        return self.scheduler.run(send) if parts.scheme == "http" and sockets.is_simulated(parts.port) else send()


def new_singletons() -> list[tuple[object, dict[str, Any]]]:
    """Return fresh state for the module-level objects of which each node needs its own copy."""
    return [(REQUESTS, vars(RequestMetrics())), (RECENT, vars(RecentLog(MAX_RECENT_LOG_CHARS)))]


@functools.cache
def _thread_locals() -> list[threading.local]:
    modules = [module for name, module in list(sys.modules.items()) if name.startswith(dsdbd.__name__)]
    return [one for module in modules for one in vars(module).values() if issubclass(type(one), threading.local)]


class _NodeLogs:
    """A stream that writes to the log of the running node."""

    def write(self, text: str) -> None:
        fiber = current()
        if fiber and fiber.process.host and fiber.process.returncode is None:
            fiber.process.write_log(text)

    def flush(self) -> None:
        pass


@contextlib.contextmanager
def _logging_by_node() -> Iterator[None]:
    root, config = logging.getLogger(), structlog.get_config()
    handlers, level = set(root.handlers), root.level
    set_up_logging({"DSDB_LOG_FORMAT": "json"}, _NodeLogs())
    logging.captureWarnings(False)
    structlog.configure(cache_logger_on_first_use=False)  # later tests configure their own logging
    (added,) = set(root.handlers) - handlers
    try:
        yield
    finally:
        root.removeHandler(added)
        root.setLevel(level)
        structlog.configure(**config)
