"""External programs that tests need. A test is skipped if one is missing, with the name of the package to install."""

from __future__ import annotations

import os
import shutil
from pathlib import Path

import pytest

DEBIAN_PACKAGES = {
    "bash": ["bash"],
    "bsdutils": ["script"],
    "chromium": ["chromium"],
    "collectd-core": ["collectd"],
    "curl": ["curl"],
    "default-jdk-headless": ["java", "javac"],
    "dpkg": ["dpkg", "dpkg-deb", "start-stop-daemon"],
    "e2fsprogs": ["mkfs.ext4"],
    "g++": ["g++"],
    "gcc": ["cc"],
    "git": ["git"],
    "haproxy": ["haproxy"],
    "influxdb": ["influxd"],
    "influxdb-client": ["influx"],
    "init-system-helpers": ["deb-systemd-invoke", "service"],
    "iproute2": ["ip"],
    "iptables": ["iptables", "iptables-restore"],
    "libpostgresql-jdbc-java": ["/usr/share/java/postgresql.jar"],
    "logrotate": ["logrotate"],
    "man-db": ["groff", "man"],
    "mount": ["mount", "umount"],
    "nginx": ["nginx"],
    "npm": ["node", "npm"],
    "openssl": ["openssl"],
    "postgresql-15": ["/usr/lib/postgresql/15/bin/initdb"],
    "postgresql-client": ["psql"],
    "procps": ["pgrep", "ps"],
    "prometheus": ["prometheus", "promtool"],
    "ruby": ["ruby"],
    "ruby-influxdb": ["/usr/share/rubygems-integration/*/gems/influxdb-*"],
    "shellcheck": ["shellcheck"],
    "systemd": ["systemctl", "systemd-analyze", "systemd-sysusers", "systemd-tmpfiles"],
    "util-linux": ["fsfreeze", "nsenter", "pivot_root", "setpriv", "unshare"],
    "victoria-metrics": ["victoria-metrics", "vmalert", "vmctl"],
    "zsh": ["zsh"],
}
"""The tools in each package: names of programs, or patterns of absolute paths. ``.ci/run`` installs these packages."""
_SOURCES = {tool: f"the Debian package {package}" for package, tools in DEBIAN_PACKAGES.items() for tool in tools}
_SOURCES["minio"] = "the conda-forge package minio-server"
NOT_COMPILED = "the extensions are not built: install the Debian packages g++ and python3-dev; run `make clean setup`"
"""The reason to skip a test of a native extension."""


def find(tool: str) -> str | None:
    """Return the path of a tool, also searching the directories of system programs."""
    if tool.startswith("/"):
        return next(map(str, Path("/").glob(tool[1:])), None)
    return shutil.which(tool) or shutil.which(tool, path=os.pathsep.join(["/usr/local/sbin", "/usr/sbin", "/sbin"]))


def missing_tools(*tools: str) -> str:
    """Return a message that says which packages to install, or "" if all the tools are installed."""
    unknown = set(tools) - _SOURCES.keys()
    assert not unknown, f"no package is known for {unknown}: add it to DEBIAN_PACKAGES in {__file__}, and to .ci/run"
    messages = {tool: f"{tool} is missing: install {_SOURCES[tool]}" for tool in tools}
    return "; ".join(message for tool, message in messages.items() if find(tool) is None)


def needs(*tools: str) -> pytest.MarkDecorator:
    """Return a mark that skips a test unless the tools are installed."""
    reason = missing_tools(*tools)
    return pytest.mark.skipif(bool(reason), reason=reason)


def require(tool: str) -> str:
    """Return the path of a tool, or skip the running test."""
    if reason := missing_tools(tool):
        pytest.skip(reason)
    return str(find(tool))
