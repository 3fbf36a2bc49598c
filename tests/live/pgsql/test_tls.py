"""A PostgreSQL client logs in to a daemon over TLS, and is told when the daemon stops."""

import ssl
import urllib.parse
import urllib.request
from pathlib import Path

import psycopg
import pytest
from psycopg.pq import TransactionStatus

from tests.helpers.certificates import make_certificate
from tests.live.daemons import Daemon, free_port, wait_until

pytestmark = pytest.mark.slow


def test_users_and_tls(tmp_path: Path) -> None:
    pem = tmp_path / "pem"
    make_certificate(pem)
    settings = {"http": ["https-enabled = true", f'https-certificate = "{pem}"', "auth-enabled = true"]}
    node = Daemon(tmp_path, pgsql_port=free_port(), settings=settings)
    address = f"host={node.host} port={node.pgsql_port} dbname=d"
    try:
        node.start(wait=False)
        # The node rejects logins until it is a member and has its first administrator.
        wait_until(lambda: "create admin user first" in refusal(f"{address} user=ann password=x"), "the node answers")
        ask_over_tls(node, pem, "CREATE USER ann WITH PASSWORD 'her password' WITH ALL PRIVILEGES")
        users = "CREATE USER bob WITH PASSWORD 'b'; GRANT READ ON d TO bob"
        ask_over_tls(node, pem, f"CREATE DATABASE d; CREATE DATABASE e; {users}", u="ann", p="her password")
        assert "password authentication failed" in refusal(f"{address} user=ann password=wrong")
        assert 'permission denied for database "e"' in refusal(f"{address} user=bob password=b dbname=e")
        verified = f"{address} user=bob password=b sslmode=verify-full sslrootcert={pem}"
        with psycopg.connect(verified, autocommit=True) as connection:
            assert connection.pgconn.ssl_in_use
            with pytest.raises(psycopg.errors.InsufficientPrivilege):
                connection.execute("SELECT * FROM e.public.m")
            assert connection.info.transaction_status == TransactionStatus.IDLE
            node.stop()
            with pytest.raises(psycopg.errors.AdminShutdown):
                connection.execute("SELECT 1")
    finally:
        node.kill()


def ask_over_tls(node: Daemon, pem: Path, statement: str, **params: str) -> None:
    body = urllib.parse.urlencode({"q": statement, **params}).encode()
    context = ssl.create_default_context(cafile=str(pem))
    with urllib.request.urlopen(f"https://{node.address}/query", body, timeout=20, context=context) as answer:
        assert b"error" not in answer.read()


def refusal(conninfo: str) -> str:
    with pytest.raises(psycopg.OperationalError) as caught:
        psycopg.connect(conninfo)
    return str(caught.value)
