"""Sets up the node's process: logging, the PID file and the event loop."""

from __future__ import annotations

import asyncio
import contextlib
import os
from collections.abc import Callable, Coroutine
from typing import TYPE_CHECKING, Any

import structlog
import uvloop

from dsdbd.cluster.disks.marks import DiskMarks, parse_accepted
from dsdbd.config import Config, directories_of, load_config
from dsdbd.errors import ConfigError, DSDBError, IdentityError, RemovedError, StorageCorrupt
from dsdbd.meta.identity import FILE_NAME as IDENTITY_FILE
from dsdbd.meta.identity import load_identity
from dsdbd.system.disk import directories
from dsdbd.system.installation.accounts import become_owner
from dsdbd.system.installation.config_discovery import find_service
from dsdbd.system.installation.service_settings import FILE_VARIABLE, lost_settings
from dsdbd.system.log.logs import set_level, set_up_logging
from dsdbd.system.process import service_manager
from dsdbd.version import VERSION

if TYPE_CHECKING:
    from dsdbd.startup.command_line import Invocation

Serve = Callable[[Config, DiskMarks], Coroutine[Any, Any, None]]
log = structlog.get_logger("daemon")


def start_logging(config: Config) -> None:
    """Set up the log of this process. Raises ConfigError."""
    set_up_logging(os.environ)
    set_level(config.logging.level)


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
    log.info("starting", version=VERSION, pid=os.getpid(), config=str(config.source or "built-in defaults"))
    for warning in config.warnings:
        log.warning(warning.event, **warning.values)
    if lost := list(lost_settings(os.environ)):
        if load_identity(config.meta.dir) is None:
            raise ConfigError("\n".join(lost))
        for sentence in lost:
            log.warning(sentence)
    if invocation.has_empty_join and not (config.join or config.cluster_file) and not _has_identity(config):
        log.warning("-join or -cluster is empty, so this node starts a cluster of its own")
    with contextlib.ExitStack() as stack:
        if invocation.pidfile is not None:
            stack.enter_context(service_manager.PidFile(invocation.pidfile))
        if FILE_VARIABLE not in os.environ:
            _drop_root(invocation, config)
        marks = DiskMarks(config, parse_accepted(invocation.accept_lost_data))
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


def _has_identity(config: Config) -> bool:
    return os.path.exists(config.meta.dir / IDENTITY_FILE)  # noqa: PTH110 - never raises


def _drop_root(invocation: Invocation, config: Config) -> None:
    """Switch to the service account if the packaged service's node was started manually as root."""
    is_of_service = config.source is not None and find_service(config.source, {}) is not None
    if invocation.is_config_discovered or (is_of_service and _has_identity(config)):
        become_owner(config.meta.dir / IDENTITY_FILE)
