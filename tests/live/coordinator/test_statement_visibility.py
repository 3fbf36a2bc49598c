"""Users see only the running statements that they may see, on every node of a cluster that is being upgraded."""

from __future__ import annotations

import contextlib
import re
from typing import TYPE_CHECKING

import pytest

from tests.live.coordinator.test_running_queries import Stalled
from tests.live.released import released_environ

if TYPE_CHECKING:
    from tests.live.daemons import Cluster, Daemon

pytestmark = pytest.mark.slow

SETTINGS = {"http": ["auth-enabled = true"]}
WINDOWS = "SELECT max(v) FROM m WHERE time >= 0 AND time < 400000s AND host != 'marker-{}' GROUP BY time(1s)"
"""A large result from one point. The query runs until its client has read the result."""
AMBIGUOUS = "SELECT repeat(s, 40000) FROM payroll.large WHERE s != 'marker-{}'"
"""Reads the database payroll in SQL, but a retention policy of the request's database in InfluxQL."""


def login(user: str) -> dict[str, str]:
    return {"u": user, "p": "Sesame"}


def markers(node: Daemon, user: str, path: str = "/query") -> set[str]:
    """Return the markers of the statements that the user sees in SHOW QUERIES, or with ``/sql`` in system.queries."""
    text = "SHOW QUERIES" if path == "/query" else "SELECT query FROM system.queries"
    return set(re.findall(r"marker-([\w-]+)", node.get(path, q=text, db="shop", **login(user)).body.decode()))


def test_statements_are_hidden_from_other_users(cluster: Cluster) -> None:
    old = cluster.add(settings=SETTINGS, environ=released_environ("0.2.0")).start()
    new, other = (cluster.add(settings=SETTINGS, join=[old.meta_address]).start() for _ in range(2))
    new.query("CREATE USER root WITH PASSWORD 'Sesame' WITH ALL PRIVILEGES")
    new.rows(
        "CREATE DATABASE shop; CREATE DATABASE payroll; CREATE USER ann WITH PASSWORD 'Sesame'; "
        "CREATE USER bob WITH PASSWORD 'Sesame'; GRANT READ ON shop TO ann; GRANT READ ON shop TO bob; "
        "GRANT READ ON payroll TO ann",
        **login("root"),
    )
    large = "\n".join(f'large v=1,s="x" {n}' for n in range(300))
    for database, lines in (("shop", "m v=1 0"), ("payroll", large)):
        assert new.write(lines, db=database, consistency="all", **login("root")).status == 204
    padding = "-- " + "x" * 5000 + "\n"
    running = [
        (new, "/sql", AMBIGUOUS.format("sql")),
        (old, "/sql", AMBIGUOUS.format("old-sql")),
        (new, "/query", WINDOWS.format("shop")),
        (new, "/query", WINDOWS.format("truncated") + f"; {padding} SHOW SERIES ON payroll"),
    ]
    with contextlib.ExitStack() as clients:
        for node, path, text in running:
            clients.enter_context(Stalled(node.host, node.http_port, text, path, db="shop", **login("ann")))
        everything = {"sql", "old-sql", "shop", "truncated"}
        for node in (new, other):
            assert markers(node, "root") == markers(node, "ann") == everything
            assert markers(node, "bob") == {"shop"}
        assert markers(other, "bob", "/sql") == {"shop"}
        assert markers(old, "root") == markers(old, "ann", "/sql") == everything
        # Version 0.2.0 still shows its own SQL statements to other users.
        assert markers(old, "bob") == markers(old, "bob", "/sql") == {"shop", "old-sql"}
    assert new.get("/cluster/status", activity="1", **login("bob")).status == 403
