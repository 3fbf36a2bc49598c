"""Buckets that share a new database can be created at the same time."""

import json
from concurrent.futures import ThreadPoolExecutor

import pytest

from tests.live.daemons import request

pytestmark = pytest.mark.slow


def test_every_request_creates_its_own_bucket(open_daemon):
    def create(name):
        return request("POST", open_daemon.url("/api/v2/buckets"), json.dumps({"name": name}).encode()).status

    for database in (f"concurrent{number}" for number in range(5)):
        names = [f"{database}/{policy}" for policy in ("week", "month", "a/b/c", "a_b/c")]
        with ThreadPoolExecutor(len(names)) as pool:
            assert list(pool.map(create, names)) == [201] * len(names)
        assert {row[0] for row in open_daemon.rows("SHOW BUCKETS") if row[2] == database} == set(names)
        open_daemon.rows(f"DROP DATABASE {database}")
