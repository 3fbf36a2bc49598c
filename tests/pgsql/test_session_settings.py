"""SET, RESET and SHOW."""

from __future__ import annotations

import pytest

from dsdbd.pgsql.session_settings import SessionSettings
from dsdbd.pgsql.sqlstate import PgsqlError

STARTUP = {
    "user": "ann",
    "TimeZone": "Europe/Berlin",
    "client_encoding": "LATIN1",
    "options": r"-c statement_timeout=5s --search-path=a,\ B",
}


def test_startup_parameters_are_applied() -> None:
    settings = SessionSettings(STARTUP, "ann", is_admin=False)
    reported = settings.take_reports()
    assert reported["TimeZone"] == settings.time_zone == "Europe/Berlin"
    assert (reported["client_encoding"], reported["session_authorization"]) == ("UTF8", "ann")
    assert (reported["is_superuser"], settings.get("SEARCH_PATH")) == ("off", "a, B")
    assert settings.statement_timeout_s == 5


def test_reset_restores_startup_values() -> None:
    settings = SessionSettings(STARTUP, "ann", is_admin=False)
    settings.set("timezone", "UTC")
    settings.set("my.setting", "1")
    settings.set("timezone", None)
    assert (settings.time_zone, settings.get("my.setting")) == ("Europe/Berlin", "1")
    settings.set("timezone", "UTC")
    settings.reset()
    assert (settings.time_zone, settings.get("my.setting")) == ("Europe/Berlin", "")


@pytest.mark.parametrize(
    ("name", "value", "shown"),
    [
        ("timezone", "europe/berlin", "Europe/Berlin"),
        ("TimeZone", "GMT-02:00", "Etc/GMT-2"),
        ("timezone", "5", "Etc/GMT-5"),
        ("timezone", "+0200", "Etc/GMT-2"),
        ("statement_timeout", "100d", "100d"),
        ("timezone", "<-03>3", "Etc/GMT+3"),
        ("statement_timeout", "120000", "2min"),
        ("timezone", "+02:00", "Etc/GMT+2"),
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
        ("search_path", "a b"),
        ("search_path", "a,"),
        ("array_nulls", "off"),
        ("transform_null_equals", "on"),
        ("integer_division", "true"),
        ("role", "admin"),
        ("dsdb.dialekt", "postgresql"),
        ("statement_timeout", "9" * 20),
        pytest.param("my.setting", "x" * 100_000, id="too large"),
    ],
)
def test_unsupported_values_are_rejected(name: str, value: str) -> None:
    with pytest.raises(PgsqlError):
        SessionSettings({}, "", is_admin=True).set(name, value)


def test_date_style_keeps_its_field_order() -> None:
    settings = SessionSettings({"DateStyle": "ISO, DMY"}, "", is_admin=True)
    settings.set("DateStyle", "iso")
    assert settings.get("DateStyle") == "ISO, DMY"


@pytest.mark.parametrize(
    ("name", "value"),
    [
        ("threads", "1"),
        ("extra_float_digits", "0"),
        ("extra_float_digits", "-15"),
        ("quote_all_identifiers", "on"),
        ("max_connections", "5"),
        ("preserve_insertion_order", "off"),
        ("old_implicit_casting", "true"),
    ],
)
def test_harmless_settings_are_accepted_and_reported_as_ignored(name: str, value: str) -> None:
    settings = SessionSettings({name: value}, "", is_admin=True)
    assert not settings.set(name, value)
    assert settings.get(name) == value


def test_a_connection_overrides_the_configured_dialect() -> None:
    assert SessionSettings({}, "", is_admin=True, dialect="postgresql").for_statement()["dialect"] == "postgresql"
    for startup in ({"options": "-c dsdb.dialect=PostgreSQL"}, {"dsdb.dialect": "postgresql"}):
        settings = SessionSettings(startup, "", is_admin=True)
        settings.set("dsdb.dialect", "duckdb")
        changed = settings.for_statement()["dialect"]
        settings.reset()
        assert (changed, settings.for_statement()["dialect"]) == ("duckdb", "postgresql")
    with pytest.raises(PgsqlError, match="invalid value"):
        settings.set("dsdb.dialect", "mysql")


@pytest.mark.parametrize(
    ("value", "path"),
    [
        ("public", ()),
        ('"$user", Daily , "A ""b"", c",daily', ("ann", "daily", 'A "b", c')),
        ("", ("pg_catalog",)),
        ('""', ("pg_catalog",)),
    ],
)
def test_search_path_is_parsed(value: str, path: tuple[str, ...]) -> None:
    assert SessionSettings({"search_path": value}, "ann", is_admin=True).for_statement()["search_path"] == path


def test_savepoints_are_limited_and_released() -> None:
    settings = SessionSettings({}, "", is_admin=True)

    def change(number: int) -> None:
        settings.savepoint("a")
        settings.set("my.setting", str(number).ljust(50_000))

    for number in range(200):
        change(number)
        settings.release("a")
    with pytest.raises(PgsqlError, match="savepoints of a transaction are limited"):
        list(map(change, range(200)))
    settings.rollback()
    change(0)
