"""Fixtures for the tests in manual/, which ``make containers`` runs as root.

These tests move the pytest process into a private network, so do not run them together with other tests.
"""

from __future__ import annotations

import contextlib
import os
import shutil
from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.containers.image import Image, build
from tests.containers.runtime import Engine, isolate
from tests.fault.machine.netns import Network

_DEBIAN_PROGRAMS = ("buildah", "debootstrap", "dnsmasq", "haproxy", "ip", "iptables-restore", "openssl")
_OTHER_PROGRAMS = ("docker-compose", "etcd", "helm", "kube-apiserver", "kube-controller-manager", "kubectl")


@pytest.fixture(scope="session")
def image() -> Image:
    assert os.geteuid() == 0, "the container tests need root"
    missing = [name for name in _DEBIAN_PROGRAMS + _OTHER_PROGRAMS if not shutil.which(name)]
    assert not missing, f"not in PATH: {', '.join(missing)}; see docs/development/README.md"
    return build()


@pytest.fixture(scope="session")
def network(image: Image) -> Network:
    """The private network. The image is built first, because the build downloads packages."""
    return isolate()


@pytest.fixture
def engine(image: Image, network: Network, tmp_path: Path) -> Iterator[Engine]:
    with contextlib.ExitStack() as stack:
        yield Engine(image, network, tmp_path, stack)
    for log in tmp_path.glob("*/log"):
        assert "Traceback" not in log.read_text(), log
