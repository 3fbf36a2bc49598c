"""Settings, search path and privileges of PostgreSQL sessions, on a node with authentication."""

from __future__ import annotations

from typing import TYPE_CHECKING, Any

import psycopg
import pytest
from psycopg import errors, generators

from tests.inprocess.cluster import InProcessCluster
from tests.live.daemons import Daemon, free_port

if TYPE_CHECKING:
    from collections.abc import Iterator

ADMIN = {"u": "admin", "p": "secret"}
ZONE_SCRIPTS = [
    (["BEGIN", "SET LOCAL TimeZone = 'CET'"], "CET"),
    (["BEGIN", "SET TimeZone = 'CET'", "SET LOCAL TimeZone = 'EET'", "COMMIT"], "CET"),
    (["BEGIN", "SET LOCAL TimeZone = 'EET'", "SET TimeZone = 'CET'", "COMMIT"], "CET"),
    (["BEGIN", "SET TimeZone = 'CET'", "ROLLBACK"], "UTC"),
    (["BEGIN", "SET TimeZone = 'CET'", "SELECT missing", "COMMIT"], "UTC"),
    (["BEGIN; SET TimeZone = 'CET'; SAVEPOINT a; SET TimeZone = 'EET'", "SELECT missing", "ROLLBACK TO a; END"], "CET"),
    (["BEGIN; SAVEPOINT a; SAVEPOINT b; SET TimeZone = 'CET'; RELEASE b; ROLLBACK TO a; COMMIT"], "UTC"),
    (["BEGIN; SAVEPOINT a; SET LOCAL TimeZone = 'CET'; RELEASE a"], "CET"),
    (["BEGIN; SET TimeZone = 'CET'; SAVEPOINT a; RELEASE a", "ROLLBACK TO a", "COMMIT"], "UTC"),
    (["SET TimeZone = 'CET'; SELECT missing"], "UTC"),
    (["SET TimeZone = 'CET'; COMMIT; SET TimeZone = 'EET'; SELECT missing"], "CET"),
    (["SET TimeZone = 'CET'; BEGIN", "ROLLBACK"], "UTC"),
    (["SET TimeZone = 'CET'", "BEGIN; RESET ALL; ROLLBACK"], "CET"),
    (["SET LOCAL TimeZone = 'CET'"], "UTC"),
    (["SELECT set_config('timezone', 'CET', true)"], "UTC"),
    (["BEGIN", "SELECT set_config('my.id', '1', true), set_config('TimeZone', 'CET', true)"], "CET"),
    (["SELECT set_config('TimeZone', 'CET', false), set_config('TimeZone', 'Mars', false)"], "UTC"),
    (["SELECT set_config(name, 'C' || 'ET', false) FROM pg_settings WHERE name = 'TimeZone'"], "CET"),
    (["SELECT set_config('TimeZone', 'CET', false) WHERE false"], "UTC"),
    (["SET TimeZone = 'CET'", "SELECT set_config('TimeZone', NULL, false)"], "UTC"),
]
"""Messages that a client sends, and the resulting time zone in PostgreSQL 15."""


@pytest.fixture(scope="module")
def node(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Daemon]:
    settings = {"http": ["auth-enabled = true"]}
    with InProcessCluster(tmp_path_factory.mktemp("sessions")) as cluster:
        daemon = cluster.add(pgsql_port=free_port(), settings=settings).start()
        daemon.query("CREATE USER admin WITH PASSWORD 'secret' WITH ALL PRIVILEGES")
        daemon.query("CREATE DATABASE d; CREATE RETENTION POLICY daily ON d DURATION INF REPLICATION 1", **ADMIN)
        daemon.write("cpu v=1 1\ncpu v=1 2\npg_locks v=3 1", db="d", **ADMIN)
        daemon.write("cpu v=2 1", db="d", rp="daily", **ADMIN)
        yield daemon
        assert "Traceback" not in daemon.log


def connect(node: Daemon, user: str = "admin") -> psycopg.Connection[Any]:
    address = f"host={node.host} port={node.pgsql_port} dbname=d user={user} password=secret"
    return psycopg.connect(address, autocommit=True, prepare_threshold=None)


def describe(session: psycopg.Connection[Any], name: bytes) -> Any:
    """Describe a prepared statement. ``describe_prepared`` would keep the GIL while it waits, and block the node."""
    session.pgconn.send_describe_prepared(name)
    return session.wait(generators.execute(session.pgconn))[0]


@pytest.fixture
def session(node: Daemon) -> Iterator[psycopg.Connection[Any]]:
    with connect(node) as connection:
        yield connection


@pytest.mark.slow
def test_transactions_restore_settings(session: psycopg.Connection[Any]) -> None:
    for script, zone in ZONE_SCRIPTS:
        for message in script:
            session.pgconn.exec_(message.encode())
        assert session.info.parameter_status("TimeZone") == zone, script
        assert session.execute("SELECT current_setting('timezone')").fetchall() == [(zone,)], script
        session.execute("ROLLBACK; DISCARD ALL")


def test_rollback_closes_cursors(session: psycopg.Connection[Any]) -> None:
    declare = "DECLARE c CURSOR WITH HOLD FOR SELECT 1"
    for script, is_open in (
        (f"BEGIN; {declare}; ROLLBACK", False),
        (f"BEGIN; SAVEPOINT a; {declare}; ROLLBACK TO a", False),
        (f"BEGIN; {declare}; SAVEPOINT a; ROLLBACK TO a", True),
        (f"BEGIN; SAVEPOINT a; {declare}; RELEASE a; SAVEPOINT b; ROLLBACK TO b", True),
        (f"BEGIN; {declare}; COMMIT; BEGIN; ROLLBACK", True),
    ):
        session.execute(script)
        assert bool(session.pgconn.exec_(b"FETCH c").ntuples) == is_open, script
        session.execute("ROLLBACK; CLOSE ALL")


def test_session_details(session: psycopg.Connection[Any]) -> None:
    session.execute("SET search_path = ''")
    found = session.execute("SELECT pg_backend_pid(), current_schema(), current_schemas(true)").fetchall()
    assert found == [(session.info.backend_pid, None, ["pg_catalog"])]
    with pytest.raises(errors.CardinalityViolation):
        session.execute("SELECT (SELECT time FROM public.cpu)")
    with pytest.raises(errors.FeatureNotSupported):
        session.execute("FETCH BACKWARD 1 c")


def test_execute_in_the_extended_protocol(session: psycopg.Connection[Any]) -> None:
    session.execute("PREPARE later AS SELECT count(*) FROM cpu WHERE v > $1", binary=True)
    assert session.execute("EXECUTE later (0.5)", binary=True).fetchall() == [(2,)]
    session.pgconn.prepare(b"outer", b"EXECUTE later (1)")
    assert describe(session, b"outer").ftype(0) == 20
    assert session.pgconn.exec_prepared(b"outer", []).get_value(0, 0) == b"0"
    with pytest.raises(errors.ReadOnlySqlTransaction):
        session.execute("PREPARE writes AS DELETE FROM cpu")


def test_unit_of_date_part_is_a_parameter(session: psycopg.Connection[Any]) -> None:
    session.pgconn.prepare(b"part", b"SELECT date_part($1, TIMESTAMP '1970-01-01 02:00:00.5')")
    described = describe(session, b"part")
    assert (described.error_message, described.ftype(0)) == (b"", 701)
    found = [session.pgconn.exec_prepared(b"part", [unit]).get_value(0, 0) for unit in (b"hour", b"epoch")]
    assert found == [b"2", b"7200.5"]


def test_set_config_takes_parameters(session: psycopg.Connection[Any]) -> None:
    text = "SELECT current_setting('TimeZone') AS old, set_config(%s, %s, %s) AS new, set_config('My.Id', %s, false)"
    found = session.execute(text, ["timezone", "asia/tokyo", False, "7"])
    assert [column.name for column in found.description or ()] == ["old", "new", "set_config"]
    assert found.fetchall() == [("UTC", "Asia/Tokyo", "7")]
    text = "SELECT current_setting(%s), current_setting('my.other', true), setting FROM pg_settings WHERE name = %s"
    assert session.execute(text, ["MY.ID", "TimeZone"]).fetchall() == [("7", None, "Asia/Tokyo")]
    with pytest.raises(errors.UndefinedObject):
        session.execute("SELECT current_setting('my.other')")


def test_set_config_is_rejected_if_it_cannot_be_applied(session: psycopg.Connection[Any]) -> None:
    for text in (
        "SELECT set_config('my.id', '1', false), current_setting('my.id', true)",
        "SELECT set_config('my.id', '1', false), set_config('my.copy', current_setting('my.id', true), false)",
        "SELECT set_config('my.id', v::text, false) FROM cpu",
        "SELECT * FROM (SELECT set_config('my.id', '1', false)) t",
        "SELECT set_config('my.id', '1', false) || 'a'",
    ):
        with pytest.raises(errors.FeatureNotSupported):
            session.execute(text)


@pytest.mark.slow
def test_catalog_functions_follow_the_search_path(session: psycopg.Connection[Any]) -> None:
    session.execute('SET search_path = "$user", missing, Daily, public')
    text = "SELECT current_schema, current_schemas(true), to_regclass('cpu') = to_regclass('daily.cpu'), v FROM cpu"
    assert session.execute(text).fetchall() == [("daily", ["pg_catalog", "daily", "public"], True, 2)]
    text = "SELECT relnamespace::regnamespace::text FROM pg_class WHERE relname = 'cpu' AND pg_table_is_visible(oid)"
    assert session.execute(text).fetchall() == [("daily",)]
    assert session.execute("SELECT v FROM pg_locks").fetchall() == [(3,)]
    session.execute("BEGIN; SET LOCAL search_path = daily; DECLARE c CURSOR WITH HOLD FOR SELECT v FROM cpu")
    assert session.execute("SHOW TABLES").fetchall() == [("cpu",)]
    session.execute("COMMIT; SET search_path = ''")
    assert session.execute("FETCH ALL c").fetchall() == [(2,)]
    with pytest.raises(errors.UndefinedTable):
        session.execute("SELECT v FROM cpu")


def test_connection_pools_can_reset_a_session(session: psycopg.Connection[Any]) -> None:
    asyncpg = "SELECT pg_advisory_unlock_all();\nCLOSE ALL;\nUNLISTEN *;\nRESET ALL;"
    npgsql = f"SET SESSION AUTHORIZATION DEFAULT;{asyncpg}DISCARD SEQUENCES;DISCARD TEMP"
    for reset in (asyncpg, npgsql, "DISCARD ALL", "RESET ROLE; RESET SESSION AUTHORIZATION; RESET ALL; -- ping"):
        session.execute("SET search_path = daily")
        session.execute(reset)
        assert session.execute("SHOW search_path").fetchall() == [("public",)]


def test_fetch_in_the_extended_protocol_keeps_the_cursor_open(session: psycopg.Connection[Any]) -> None:
    session.execute("BEGIN; DECLARE c CURSOR FOR SELECT range FROM range(3) ORDER BY 1")
    assert [session.execute("FETCH 2 c", binary=True).fetchall() for _ in range(2)] == [[(0,), (1,)], [(2,)]]


def test_privileges_are_checked_for_every_statement(node: Daemon) -> None:
    create = "CREATE USER ann WITH PASSWORD 'secret' WITH ALL PRIVILEGES; GRANT READ ON d TO ann"
    node.query(create, **ADMIN)
    with connect(node, "ann") as session:
        session.prepare_threshold = 0
        for table, revoke in (("system.settings", "ALL PRIVILEGES"), ("cpu", "READ ON d")):
            session.execute(f"DECLARE c CURSOR WITH HOLD FOR SELECT * FROM {table}")
            assert session.execute(f"SELECT * FROM {table}").fetchone()
            assert session.execute("FETCH c").fetchone()
            node.query(f"REVOKE {revoke} FROM ann", **ADMIN)
            for text in (f"SELECT * FROM {table}", "FETCH c"):
                with pytest.raises(errors.InsufficientPrivilege):
                    session.execute(text)
            session.execute("CLOSE c")
        assert session.info.parameter_status("is_superuser") == "off"
        node.query(f"DROP USER ann; {create}", **ADMIN)
        with pytest.raises(errors.InvalidAuthorizationSpecification, match="re-created"):
            session.execute("SELECT 1")
        assert session.closed


def test_login_and_other_databases_require_the_read_privilege(node: Daemon) -> None:
    node.rows("CREATE DATABASE e; CREATE USER bob WITH PASSWORD 'secret'; GRANT WRITE ON d TO bob", **ADMIN)
    with pytest.raises(psycopg.OperationalError, match='permission denied for database "d"'):
        connect(node, "bob")
    node.rows("GRANT READ ON d TO bob", **ADMIN)
    with connect(node, "bob") as session, pytest.raises(errors.InsufficientPrivilege):
        session.execute("SELECT * FROM e.public.m")
    node.rows("SET PASSWORD FOR bob = 'changed'", **ADMIN)
    with pytest.raises(psycopg.OperationalError, match="password authentication failed"):
        connect(node, "bob")
