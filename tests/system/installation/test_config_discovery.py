"""Tests of the search for the configuration that all commands share."""

from __future__ import annotations

import os
from pathlib import Path

import pytest

from dsdbd.errors import ConfigError
from dsdbd.system.installation.config_discovery import Service, Sources, bucket_variables, discover
from dsdbd.system.installation.service_settings import FILE_VARIABLE, lost_settings

ROOT_UID, ORDINARY_UID = 0, 54321


@pytest.fixture
def service(tmp_path: Path) -> Service:
    service = Service(root=tmp_path)
    for path in (service.config_file, service.settings_file):
        path.parent.mkdir(parents=True)
        path.touch()
    return service


@pytest.mark.parametrize(
    ("uid", "has_own_node", "for_start", "uses_service"),
    [
        (ROOT_UID, False, True, True),
        (ROOT_UID, True, True, False),
        (ROOT_UID, True, False, True),
        (ORDINARY_UID, False, True, False),
        (ORDINARY_UID, False, False, True),
        (ORDINARY_UID, True, False, False),
    ],
)
def test_plain_dsdbd_keeps_its_own_node(
    service: Service, monkeypatch: pytest.MonkeyPatch, uid: int, has_own_node: bool, for_start: bool, uses_service: bool
) -> None:
    monkeypatch.setattr(os, "geteuid", lambda: uid)
    if has_own_node:
        (service.root / ".dsdb/meta").mkdir(parents=True)
    found = discover(None, {"HOME": str(service.root)}, for_start=for_start, root=service.root)
    assert found.path == (service.config_file if uses_service else None)


def test_other_node_does_not_inherit_service_settings(service: Service) -> None:
    service.settings_file.write_text('INFLUXD_OPTS="-cluster /c"\nDSDB_DATA_DIR=/d\n')
    assert discover(Path("/a"), {"DSDB_CONFIG_PATH": "/b"}, root=service.root) == Sources(Path("/a"))
    assert discover(None, {"DSDB_CONFIG_PATH": "/b"}, root=service.root) == Sources(Path("/b"))
    assert discover(None, {"DSDB_META_DIR": "/m"}, root=service.root) == Sources(None)


@pytest.mark.parametrize(
    ("lines", "flags"),
    [
        (['INFLUXD_OPTS="-cluster /c"', 'DSDB_OPTS="-invitation 1 --join=a" # new'], {"cluster": "/c", "join": "a"}),
        (
            ['INFLUXD_OPTS="-cluster /c -hostname h"', 'INFLUXD_OPTS="-join a"', 'INFLUXD_OPTS="-accept-lost-data=7"'],
            {"cluster": "/c", "hostname": "h"},
        ),
        (['INFLUXD_OPTS="-cluster /c"', 'INFLUXD_OPTS="-cluster /d"'], {"cluster": "/d"}),
        (['INFLUXD_OPTS="-cluster /c"', 'INFLUXD_OPTS=""'], {}),
        (["F=/c", 'DSDB_OPTS="-cluster $F"', 'DSDB_OPTS="${DSDB_OPTS} -hostname $(hostname)"'], {"cluster": "/c"}),
    ],
)
def test_options_of_the_service(service: Service, lines: list[str], flags: dict[str, str]) -> None:
    service.settings_file.write_text("\n".join(lines))
    assert discover(None, {}, root=service.root).flags == flags


def test_appended_line_does_not_displace_the_cluster_file_of_a_started_service(service: Service) -> None:
    service.settings_file.write_text('INFLUXD_OPTS="-cluster /c"\nINFLUXD_OPTS="-accept-lost-data=7"\n')
    environ = {FILE_VARIABLE: str(service.settings_file), "INFLUXD_OPTS": "-accept-lost-data=7"}
    assert discover(service.config_file, environ, root=service.root).flags == {"cluster": "/c"}
    assert list(lost_settings(environ)) == []


@pytest.mark.parametrize(
    ("earlier", "later", "is_reported"),
    [
        ("-join a -invitation 1", "-join b -invitation 2", False),
        ("-accept-lost-data=7", "-accept-lost-data=9", False),
        ("-join a -invitation 1", "-accept-lost-data=7", True),
        ("-hostname h", "-join b -invitation 2", True),
    ],
)
def test_replaced_line_is_reported_only_if_a_needed_flag_is_lost(
    service: Service, earlier: str, later: str, is_reported: bool
) -> None:
    service.settings_file.write_text(f'DSDB_OPTS="{earlier}"\nDSDB_OPTS="{later}"\n')
    assert any(lost_settings({FILE_VARIABLE: str(service.settings_file), "DSDB_OPTS": later})) == is_reported


def test_process_environment_overrides_service_variables(service: Service) -> None:
    service.settings_file.write_text("DSDB_DATA_DIR=/d\nDSDB_HOSTNAME='a$b#c'\nUSER=other\n")
    assert discover(None, {"DSDB_DATA_DIR": "/e"}, root=service.root).variables == {"DSDB_HOSTNAME": "a$b#c"}


def test_service_may_use_another_file(service: Service) -> None:
    service.settings_file.write_text("CONFIG=/of/script\n")
    assert discover(None, {}, root=service.root).path == Path("/of/script")
    (service.root / "run/systemd/system").mkdir(parents=True)
    assert discover(None, {}, root=service.root).path == service.config_file
    service.settings_file.write_text('DSDB_OPTS="-config /of/flag"\n')
    assert discover(None, {}, root=service.root).path == Path("/of/flag")


def test_unreadable_settings_are_an_error(service: Service) -> None:
    service.settings_file.unlink()
    service.settings_file.mkdir()
    with pytest.raises(ConfigError, match="cannot be read"):
        discover(None, {}, root=service.root)


def test_user_and_service_bucket_credentials_are_never_mixed(service: Service) -> None:
    service.settings_file.write_text("AWS_ACCESS_KEY_ID=key\nDSDB_DATA_DIR=/d\n")
    home = {"HOME": str(service.root)}
    assert bucket_variables(home, root=service.root) == {"AWS_ACCESS_KEY_ID": "key"}
    assert bucket_variables(home | {"AWS_PROFILE": "mine"}, root=service.root) == {}
    (service.root / ".aws").mkdir()
    assert bucket_variables(home, root=service.root) == {}
