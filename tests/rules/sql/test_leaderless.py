"""A node without a leader cannot know that a database does not exist."""

from __future__ import annotations

import psycopg
import pytest

from tests.live.daemons import free_port


def test_unknown_database_is_reported_only_with_a_leader(cluster):
    voter = cluster.add().start()
    node = cluster.add(join=[voter.meta_address], settings={"meta": ["enabled = false"]}, pgsql_port=free_port())
    node.start()

    def check(status, message):
        assert node.get("/sql", q="SELECT 1", db="new").status == status
        with pytest.raises(psycopg.OperationalError, match=message):
            psycopg.connect(host=node.host, port=node.pgsql_port, dbname="new", user="u")

    check(404, "does not exist")
    voter.kill()
    check(503, "cannot check whether")
