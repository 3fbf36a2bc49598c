from __future__ import annotations

from collections.abc import Iterator

import pytest

from tests.sql.catalog.asking import Asker, duckdb_alone


@pytest.fixture(scope="package")
def server() -> Iterator[Asker]:
    with duckdb_alone() as found:
        yield found
