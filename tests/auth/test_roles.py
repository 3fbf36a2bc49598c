"""Which user may run which statement, as a table."""

import pytest

from dsdbd.auth.authorizer import why_forbidden
from dsdbd.influxql import parse
from dsdbd.meta import commands as c
from dsdbd.meta.state import Privilege
from tests.meta.dialogue import Machine

ROLES = ("nobody", "reader", "writer", "owner", "admin")
"""Users with no privilege, READ, WRITE and ALL on the database, and an administrator."""
TABLE = {
    "SELECT v FROM m": "reader owner admin",
    "SELECT v FROM other..m": "admin",
    "SELECT v INTO t FROM m": "owner admin",
    "SHOW DATABASES": "nobody reader writer owner admin",
    "SHOW MEASUREMENTS": "reader owner admin",
    "SHOW RETENTION POLICIES": "reader owner admin",
    "SHOW CONTINUOUS QUERIES": "reader owner admin",
    "SHOW QUERIES": "reader owner admin",
    "DELETE FROM m": "owner admin",
    "EXPLAIN DELETE FROM m": "owner admin",
    "DROP SERIES FROM m": "owner admin",
    "DROP CONTINUOUS QUERY c ON d": "owner admin",
    "DROP MEASUREMENT m": "admin",
    "DROP RETENTION POLICY autogen ON d": "admin",
    "ALTER RETENTION POLICY autogen ON d DURATION 1h": "admin",
    "DROP DATABASE d": "admin",
    "DROP SHARD 1": "admin",
    "KILL QUERY 1": "nobody reader writer owner admin",  # only their own queries
    "SHOW SUBSCRIPTIONS": "admin",
    "SHOW STATS": "admin",
    "SHOW USERS": "admin",
    "GRANT ALL PRIVILEGES TO reader": "admin",
    "GRANT ALL ON d TO reader": "admin",
    "CREATE USER x WITH PASSWORD 'x'": "admin",
    "DROP USER reader": "admin",
    "SHOW GRANTS FOR reader": "reader admin",
    "SET PASSWORD FOR reader = 'x'": "reader admin",
    "SET PASSWORD FOR admin = 'x'": "admin",
}


@pytest.fixture(scope="module")
def machine() -> Machine:
    made = Machine()
    for name in ("d", "other"):
        made.submit(c.CreateDatabase(name))
    for role in ROLES:
        made.submit(c.CreateUser(role, "h", role == "admin"))
    for role, privilege in (("reader", Privilege.READ), ("writer", Privilege.WRITE), ("owner", Privilege.ALL)):
        made.submit(c.SetPrivilege(role, "d", privilege))
    return made


@pytest.mark.parametrize("text", TABLE)
def test_roles_allowed_to_run_statement(machine: Machine, text: str) -> None:
    (statement,) = parse(text)
    allowed = [role for role in ROLES if not why_forbidden(machine.state, role, statement, "d")]
    assert " ".join(allowed) == TABLE[text]
    # Until an administrator exists, the only allowed statement is the one that creates an administrator.
    assert why_forbidden(machine.state, None, statement, "d")
