"""The variables and secret files with which containers are configured."""

from __future__ import annotations

import pytest

from dsdbd.cluster.membership.advertised_addresses import advertise
from dsdbd.cluster.rpc.secret import is_on_loopback, read_secret, resolve_secret
from dsdbd.config import directories_of, load_config, render_config
from dsdbd.config.initial_objects import read_initial_objects
from dsdbd.errors import ConfigError, SecretError

STATE = {"DSDB_STATE_DIR": "/state"}


def test_state_directory_replaces_only_the_defaults(tmp_path):
    (tmp_path / "conf").write_text('[data]\nwal-dir = "/fast"\ndir = "/state/shards"\n')
    config = load_config(tmp_path / "conf", STATE)
    assert list(map(str, directories_of(config).values())) == ["/state/meta", "/state/shards", "/fast", "/state/hh"]
    (warning,) = config.warnings
    assert "[data] wal-dir is set to /fast" in warning.values["reason"]


@pytest.mark.parametrize("service", ["DSDB", "DSDB_ADMIN", "INFLUXDB", "INFLUXDB_ADMIN", "DSDB_0", "DSDB_UDP"])
def test_variables_of_kubernetes_services_are_ignored(service):
    injected = {
        "SERVICE_HOST": "10.0.0.1",
        "SERVICE_PORT": "8083",
        "SERVICE_PORT_HTTP": "8083",
        "PORT": "tcp://10.0.0.1:8083",
        "PORT_8083_TCP": "tcp://10.0.0.1:8083",
        "PORT_8083_TCP_PROTO": "tcp",
        "PORT_8089_UDP_PORT": "8089",
        "PORT_8083_TCP_ADDR": "10.0.0.1",
    }
    environ = {f"{service}_{name}": value for name, value in injected.items()}
    assert load_config(None, STATE | environ) == load_config(None, STATE)
    assert load_config(None, STATE | environ | {"DSDB_ADMIN_PORT": "9000"}).admin.bind_address == ":9000"


@pytest.mark.parametrize(
    ("variables", "expected"),
    [
        ({"ADVERTISE_ADDRESS": "a:1"}, ("a:1", "a:1", "a:1")),
        ({"ADVERTISE_ADDRESS": ":1"}, ("h:1", "h:1", "h:1")),
        ({"ADVERTISE_ADDRESS": ":1", "BIND_ADDRESS": "10.0.0.1:8088"}, ("10.0.0.1:1",) * 3),
        (
            {"ADVERTISE_ADDRESS": "[fd00::1]:1", "HTTP_BIND_ADDRESS": ":2"},
            ("[fd00::1]:1", "[fd00::1]:1", "[fd00::1]:2"),
        ),
        ({"ADVERTISE_ADDRESS": "a:1", "META_HTTP_ADVERTISE_ADDRESS": ":2"}, ("a:1", "a:2", "a:1")),
        ({"HTTP_ADVERTISE_ADDRESS": "b:3"}, ("h:8088", "h:8091", "b:3")),
    ],
)
def test_advertised_addresses(variables, expected):
    environ = STATE | {"DSDB_HOSTNAME": "h"} | {f"DSDB_{name}": value for name, value in variables.items()}
    found, _ = advertise(load_config(None, environ), "localhost")
    assert (found.tcp, found.meta_http, found.http) == expected


def test_node_behind_a_tunnel_needs_a_secret():
    environ = STATE | {"DSDB_BIND_ADDRESS": "127.0.0.1:1", "DSDB_META_HTTP_BIND_ADDRESS": "127.0.0.1:2"}
    assert is_on_loopback(load_config(None, environ))
    assert not is_on_loopback(load_config(None, environ | {"DSDB_ADVERTISE_ADDRESS": "10.0.0.1:1"}))


@pytest.mark.parametrize(
    ("environ", "reason"),
    [
        ({"DSDB_ADVERTISE_ADDRESS": "0.0.0.0:8088"}, "wildcard"),
        ({"DSDB_STATE_DIR": "~/state"}, "use an absolute path"),
        ({"DSDB_CLUSTER_SECRET": "x" * 16, "DSDB_CLUSTER_SECRET_FILE": "/s"}, "set only one"),
    ],
)
def test_invalid_variables(environ, reason):
    with pytest.raises(ConfigError, match=reason):
        load_config(None, STATE | environ)


def test_secrets_are_not_printed():
    config = load_config(None, STATE | {"DSDB_CLUSTER_SECRET": "hidden-value", "DSDB_ADMIN_PASSWORD": "hidden-value"})
    assert "hidden-value" not in render_config(config) and not config.warnings


def test_world_readable_secret_is_accepted_only_in_a_kubernetes_volume(tmp_path):
    file = tmp_path / "..2026_01_01_00_00_00.123" / "secret"
    file.parent.mkdir()
    file.write_text("x" * 16)
    file.chmod(0o644)
    with pytest.raises(SecretError, match="readable by every user"):
        read_secret(file)
    (tmp_path / "..data").symlink_to(file.parent.name)
    (tmp_path / "secret").symlink_to("..data/secret")
    assert read_secret(tmp_path / "secret") == b"x" * 16


@pytest.mark.parametrize("content", [b"p w ", b"p w \n", b"\xef\xbb\xbfp w \r\n", "p w \r\n".encode("utf-16")])
def test_password_file(tmp_path, content):
    (tmp_path / "password").write_bytes(content)
    environ = {"INFLUXDB_ADMIN_PASSWORD": "overridden", "DSDB_ADMIN_PASSWORD_FILE": str(tmp_path / "password")}
    assert read_initial_objects(environ).users == {"ADMIN_USER": ("admin", "p w ")}
    with pytest.raises(ConfigError, match="set only one"):
        read_initial_objects(environ | {"DSDB_ADMIN_PASSWORD": "x"})


@pytest.mark.parametrize(("content", "reason"), [(b"\n", "is empty"), (b"a\nb", "several lines"), (b"a\xe4", "UTF-8")])
def test_unusable_password_file(tmp_path, content, reason):
    (tmp_path / "password").write_bytes(content)
    with pytest.raises(ConfigError, match=reason):
        read_initial_objects({"DSDB_ADMIN_PASSWORD_FILE": str(tmp_path / "password")})


def test_names_lose_the_quotes_of_an_env_file_but_passwords_keep_them():
    found = read_initial_objects({"DSDB_DB": ' "d" ', "DSDB_USER": "'u'", "DSDB_USER_PASSWORD": '"p"'})
    assert found == ("d", {"USER": ("u", '"p"')})


def test_user_with_two_passwords_is_rejected():
    with pytest.raises(ConfigError, match="defined twice"):
        read_initial_objects({"DSDB_ADMIN_PASSWORD": "a", "DSDB_USER": "admin", "DSDB_USER_PASSWORD": "b"})


def test_joining_without_a_secret_names_the_invite_command(tmp_path):
    config = load_config(
        None, {"DSDB_STATE_DIR": str(tmp_path), "DSDB_JOIN": "db1:8091", "DSDB_BIND_ADDRESS": "0.0.0.0:8088"}
    )
    with pytest.raises(SecretError, match='Run "dsdb node invite" on a member, such as db1,'):
        resolve_secret(config, founds=lambda: False)
