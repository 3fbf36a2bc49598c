"""Users see only the running statements that they may see, on every node of a cluster that is being upgraded."""

from __future__ import annotations

import contextlib
import re
from typing import TYPE_CHECKING

import pytest

from tests.live.coordinator.test_running_queries import Stalled
from tests.live.released import released_environ

if TYPE_CHECKING:
    from pathlib import Path

    from tests.live.daemons import Cluster, Daemon

pytestmark = pytest.mark.slow

SETTINGS = {"http": ["auth-enabled = true"]}
WINDOWS = "SELECT max(v) FROM {} WHERE time >= 0 AND time < 900000s AND host != 'marker-{}' {} GROUP BY time(1s)"
"""A large result from one point. The query runs until its client has read the result."""
AMBIGUOUS = "SELECT v FROM payroll.large WHERE s != 'marker-{}'"
"""Reads the database payroll in SQL, but a retention policy of the request's database in InfluxQL."""


def login(user: str) -> dict[str, str]:
    return {"u": user, "p": "Sesame"}


def markers(node: Daemon, user: str) -> set[str]:
    """Return the markers of the statements that the user sees, after checking that both lists have the same ones."""
    shown, table = (
        set(re.findall(r"marker-([\w-]+)", node.get(path, q=text, db="shop", **login(user)).body.decode()))
        for path, text in (("/query", "SHOW QUERIES"), ("/sql", "SELECT query FROM system.queries"))
    )
    # Version 0.2.0 lists a user's own SQL statements only in system.queries.
    assert shown <= table if node.environ else shown == table
    return table


def test_statements_are_hidden_from_other_users(cluster: Cluster, tmp_path: Path) -> None:
    old = cluster.add(settings=SETTINGS, environ=released_environ(tmp_path / "old", "0.2.0")).start()
    new, other = (cluster.add(settings=SETTINGS, join=[old.meta_address]).start() for _ in range(2))
    new.query("CREATE USER root WITH PASSWORD 'Sesame' WITH ALL PRIVILEGES")
    new.rows(
        "CREATE DATABASE shop; CREATE DATABASE payroll; CREATE USER ann WITH PASSWORD 'Sesame'; "
        "CREATE USER bob WITH PASSWORD 'Sesame'; GRANT READ ON shop TO ann; GRANT READ ON shop TO bob; "
        "GRANT READ ON payroll TO ann",
        **login("root"),
    )
    large = "\n".join(f'large v=1,s="x" {n}' for n in range(300))
    for database, lines in (("shop", "m v=1 0"), ("payroll", f"m v=1 0\n{large}")):
        assert new.write(lines, db=database, consistency="all", **login("root")).status == 204
    sql = AMBIGUOUS.replace("SELECT v", "SELECT repeat(s, 40000)")
    padding = "-- " + "x" * 5000 + "\n"
    running = [
        (new, "/sql", sql.format("sql")),
        (old, "/sql", sql.format("old-sql")),
        (new, "/query", WINDOWS.format("m", "shop", "")),
        (new, "/query", WINDOWS.format("payroll..m", "payroll", "")),
        (new, "/query", WINDOWS.format("m", "truncated", "") + f"; {padding} SHOW SERIES ON payroll"),
    ]
    with contextlib.ExitStack() as clients:
        for node, path, text in running:
            clients.enter_context(Stalled(node.host, node.http_port, text, path, db="shop", **login("ann")))
        everything = {"sql", "old-sql", "shop", "payroll", "truncated"}
        for node in (new, other):
            assert markers(node, "root") == markers(node, "ann") == everything
            assert markers(node, "bob") == {"shop"}
        assert markers(old, "root") == markers(old, "ann") == everything
        # Version 0.2.0 still shows its own SQL statements to other users.
        assert markers(old, "bob") == {"shop", "old-sql"}
    assert new.get("/cluster/status", activity="1", **login("bob")).status == 403
