"""Sets up what a service has only once, however many processes it runs: the log, the PID file and the account."""

from __future__ import annotations

import contextlib
import os
from collections.abc import Iterator
from typing import TYPE_CHECKING

import structlog

from dsdbd.config import Config
from dsdbd.errors import ConfigError
from dsdbd.meta.identity import FILE_NAME as IDENTITY_FILE
from dsdbd.system.installation.accounts import become_owner
from dsdbd.system.installation.config_discovery import find_service
from dsdbd.system.installation.service_settings import FILE_VARIABLE, lost_settings
from dsdbd.system.log.logs import set_level, set_up_logging
from dsdbd.system.process import service_manager
from dsdbd.version import VERSION

if TYPE_CHECKING:
    from dsdbd.startup.command_line import Invocation

log = structlog.get_logger("daemon")


def start_logging(config: Config) -> None:
    """Set up the log of this process. Raises ConfigError."""
    set_up_logging(os.environ)
    set_level(config.logging.level)


@contextlib.contextmanager
def service_process(invocation: Invocation, config: Config) -> Iterator[None]:
    """Log the start, hold the PID file and switch to the service's account. Raises StartError."""
    log.info("starting", version=VERSION, pid=os.getpid(), config=str(config.source or "built-in defaults"))
    for warning in config.warnings:
        log.warning(warning.event, **warning.values)
    if lost := list(lost_settings(os.environ)):
        if not _has_identity(config):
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
        yield


def _has_identity(config: Config) -> bool:
    return os.path.exists(config.meta.dir / IDENTITY_FILE)  # noqa: PTH110 - never raises


def _drop_root(invocation: Invocation, config: Config) -> None:
    """Switch to the service account if the packaged service's node was started manually as root."""
    is_of_service = config.source is not None and find_service(config.source, {}) is not None
    if invocation.is_config_discovered or (is_of_service and _has_identity(config)):
        become_owner(config.meta.dir / IDENTITY_FILE)
