"""SET, RESET and SHOW."""

from __future__ import annotations

import pytest

from dsdbd.pgsql.session_settings import SessionSettings
from dsdbd.pgsql.sqlstate import PgsqlError

STARTUP = {
    "user": "ann",
    "TimeZone": "Europe/Berlin",
    "client_encoding": "LATIN1",
    "options": r"-c statement_timeout=5s --search-path=a\ b",
}


def test_what_a_client_asks_for_at_the_begin() -> None:
    settings = SessionSettings(STARTUP, "ann", is_admin=False)
    reported = settings.reported()
    assert reported["TimeZone"] == settings.time_zone == "Europe/Berlin"
    assert (reported["client_encoding"], reported["session_authorization"]) == ("UTF8", "ann")
    assert (reported["is_superuser"], settings.get("SEARCH_PATH")) == ("off", "a b")
    assert settings.statement_timeout_s == 5


def test_changes_are_undone() -> None:
    settings = SessionSettings(STARTUP, "ann", is_admin=False)
    settings.set("timezone", "UTC")
    settings.set("my.setting", "1")
    settings.set("timezone", None)
    assert (settings.time_zone, settings.get("my.setting")) == ("Europe/Berlin", "1")
    settings.set("timezone", "UTC")
    settings.reset()
    assert (settings.time_zone, settings.get("my.setting")) == ("Europe/Berlin", None)


@pytest.mark.parametrize(
    ("name", "value", "shown"),
    [
        ("timezone", "europe/berlin", "Europe/Berlin"),
        ("TimeZone", "GMT-02:00", "Etc/GMT-2"),
        ("timezone", "5", "Etc/GMT-5"),
        ("timezone", "<-03>3", "Etc/GMT+3"),
        ("statement_timeout", "2min", "120000"),
        ("datestyle", "iso, dmy", "ISO, DMY"),
        ("client_encoding", "utf-8", "UTF8"),
        ("extra_float_digits", "3", "3"),
    ],
)
def test_values_are_shown_as_postgresql_shows_them(name: str, value: str, shown: str) -> None:
    settings = SessionSettings({}, "", is_admin=True)
    assert settings.set(name, value)
    assert settings.get(name) == shown


@pytest.mark.parametrize(
    ("name", "value"),
    [
        ("timezone", "Mars"),
        ("timezone", "../x"),
        ("datestyle", "german"),
        ("client_encoding", "latin1"),
        ("server_version", "9"),
    ],
)
def test_values_that_cannot_be_had(name: str, value: str) -> None:
    with pytest.raises(PgsqlError):
        SessionSettings({}, "", is_admin=True).set(name, value)


def test_settings_of_duckdb_have_no_effect() -> None:
    assert not SessionSettings({}, "", is_admin=True).set("threads", "1")


def test_a_connection_overrides_the_configured_dialect() -> None:
    assert SessionSettings({}, "", is_admin=True, dialect="postgresql").dialect == "postgresql"
    for startup in ({"options": "-c dsdb.dialect=PostgreSQL"}, {"dsdb.dialect": "postgresql"}):
        settings = SessionSettings(startup, "", is_admin=True)
        settings.set("dsdb.dialect", "duckdb")
        changed = settings.dialect
        settings.reset()
        assert (changed, settings.dialect) == ("duckdb", "postgresql")
    with pytest.raises(PgsqlError, match="invalid value"):
        settings.set("dsdb.dialect", "mysql")
