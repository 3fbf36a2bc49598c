"""Fixture of the reference suite: a dsdbd and an influxd with the same points, started once for all modules."""

from __future__ import annotations

from collections.abc import Iterator

import pytest

from tests.reference.servers.pair import Pair, running_pair


@pytest.fixture(scope="package")
def pair(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Pair]:
    with running_pair(tmp_path_factory.mktemp("pair")) as running:
        yield running
