"""The daemon shared by most tests in this directory."""

from __future__ import annotations

from typing import TYPE_CHECKING

import pytest

from tests.live.daemons import Daemon
from tests.rules.http.servers import dsdbd_settings

if TYPE_CHECKING:
    from collections.abc import Iterator


@pytest.fixture(scope="package")
def open_daemon(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Daemon]:
    """One daemon without authentication for all tests in a process."""
    daemon = Daemon(tmp_path_factory.mktemp("open"), settings=dsdbd_settings(auth=False)).start()
    yield daemon
    daemon.kill()
