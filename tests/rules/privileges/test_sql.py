"""Who may read each table with SQL, over HTTP and over the PostgreSQL protocol."""

import contextlib
import select

import pytest

from dsdbd.sql.system_tables import SCHEMAS
from tests.live.daemons import free_port, wait_until
from tests.live.pgsql.wire import VERSION, Wire, fields, letters
from tests.rules.privileges.roles import ADMINS, PASSWORD, READERS, SETTINGS, USERS, administer, ask, create_user, login

TABLES = {
    "d.autogen.m": READERS,
    "other.autogen.hidden": ADMINS,
    "system.queries": USERS,
    "system.query_stats": USERS,
    "system.shards": USERS,
    "system.storage": USERS,
    "system.tags": USERS,
    "system.disks": ADMINS,
    "system.nodes": ADMINS,
    "system.replicas": ADMINS,
    "system.backups": ADMINS,
    "system.events": USERS,
    "system.settings": ADMINS,
}
FORBIDDEN, NOT_AUTHORIZED = "42501", "28000"


def outcome(wire):
    """Return the fields of the next error, or no fields if the node becomes ready without one."""
    while (message := wire.message())[0] not in (b"E", b"Z"):
        assert message[0], "the connection was closed without an error"
    return fields(message[1]) if message[0] == b"E" else {}


@contextlib.contextmanager
def connect(node, user, database="postgres", password=PASSWORD, letter=b"p"):
    with Wire(node) as wire:
        wire.start(VERSION, f"user\0{user}\0database\0{database}\0\0".encode())
        wire.until(b"R")
        wire.send((letter, password.encode() + b"\0"))
        yield wire, outcome(wire)


def login_error(*args, **options):
    with connect(*args, **options) as (_, error):
        return error


def test_only_readers_may_connect_to_a_database(node):
    assert {user: login_error(node, user, "d").get("C") for user in USERS} == {
        user: None if user in READERS else FORBIDDEN for user in USERS
    }
    assert login_error(node, "reader", password="wrong")["C"] == login_error(node, "missing")["C"] == "28P01"
    assert login_error(node, "reader", letter=b"Q")["C"] == "08P01"


def test_the_hint_for_a_missing_database_names_only_readable_ones(node):
    assert login_error(node, "reader", "missing")["H"] == "Available databases: d."
    assert "permission to read any" in login_error(node, "writer", "missing")["H"]
    assert login_error(node, "reader", "")["M"] == 'database "reader" does not exist'


def test_no_session_starts_before_an_administrator_exists(cluster):
    node = cluster.add(settings=SETTINGS, pgsql_port=free_port()).start()
    create_user(node, "ann")
    with Wire(node) as wire:
        wire.start(VERSION, b"user\0ann\0database\0postgres\0\0")
        letter, content = wire.message()
        assert letter == b"E" and fields(content)["C"] == NOT_AUTHORIZED


def test_the_hint_for_a_missing_database_lists_at_most_ten(node):
    administer(node, ";".join(f"CREATE DATABASE x{number}" for number in range(8)))
    assert login_error(node, "admin", "missing")["H"].endswith("x7.")
    administer(node, "CREATE DATABASE y")
    assert login_error(node, "admin", "missing")["H"].endswith("x7, ….")


def test_without_a_leader_only_known_databases_accept_sessions(cluster):
    node = cluster.add(pgsql_port=free_port()).start()
    other = cluster.add(join=[node.meta_address]).start()
    node.rows("CREATE DATABASE d")
    other.kill()
    cluster.advance(5)
    for database, code in (("d", None), ("postgres", None), ("unknown", "57P03")):
        with Wire(node) as wire:
            wire.start(VERSION, f"user\0ann\0database\0{database}\0\0".encode())
            wait_until(lambda: select.select([wire.socket], [], [], 0)[0], "the node responds")
            assert outcome(wire).get("C") == code


def test_every_system_table_has_a_rule():
    assert {f"system.{name}" for name in SCHEMAS} == {name for name in TABLES if name.startswith("system.")}


@pytest.mark.parametrize("user", USERS)
def test_tables(node, user):
    for table, allowed in TABLES.items():
        statement = f"SELECT count(*) FROM {table}"
        with connect(node, user) as (wire, _):
            wire.send((b"Q", statement.encode() + b"\0"))
            assert outcome(wire).get("C") == (None if user in allowed else FORBIDDEN), table
        assert node.get("/sql", q=statement, **login(user)).status == (200 if user in allowed else 403), table


@pytest.mark.parametrize(
    "statement",
    ["SELECT database FROM system.shards", "SELECT database FROM system.storage", "SELECT datname FROM pg_database"],
)
def test_lists_name_only_readable_databases(node, statement):
    for user in ("writer", "reader", "admin"):
        with connect(node, user) as (wire, _):
            names = {row[6:] for letter, row in wire.ask(statement) if letter == b"D"}
        assert (b"d" in names, b"other" in names) == (user in READERS, user in ADMINS)


@pytest.mark.parametrize("statement", ["INSERT INTO m (v) VALUES (2)", "DELETE FROM m", "DROP TABLE m"])
def test_sql_changes_nothing(node, statement):
    assert [ask(node, user, statement, "/sql").status for user in ("reader", "admin")] == [400, 400]
    assert len(administer(node, "SELECT v FROM m")) == 1


@pytest.mark.parametrize(
    ("user", "change", "code"),
    [
        ("unaffected", "REVOKE WRITE ON d FROM unaffected", None),
        ("promoted", "GRANT ALL PRIVILEGES TO promoted; REVOKE READ ON d FROM promoted", None),
        ("revoked", "REVOKE READ ON other FROM revoked", FORBIDDEN),
        ("demoted", "REVOKE ALL PRIVILEGES FROM demoted", FORBIDDEN),
        ("dropped", "DROP USER dropped", NOT_AUTHORIZED),
        ("changed", "SET PASSWORD FOR changed = 'new'", NOT_AUTHORIZED),
    ],
)
def test_open_sessions_lose_revoked_privileges(node, user, change, code):
    create_user(node, user, admin=user == "demoted")
    administer(node, f"GRANT ALL ON d TO {user}; GRANT READ ON other TO {user}")
    statement = b"SELECT v FROM m UNION ALL SELECT v FROM other.autogen.hidden\0"
    fetch_one = (b"E", b"\0\0\0\0\1")
    with connect(node, user, "d") as (fetching, _), connect(node, user, "d") as (idle, _):
        fetching.send((b"P", b"\0" + statement + bytes(2)), (b"B", bytes(8)), fetch_one, (b"H", b""))
        assert letters([fetching.message()]) == "1" and letters(fetching.until(b"s")) == "2Ds"
        administer(node, change)
        fetching.send(fetch_one, (b"S", b""))
        assert outcome(fetching).get("C") == code
        idle.send((b"Q", statement))
        assert outcome(idle).get("C") == (None if user == "demoted" else code)


def test_a_password_change_ends_a_result_that_is_being_sent(node):
    create_user(node, "streaming")
    with connect(node, "streaming") as (wire, _):
        # The result is larger than the socket buffers.
        wire.send((b"Q", b"SELECT repeat('x', 1000) FROM range(300000)\0"))
        wire.until(b"D")
        administer(node, "SET PASSWORD FOR streaming = 'new'")
        assert outcome(wire).get("C") == NOT_AUTHORIZED


def test_running_queries_are_private(node):
    create_user(node, "author")
    with connect(node, "author") as (wire, _):
        statement = b"SELECT range AS private FROM range(3000000)\0"
        wire.send((b"P", b"\0" + statement + bytes(2)), (b"B", bytes(8)), (b"E", b"\0\0\0\0\1"), (b"H", b""))
        wire.until(b"s")
        for user in ("owner", "author", "admin"):
            listed = node.get("/sql", q="SELECT * FROM system.queries", **login(user))
            assert listed.status == 200 and (b"private" in listed.body) == (user != "owner")
        assert b"private" not in ask(node, "owner", "SHOW QUERIES").body
        (qid,) = (row[0] for row in administer(node, "SHOW QUERIES") if "private" in row[1])
        assert [b"error" in ask(node, user, f"KILL QUERY {qid}").body for user in ("owner", "author")] == [True, False]
