"""Resolves a bucket's endpoint, region and CA bundle, using the same precedence as the AWS CLI.

Options in the bucket URL correspond to the AWS CLI's flags. They override the environment, which overrides the profile.
The S3 library finds the credentials itself, but ignores most of these settings.
"""

from __future__ import annotations

import os
import re
from pathlib import Path
from typing import TYPE_CHECKING, NamedTuple

from dsdb_cli.errors import ShellError

if TYPE_CHECKING:
    from collections.abc import Mapping

    from dsdbd.text.bucket_address import BucketAddress

_DEFAULT_REGION = "us-east-1"
_ENDPOINT = re.compile(r"(?:(https?)://)?([^\s/@?#]++(?>/[^\s/@?#]++)*+)/?", re.IGNORECASE)
_COMMENT = re.compile(r"(?:^|\s)[#;].*")

_Sections = dict[str, dict[str, str]]


class AwsSettings(NamedTuple):
    """The connection settings for the S3 service. An empty string selects the S3 library's default."""

    endpoint: str
    scheme: str
    region: str
    ca_bundle: str


def resolve_settings(address: BucketAddress, environ: Mapping[str, str]) -> AwsSettings:
    """Return the settings for ``address``. Raises ShellError if a variable or the profile is invalid."""
    config = _read_sections("AWS_CONFIG_FILE", "config", environ)
    profile = _profile(config, environ)
    endpoint = address.endpoint or _configured_endpoint(config, profile, environ)
    scheme = address.scheme
    if endpoint:
        found = _ENDPOINT.fullmatch(endpoint)
        if found is None:
            # The value is not shown, because it may contain credentials.
            raise ShellError(
                f"{address}: the S3 endpoint is invalid; specify a URL such as https://minio.lan:9000, without "
                "credentials, in endpoint_override, AWS_ENDPOINT_URL_S3, AWS_ENDPOINT_URL or the profile's "
                "endpoint_url"
            )
        scheme, endpoint = scheme or (found[1] or "").lower(), found[2]
    region = (
        address.region
        or environ.get("AWS_REGION")
        or environ.get("AWS_DEFAULT_REGION")
        or profile.get("region")
        # Without a region the library queries the EC2 instance metadata, which only makes sense for Amazon S3.
        or (_DEFAULT_REGION if endpoint else "")
    )
    return AwsSettings(endpoint, scheme, region, "" if scheme == "http" else _ca_bundle(profile, environ))


def _profile(config: _Sections, environ: Mapping[str, str]) -> dict[str, str]:
    """Return the settings of the selected profile. The credentials file overrides the configuration file."""
    # The S3 library uses the same order to select the profile for credentials.
    name = environ.get("AWS_DEFAULT_PROFILE") or environ.get("AWS_PROFILE") or "default"
    credentials = _read_sections("AWS_SHARED_CREDENTIALS_FILE", "credentials", environ)
    candidates = (config.get(name) if name == "default" else None, config.get(f"profile {name}"), credentials.get(name))
    found = [section for section in candidates if section is not None]
    if not found and name != "default" and not environ.get("AWS_ACCESS_KEY_ID"):
        raise ShellError(
            f"the AWS profile {name} was not found: add [profile {name}] to "
            f"{_path('AWS_CONFIG_FILE', 'config', environ)}, or correct AWS_PROFILE"
        )
    return {key: value for section in found for key, value in section.items()}


def _configured_endpoint(config: _Sections, profile: Mapping[str, str], environ: Mapping[str, str]) -> str:
    ignore = environ.get("AWS_IGNORE_CONFIGURED_ENDPOINT_URLS") or profile.get("ignore_configured_endpoint_urls", "")
    if ignore.lower() == "true":
        return ""
    if endpoint := environ.get("AWS_ENDPOINT_URL_S3") or environ.get("AWS_ENDPOINT_URL"):
        return endpoint
    services = f"services {profile.get('services', '')}"
    if profile.get("services") and services not in config:
        raise ShellError(
            f"the AWS profile refers to the missing section [{services}]: add it to "
            f"{_path('AWS_CONFIG_FILE', 'config', environ)}"
        )
    return config.get(services, {}).get("s3.endpoint_url") or profile.get("endpoint_url", "")


def _ca_bundle(profile: Mapping[str, str], environ: Mapping[str, str]) -> str:
    path = _expanded(environ.get("AWS_CA_BUNDLE") or profile.get("ca_bundle", ""), environ)
    if path and not (os.path.isfile(path) and os.access(path, os.R_OK)):  # noqa: PTH113 - never raises
        origin = "AWS_CA_BUNDLE" if environ.get("AWS_CA_BUNDLE") else "ca_bundle of the AWS profile"
        raise ShellError(f"cannot read the CA bundle {path}: set {origin} to a PEM file that this user can read")
    return path


def _path(variable: str, name: str, environ: Mapping[str, str]) -> Path:
    return Path(_expanded(environ.get(variable) or f"~/.aws/{name}", environ))


def _expanded(path: str, environ: Mapping[str, str]) -> str:
    if not path.startswith("~/"):
        return path
    return f"{environ.get('HOME') or os.path.expanduser('~')}{path[1:]}"  # noqa: PTH111 - never raises


def _read_sections(variable: str, name: str, environ: Mapping[str, str]) -> _Sections:
    """Return the sections of an AWS file; an indented key is returned as ``parent.key``. Raises ShellError."""
    path = _path(variable, name, environ)
    try:
        text = path.read_text(encoding="utf-8-sig", errors="replace")
    except OSError as error:
        # A service account often has no home directory, or no permission to access it.
        if isinstance(error, FileNotFoundError) or not (environ.get(variable) or os.path.exists(path)):  # noqa: PTH110
            return {}
        raise ShellError(
            f"cannot read {path}: {error.strerror}; grant this user read access, or set {variable}"
        ) from error
    sections: _Sections = {}
    section: dict[str, str] = {}
    parent, parent_indent = "", 0
    for raw in text.splitlines():
        line, indent = _COMMENT.sub("", raw).strip(), len(raw) - len(raw.lstrip())
        if line.startswith("["):
            section, parent = sections.setdefault(" ".join(line.strip("[]").replace('"', "").split()), {}), ""
        elif "=" in line:
            key, value = (part.strip() for part in line.split("=", 1))
            if parent and indent > parent_indent:
                section[f"{parent}.{key.lower()}"] = value
            else:
                section[key.lower()] = value
                parent, parent_indent = "" if value else key.lower(), indent
    return sections
