"""Publishes the API address of a packaged node, for CLI users who cannot read its configuration."""

from __future__ import annotations

import contextlib
import os
from pathlib import Path
from typing import TYPE_CHECKING

from dsdbd.system.installation.config_discovery import Service, find_service
from dsdbd.system.installation.service_settings import FILE_VARIABLE

if TYPE_CHECKING:
    from dsdbd.config import Config


def publish_address(config: Config) -> None:
    """Write the service's address file. Call this after binding, so that a second daemon cannot overwrite the file."""
    started_from = os.environ.get(FILE_VARIABLE)
    service = Service(Path(started_from).name) if started_from else config.source and find_service(config.source, {})
    if not service:
        return
    # Without the file, the shell still finds the node at the default address or with -host.
    with contextlib.suppress(OSError):
        service.address_file.unlink(missing_ok=True)
        if config.http.enabled:
            with service.address_file.open("x", encoding="utf-8") as file:
                os.fchmod(file.fileno(), 0o644)
                file.write(f"{'https' if config.http.https_enabled else 'http'}://{config.http.bind_address}\n")
