"""Reloads the configuration and certificates of a running node on SIGHUP (``systemctl reload dsdb``)."""

from __future__ import annotations

import asyncio
from typing import TYPE_CHECKING

import structlog

from dsdbd.config import apply_reload
from dsdbd.errors import ConfigError
from dsdbd.system.log.logs import set_level

if TYPE_CHECKING:
    from collections.abc import Callable

    from dsdbd.cluster.local_node import LocalNode
    from dsdbd.config import Config

log = structlog.get_logger("daemon")


class ConfigReloader:
    """Handles reload requests. ``read`` loads the configuration; certificates are reread from their original paths."""

    def __init__(self, node: LocalNode, read: Callable[[], Config], renew_certificates: Callable[[], None]) -> None:
        self._node = node
        self._read = read
        self._renew_certificates = renew_certificates
        self._wanted = asyncio.Event()

    def request(self) -> None:
        """Schedule a reload of the configuration. Several requests may be coalesced into one reload."""
        self._wanted.set()

    async def run(self) -> None:
        """Reload the configuration whenever a reload is requested, until cancelled."""
        while True:
            await self._wanted.wait()
            self._wanted.clear()
            try:
                self._apply(await asyncio.to_thread(self._read))
            except ConfigError as error:
                log.error("configuration not reloaded, all settings stay as they were", reason=error.message)
            self._renew_certificates()

    def _apply(self, read: Config) -> None:
        node = self._node
        reload = apply_reload(node.config, read)
        asked_users, node.config = node.config.http.auth_enabled, reload.config
        log.info("configuration reloaded", changed=list(reload.taken))
        if reload.need_restart:
            log.warning("changed settings need a restart", settings=list(reload.need_restart))
        if node.config.http.auth_enabled and not asked_users and not node.peers.security.secret:
            log.warning("programs of this machine can pass for nodes until a restart makes a cluster secret")
        node.wake()
        set_level(node.config.logging.level)
