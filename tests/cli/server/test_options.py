"""Server, port and credentials from flags and environment."""

from __future__ import annotations

from pathlib import Path

import pytest

from dsdb_cli.commands.status import parse_status
from dsdb_cli.errors import UsageError
from dsdb_cli.server.client import Credentials
from dsdb_cli.server.endpoint import split_address
from dsdb_cli.shell.options import parse_shell
from dsdbd.config.initial_objects import read_initial_objects
from dsdbd.errors import ConfigError


@pytest.mark.parametrize(
    ("words", "environ", "expected"),
    [
        ([], {}, ("localhost", None, "", "")),
        (["-host", "h:1"], {}, ("h", 1, "", "")),
        (["-host", "h", "-port", "2"], {}, ("h", 2, "", "")),
        (["-host", "[::1]:3"], {}, ("::1", 3, "", "")),
        (["-host", "::1"], {}, ("::1", None, "", "")),
        (["-host", "http://h:4/"], {}, ("h", 4, "", "")),
        ([], {"INFLUX_USERNAME": "i", "INFLUX_PASSWORD": "p"}, ("localhost", None, "i", "p")),
        ([], {"INFLUX_USERNAME": "i", "DSDB_USERNAME": "d", "DSDB_PASSWORD": "q"}, ("localhost", None, "d", "q")),
        (["-username", "u", "-password", "w"], {"DSDB_USERNAME": "d"}, ("localhost", None, "u", "w")),
    ],
)
def test_server_and_credentials_come_from_flags_then_environment(
    words: list[str], environ: dict[str, str], expected: tuple[object, ...]
) -> None:
    server = parse_shell(words, environ).server
    credentials = server.credentials
    assert (server.host, server.port, credentials.username, credentials.password) == expected
    assert not server.ask_password


def test_https_in_the_host_means_ssl() -> None:
    server = parse_shell(["-host", "https://h"], {}).server
    assert (server.host, server.use_ssl, server.unsafe_ssl) == ("h", True, False)


def test_explicit_empty_password_prompts() -> None:
    assert parse_shell(["-password", ""], {"DSDB_PASSWORD": "x"}).server.ask_password
    assert parse_shell(["-password="], {}).server.ask_password


@pytest.mark.parametrize(
    ("words", "part"),
    [
        (["SHOW DATABASES"], "unknown arguments: SHOW DATABASES"),
        (["-host", "h:1", "-port", "2"], "specify different ports"),
        (["-port", "70000"], "1 to 65535"),
        (["-host", "h:x"], "1 to 65535"),
    ],
)
def test_invalid_arguments_are_rejected(words: list[str], part: str) -> None:
    with pytest.raises(UsageError) as caught:
        parse_shell(words, {})
    assert part in caught.value.message
    with pytest.raises(UsageError):
        parse_status(words, {})


def test_credentials_header() -> None:
    assert Credentials().header() == {}
    assert Credentials("todd", "é:x").header() == {"Authorization": "Basic dG9kZDrDqTp4"}


@pytest.mark.parametrize("text", ["h:0", "h:65536", "[::1]:x", "h:-1"])
def test_invalid_ports_are_rejected(text: str) -> None:
    with pytest.raises(ValueError):
        split_address(text)


def test_host_list_uses_the_port_flag_as_default() -> None:
    server = parse_shell(["-host", "a, https://b:1/,[::1]", "-port", "2"], {}).server
    assert (server.host, server.port, server.other_hosts, server.use_ssl) == ("a", 2, (("b", 1), ("::1", 2)), True)
    with pytest.raises(UsageError, match="empty entry"):
        parse_shell(["-host", "a,,b"], {})


def test_password_file(tmp_path: Path) -> None:
    path = tmp_path / "password"
    environ = {"DSDB_USERNAME": "u", "DSDB_PASSWORD_FILE": str(path), "INFLUX_PASSWORD": "i"}
    assert parse_shell(["-help"], environ).show_help
    assert parse_shell([], {**environ, "DSDB_PASSWORD": "d"}).server.credentials.password == "d"
    with pytest.raises(UsageError, match="No such file"):
        parse_shell([], environ)
    for content, problem in (("\n", "is empty"), ("x" * 5000, "is too large")):
        path.write_text(content)
        with pytest.raises(UsageError, match=problem):
            parse_shell([], environ)
    path.write_bytes(b" a b \r\n")
    assert parse_shell([], environ).server.credentials.password == " a b "


@pytest.mark.parametrize("encoding", ["utf-8", "utf-8-sig", "utf-16"])
def test_shell_and_daemon_read_the_same_password_from_a_file(tmp_path, encoding) -> None:
    path = tmp_path / "password"
    path.write_bytes("pässword\r\n".encode(encoding))
    environ = {"DSDB_USERNAME": "admin", "DSDB_PASSWORD_FILE": str(path), "DSDB_ADMIN_PASSWORD_FILE": str(path)}
    stored = read_initial_objects(environ).users["ADMIN_USER"].password
    assert parse_shell([], environ).server.credentials.password == stored == "pässword"


@pytest.mark.parametrize(("content", "password"), [(b"a\r\nb\n", "a\r\nb"), (b" \n", " "), (b"p\xe4ss", "p\udce4ss")])
def test_unusual_password_can_log_in_but_cannot_create_a_user(tmp_path: Path, content: bytes, password: str) -> None:
    path = tmp_path / "password"
    path.write_bytes(content)
    environ = {"DSDB_USERNAME": "admin", "DSDB_PASSWORD_FILE": str(path), "DSDB_ADMIN_PASSWORD_FILE": str(path)}
    assert parse_shell([], environ).server.credentials.password == password
    with pytest.raises(ConfigError, match="DSDB_ADMIN_PASSWORD_FILE"):
        read_initial_objects(environ)
