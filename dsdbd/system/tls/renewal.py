"""Reloads a node's certificates when their files change.

The files are polled and compared by content, because a renewal may replace a file, rewrite it in place with the same
modification time, or only swap a symbolic link in its path, as Kubernetes does.
"""

from __future__ import annotations

import asyncio
import contextlib
import hashlib
from typing import TYPE_CHECKING

import structlog

from dsdbd.errors import ConfigError
from dsdbd.system.tls.server_certificate import ServerCertificate

if TYPE_CHECKING:
    from collections.abc import Callable, Iterable, Mapping
    from pathlib import Path

    from dsdbd.system.tls.link_security import LinkSecurity

log = structlog.get_logger("daemon")
_POLL_INTERVAL_S = 2.0


class _WatchedFiles:
    """Files that are loaded together. Create this before the first load, so that no change is missed."""

    def __init__(self, paths: Iterable[Path | None], load: Callable[[], None]) -> None:
        self._paths = [path for path in paths if path is not None]
        self._load = load
        self._seen = self._loaded = self._digests()
        self.problem = ""

    def _digests(self) -> list[bytes]:
        try:
            return [hashlib.sha256(path.read_bytes()).digest() for path in self._paths]
        except OSError:
            return []

    def check(self, *, force: bool) -> None:
        """Load changed files once they are the same in two checks, because a partly written chain can be valid."""
        previous, self._seen = self._seen, self._digests()
        is_due = self._seen == previous and (self._seen != self._loaded or self.problem)
        if not (force or is_due):
            return
        try:
            self._load()
        except ConfigError as error:
            if force or error.message != self.problem:
                log.error("certificate not renewed, the old one stays in use", reason=error.message)
            self.problem = error.message
        else:
            self._loaded, self.problem = self._seen, ""
            log.info("certificate renewed", path=str(self._paths[0]))


class Certificates:
    """All certificates that a node reads from files. A renewal affects only new connections."""

    def __init__(self, security: LinkSecurity) -> None:
        self._served: dict[tuple[Path, Path | None], ServerCertificate] = {}
        self._watched = [] if security.files is None else [_WatchedFiles(security.files, security.renew)]
        self._requested = asyncio.Event()

    def serve(self, certificate: Path, key: Path | None) -> ServerCertificate:
        """Load a listener's certificate and keep it up to date. Raises ConfigError."""
        paths = certificate, key
        if paths not in self._served:
            watched = _WatchedFiles(paths, lambda: self._served[paths].renew())
            self._served[paths] = ServerCertificate(*paths)
            self._watched.append(watched)
        return self._served[paths]

    def statistics(self) -> list[tuple[dict[str, str], Mapping[str, float]]]:
        """Return the path and expiry time of each certificate that a listener uses."""
        expiry_s = {path: one.valid_until_s for (path, _), one in self._served.items()}
        return [({"path": str(path)}, {"validUntil": end_s}) for path, end_s in expiry_s.items() if end_s is not None]

    def problems(self) -> list[str]:
        """Return a warning for each certificate whose files have become unusable."""
        return [
            f"{one.problem}. The previous certificate stays in use; correct the files before you restart this node"
            for one in self._watched
            if one.problem
        ]

    def request_reload(self) -> None:
        """Reload all certificates without waiting for a change."""
        self._requested.set()

    async def run(self) -> None:
        """Watch the files until cancelled. Start this after the listeners have loaded their certificates."""
        while True:
            with contextlib.suppress(TimeoutError):
                async with asyncio.timeout(_POLL_INTERVAL_S if self._watched else None):
                    await self._requested.wait()
            force = self._requested.is_set()
            self._requested.clear()
            for watched in self._watched:
                await asyncio.to_thread(watched.check, force=force)
