"""The endpoint, region and CA bundle follow the precedence of the AWS CLI."""

from __future__ import annotations

from typing import TYPE_CHECKING

import pytest

from dsdb_cli.errors import ShellError
from dsdb_tools.backup.files.aws_settings import AwsSettings, resolve_settings
from dsdbd.text.bucket_address import parse_bucket

if TYPE_CHECKING:
    from pathlib import Path

CONFIG = """
[default]
region = home  # a comment
endpoint_url = http://default:1/
s3 =
  region = nested
[profile work]
region=work
endpoint_url = https://work:2
services = own
ca_bundle = ~/.aws/config
[services own]
ec2 =
  endpoint_url = https://other
s3 =
  endpoint_url = https://service:3
[profile broken]
services = missing
"""


@pytest.fixture
def home(tmp_path: Path) -> Path:
    (tmp_path / ".aws").mkdir()
    (tmp_path / ".aws/config").write_text(CONFIG)
    return tmp_path


def resolve(home: Path, options: str = "", **variables: str) -> AwsSettings:
    return resolve_settings(parse_bucket(f"s3://backups/a?{options}"), {"HOME": str(home), **variables})


def test_each_source_overrides_the_previous_ones(home: Path) -> None:
    assert resolve(home) == ("default:1", "http", "home", "")
    variables = {"AWS_PROFILE": "work"}
    assert resolve(home, **variables) == ("service:3", "https", "work", f"{home}/.aws/config")
    variables |= {"AWS_ENDPOINT_URL": "https://all:4", "AWS_DEFAULT_REGION": "older", "AWS_CA_BUNDLE": __file__}
    assert resolve(home, **variables) == ("all:4", "https", "older", __file__)
    variables |= {"AWS_ENDPOINT_URL_S3": "http://s3:5", "AWS_REGION": "newer"}
    assert resolve(home, **variables) == ("s3:5", "http", "newer", "")
    assert resolve(home, "endpoint_override=own:6&region=own", **variables) == ("own:6", "", "own", __file__)
    assert resolve(home, "scheme=https", **variables).scheme == "https"


def test_defaults_and_other_files(home: Path) -> None:
    assert resolve(home, AWS_CONFIG_FILE="/dev/null", AWS_REGION="") == ("", "", "", "")
    assert resolve(home, "endpoint_override=own:6", AWS_CONFIG_FILE="/dev/null").region == "us-east-1"
    assert resolve(home, AWS_IGNORE_CONFIGURED_ENDPOINT_URLS="true", AWS_ENDPOINT_URL="http://all").endpoint == ""
    (home / ".aws/credentials").write_text("[keys]\nregion = beside\n")
    assert resolve(home, AWS_PROFILE="keys").region == "beside"


@pytest.mark.parametrize(
    ("variables", "message"),
    [
        ({"AWS_PROFILE": "typo"}, "profile typo was not found"),
        ({"AWS_PROFILE": "broken"}, "missing section"),
        ({"AWS_ENDPOINT_URL": "https://key:hidden@host"}, "endpoint is invalid"),
        ({"AWS_ENDPOINT_URL": "ftp://host"}, "endpoint is invalid"),
        ({"AWS_ENDPOINT_URL": "https://host", "AWS_CA_BUNDLE": "/missing"}, "cannot read the CA bundle /missing"),
        ({"AWS_CONFIG_FILE": "/"}, "cannot read /"),
    ],
)
def test_invalid_settings_are_rejected(home: Path, variables: dict[str, str], message: str) -> None:
    with pytest.raises(ShellError, match=message) as raised:
        resolve(home, **variables)
    assert "hidden" not in raised.value.message
