"""Forks the SQL workers of in-process nodes from a preloaded process, because imports dominate their startup.

The workers are still real, sandboxed processes. ``tests/live/sql/test_isolation.py`` tests how a daemon starts them.
"""

from __future__ import annotations

import subprocess
from types import SimpleNamespace
from typing import TYPE_CHECKING, Any

from greenlet import greenlet

from dsdbd.sql.execution import worker_process
from tests.inprocess.scheduler import current
from tests.inprocess.threads import replace_in_fibers
from tests.live.preloaded import ForkedProcess, sql_worker_control, start_sql_worker

if TYPE_CHECKING:
    import pytest


def _start(command: list[str], **options: Any) -> ForkedProcess:
    # A plain greenlet is not a fiber, so the preloaded process and its sockets do not belong to the node.
    child = greenlet(lambda: start_sql_worker(sql_worker_control(), command, **options)).switch()
    current().process.on_exit[child] = lambda: (child.kill(), child.wait())
    return child


def install(patch: pytest.MonkeyPatch) -> None:
    patch.setattr(worker_process, "subprocess", SimpleNamespace(**vars(subprocess)))
    replace_in_fibers(patch, worker_process.subprocess, "Popen", _start)
