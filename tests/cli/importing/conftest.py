"""A cluster that receives imports."""

from __future__ import annotations

from collections.abc import Iterator

import pytest

from tests.live.daemons import Daemon


@pytest.fixture(scope="module")
def cluster(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Daemon]:
    daemon = Daemon(tmp_path_factory.mktemp("cluster"), settings={"http": ["log-enabled = false"]}).start()
    try:
        yield daemon
        assert "Traceback" not in daemon.log
    finally:
        daemon.kill()
