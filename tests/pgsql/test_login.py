"""Connection and login rules of the PostgreSQL listener."""

from __future__ import annotations

import asyncio
from typing import Any

import pytest

from dsdbd.meta.state import MetaState
from dsdbd.pgsql.access import Login, LoginExpired
from dsdbd.pgsql.link import ClientLink
from dsdbd.pgsql.login import log_in
from dsdbd.pgsql.sqlstate import PgsqlError


class Anybody:
    """A stub authenticator with authentication disabled."""

    enabled = False

    def may_read(self, user: str | None, database: str) -> bool:
        return True

    def is_administrator(self, user: str | None) -> bool:
        return True


def test_remote_clients_must_use_tls_when_required() -> None:
    def connect(address: str, *, encrypted: bool = False, needs_tls: bool = True) -> str:
        link = ClientLink(lambda _: asyncio.sleep(0))
        link.address, link.is_encrypted = address, encrypted
        auth: Any = Anybody()
        startup = {"user": "ann", "database": "postgres"}
        return asyncio.run(log_in(link, startup, auth, MetaState, None, needs_tls=needs_tls)).address

    for address, options in (
        ("127.0.0.1", {}),
        ("::1", {}),
        ("192.0.2.7", {"encrypted": True}),
        ("192.0.2.7", {"needs_tls": False}),
    ):
        assert connect(address, **options) == address
    with pytest.raises(PgsqlError, match="requires TLS"):
        connect("192.0.2.7")


def test_a_login_without_a_password_expires_when_authentication_becomes_required() -> None:
    auth: Any = Anybody()
    login = Login(auth, MetaState, None, "d", "")
    login.verify()
    auth.enabled = True
    with pytest.raises(LoginExpired, match="authentication is now required"):
        login.verify()
