"""Warnings about secret files that other users can read."""

from __future__ import annotations

import subprocess
from pathlib import Path

import pytest

from dsdbd.config import load_config, readable_secret_warnings

TLS = 'https-enabled = true\nhttps-certificate = "{home}/all.pem"\n'
SECRET = 'shared-secret = "a-secret-of-thirty-two-characters"'


@pytest.mark.parametrize(
    ("name", "text"),
    [
        ("a b.conf", f"[http]\n{SECRET}\n"),
        ("all.pem", f"[http]\n{TLS}"),
        ("key.pem", f'[http]\n{TLS}https-private-key = "{{home}}/key.pem"\n'),
        ("all.pem", f"[meta]\n{TLS}"),
        ("all.pem", f"[admin]\n{TLS}"),
        ("all.pem", '[[opentsdb]]\nenabled = true\ntls-enabled = true\ncertificate = "{home}/all.pem"\n'),
        ("auth", '[[collectd]]\nenabled = true\nauth-file = "{home}/auth"\n'),
    ],
)
def test_world_readable_secret_is_reported_with_fix_command(tmp_path: Path, name: str, text: str) -> None:
    path, secret = tmp_path / "a b.conf", tmp_path / name
    for one in (tmp_path / "all.pem", secret, path):
        one.write_text(text.replace("{home}", str(tmp_path)))
        one.chmod(0o644)
    config = load_config(path, {}, base="/b")
    (warning,) = readable_secret_warnings(config)
    assert str(secret) in warning and "thirty-two" not in warning
    subprocess.run(warning.partition("run: ")[2], shell=True, check=True)
    assert secret.stat().st_mode & 0o777 == 0o640
    assert not list(readable_secret_warnings(config))


def test_unused_secret_is_not_reported(tmp_path: Path) -> None:
    path = tmp_path / "dsdb.conf"
    path.write_text(f"[http]\n{SECRET}\n")
    path.chmod(0o644)
    # The environment variable overrides the secret in the file.
    assert not list(readable_secret_warnings(load_config(path, {"DSDB_HTTP_SHARED_SECRET": "x"}, base="/b")))
