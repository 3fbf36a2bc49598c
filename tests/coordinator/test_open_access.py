"""Unit tests for the warnings about an API that is exposed without authentication."""

from __future__ import annotations

import pytest
from msgspec.structs import replace

from dsdbd.config import load_config
from dsdbd.coordinator.open_access import notices
from dsdbd.meta.state import Authentication, MetaState, User

EMPTY = MetaState()
WITH_ADMIN = replace(EMPTY, users={"ann": User("ann", "hash", admin=True)})
USERS = {"DSDB_HTTP_AUTH_ENABLED": "true"}


@pytest.mark.parametrize(
    ("environ", "state", "told"),
    [
        ({}, EMPTY, "the API at :8088 is open"),
        ({}, WITH_ADMIN, "the API at :8088 is open"),
        (USERS, EMPTY, "the API at :8088 has no administrator yet"),
        (USERS, WITH_ADMIN, ""),
        ({}, replace(WITH_ADMIN, authentication=Authentication(required=True)), ""),
        ({"DSDB_HTTP_BIND_ADDRESS": "127.0.0.1:8088"}, EMPTY, ""),
        ({"DSDB_HTTP_BIND_ADDRESS": "[::1]:8088"}, EMPTY, ""),
        (
            {"DSDB_HTTP_BIND_ADDRESS": "127.0.0.1:8088", "DSDB_HTTP_ALIAS_BIND_ADDRESS": "0.0.0.0:8086"},
            EMPTY,
            "the API at 0.0.0.0:8086 is open",
        ),
        (
            {"DSDB_HTTP_BIND_ADDRESS": "127.0.0.1:8088", "DSDB_ADMIN_BIND_ADDRESS": "0.0.0.0:8083"},
            EMPTY,
            "the API at 0.0.0.0:8083 is open",
        ),
        ({"DSDB_HTTP_ENABLED": "false", "DSDB_SQL_ENABLED": "false"}, EMPTY, ""),
        ({"DSDB_HTTP_ENABLED": "false"}, EMPTY, ""),
        ({"DSDB_HTTP_ENABLED": "false", "DSDB_SQL_PGSQL_BIND_ADDRESS": "0.0.0.0:9071"}, EMPTY, "SQL at 0.0.0.0:9071"),
        (
            {"DSDB_HTTP_BIND_ADDRESS": "127.0.0.1:8088", "DSDB_SQL_PGSQL_BIND_ADDRESS": "0.0.0.0:9071"},
            EMPTY,
            "SQL at 0.0.0.0:9071 is open",
        ),
        ({**USERS, "DSDB_HTTP_SHARED_SECRET": "hunter2"}, WITH_ADMIN, "[http] shared-secret is too short"),
    ],
)
def test_warns_when_api_is_exposed_without_authentication(environ: dict[str, str], state: MetaState, told: str) -> None:
    found = list(notices(load_config(None, {"HOME": "/x", **environ}), state))
    assert [sentence[: len(told)] for sentence in found] == ([told] if told else [])


def test_warning_lists_only_exposed_addresses() -> None:
    environ = {"DSDB_HTTP_ALIAS_BIND_ADDRESS": "0.0.0.0:8086", "DSDB_ADMIN_BIND_ADDRESS": "0.0.0.0:8083"}
    (told,) = notices(load_config(None, {"DSDB_HTTP_BIND_ADDRESS": "127.0.0.1:8088", **environ}, base="/x"), EMPTY)
    alias, admin = '[http] alias-bind-address = "127.0.0.1:8086"', '[admin] bind-address = "127.0.0.1:8083"'
    assert told.endswith(f"with {alias} and {admin}")


def test_new_installation_has_no_warnings() -> None:
    assert not list(notices(load_config(None, {}, base="/x"), EMPTY))


def test_no_warning_about_an_administrator_that_the_node_creates() -> None:
    config = load_config(None, {"HOME": "/h", "DSDB_HTTP_AUTH_ENABLED": "true"})
    assert "no administrator yet" in next(notices(config, MetaState()))
    assert not list(notices(config, MetaState(), creates_admin=True))
