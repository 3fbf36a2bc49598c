"""Runs a node's event loop, and explains the errors that end it."""

from __future__ import annotations

import asyncio
import os
from collections.abc import Callable, Coroutine
from typing import TYPE_CHECKING, Any

import structlog
import uvloop

from dsdbd.cluster.disks.marks import DiskMarks, parse_accepted
from dsdbd.config import Config, directories_of, load_config
from dsdbd.errors import DSDBError, IdentityError, RemovedError, StorageCorrupt
from dsdbd.system.disk import directories
from dsdbd.system.process import service_manager

if TYPE_CHECKING:
    from dsdbd.startup.command_line import Invocation

Serve = Callable[[Config, DiskMarks], Coroutine[Any, Any, None]]
log = structlog.get_logger("daemon")


def run(invocation: Invocation, config: Config, serve: Serve) -> int:
    """Run ``serve`` until it finishes, and return the exit code. Raises DSDBError."""
    try:
        _run(invocation, config, serve)
    except DSDBError:
        raise
    except Exception:
        log.exception("internal error, shutting down")
        service_manager.explain(
            "internal error, shutting down; please report it and include the daemon log", os.environ
        )
        return 1
    return 0


def read_config(invocation: Invocation) -> Config:
    """Load the configuration for the given command line and the current environment. Raises ConfigError."""
    return load_config(invocation.config_path, os.environ, invocation.flags)


def _run(invocation: Invocation, config: Config, serve: Serve) -> None:
    marks = DiskMarks(config, parse_accepted(invocation.accept_lost_data, config.host_process.number))
    try:
        # The runner is deliberately not closed, because closing it would wait for worker threads.
        asyncio.Runner(loop_factory=uvloop.new_event_loop).run(serve(config, marks))
    except Exception as error:
        refusal = directories.refusal(error, directories_of(config).values())
        if refusal is not None:
            raise refusal from error
        if isinstance(error, IdentityError | RemovedError | StorageCorrupt):
            raise type(error)(marks.with_import_advice(error.message)) from error
        raise
