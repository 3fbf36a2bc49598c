"""Fixtures of the Debian package: ``built_deb`` is its path, and ``host`` is a test host that has a copy of it.

Tests that use the package are marked debian here, and tests that use hosts are also marked root.
"""

from __future__ import annotations

import fcntl
import os
import shutil
import subprocess
from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.helpers.examples import by_profile
from tests.helpers.tools import require
from tests.packaging.hosts import SHARED, Host, missing, network

REPOSITORY = Path(__file__).resolve().parents[2]


def pytest_collection_modifyitems(items: list[pytest.Item]) -> None:
    for item in items:
        names = getattr(item, "fixturenames", ())
        if "built_deb" in names:
            item.add_marker(pytest.mark.debian)
            item.add_marker(pytest.mark.timeout(1200))
        if "hosts_available" in names:
            item.add_marker(pytest.mark.root)


def _reusable_extensions() -> str:
    """Return the working tree's extensions that fit the system's Python, except one, which tests the compilation."""
    code = "import sysconfig; print(sysconfig.get_config_var('EXT_SUFFIX'))"
    suffix = subprocess.check_output(["python3", "-c", code], env={"PATH": f"/usr/bin:{os.environ['PATH']}"}, text=True)
    _, *others = sorted(REPOSITORY.glob(f"dsdbd/**/*{suffix.strip()}"), key=os.path.getsize) or [None]
    return " ".join(str(path.relative_to(REPOSITORY)) for path in others)


@pytest.fixture(scope="session")
def built_deb(tmp_path_factory: pytest.TempPathFactory) -> Path:
    """Build the package from the working tree, once for all workers of this run, unless TEST_DEB names a package.

    The quick profile compiles as little as possible; the full profile builds exactly like a release.
    """
    if given := os.environ.get("TEST_DEB"):
        return Path(given).resolve()
    require("dpkg-deb")
    require("g++")
    base = tmp_path_factory.getbasetemp()
    shared = base.parent if "PYTEST_XDIST_WORKER" in os.environ else base
    output = shared / "deb"
    with (shared / "deb.lock").open("w") as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)
        if not output.exists():
            # The output directory appears only after a successful build, so that the next test repeats a failed one.
            part = shared / "deb.part"
            # pip may need environment variables to reach the package index.
            build = [REPOSITORY / "packaging" / "deb" / "build.sh", part]
            environ = {key: value for key, value in os.environ.items() if key not in ("PYTHON", "VIRTUAL_ENV")}
            environ["DEB_BUILD_OPTIONS"] = by_profile(quick="noopt", full="")
            environ["PREBUILT_EXTENSIONS"] = by_profile(quick=_reusable_extensions(), full="")
            result = subprocess.run(
                build, capture_output=True, text=True, stdin=subprocess.DEVNULL, env=environ, timeout=1000
            )
            assert result.returncode == 0, result.stdout + result.stderr
            part.rename(output)
    (package,) = output.glob("dsdb_*.deb")
    return package


@pytest.fixture(scope="session")
def extracted(built_deb: Path, tmp_path_factory: pytest.TempPathFactory) -> Path:
    """A directory with the files of the package, and its control files in DEBIAN."""
    directory = tmp_path_factory.mktemp("extracted") / "package"
    subprocess.run(["dpkg-deb", "--raw-extract", built_deb, directory], check=True)
    return directory


@pytest.fixture(scope="session")
def linked_deb(built_deb: Path, extracted: Path, tmp_path_factory: pytest.TempPathFactory) -> Path:
    """A copy of the package that installs quickly, because /usr/lib/dsdb is a link into ``extracted``.

    Its hosts must have ``extracted`` as their shared directory.
    """
    tree = tmp_path_factory.mktemp("linked") / "package"
    shutil.copytree(
        extracted, tree, symlinks=True, ignore=lambda parent, _: ["dsdb"] if parent.endswith("/usr/lib") else []
    )
    (tree / "usr/lib/dsdb").symlink_to(f"{SHARED}/usr/lib/dsdb")
    sums = tree / "DEBIAN/md5sums"
    sums.write_text("".join(line for line in sums.read_text().splitlines(True) if " usr/lib/dsdb/" not in line))
    package = tree.with_name(built_deb.name)
    subprocess.run(["dpkg-deb", "--root-owner-group", "-Znone", "--build", tree, package], check=True)
    return package


@pytest.fixture(scope="session")
def hosts_available() -> None:
    if reason := missing():
        pytest.skip(reason)


@pytest.fixture(scope="module")
def host(
    hosts_available: None, built_deb: Path, extracted: Path, tmp_path_factory: pytest.TempPathFactory
) -> Iterator[Host]:
    """A host named influx1 without systemd. The tests of a module share it."""
    with network(tmp_path_factory.mktemp("host"), ["influx1"]) as lan:
        made = lan.add_host("influx1", shared=extracted)
        made.receive(built_deb)
        yield made
