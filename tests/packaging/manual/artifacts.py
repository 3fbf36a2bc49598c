"""Installs each file in dist/ outside the checkout, and writes and queries with it. ``make distcheck`` runs this."""

from __future__ import annotations

import os
import subprocess
import sys
import tarfile
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from functools import partial
from pathlib import Path

import pytest

from dsdbd.version import VERSION
from tests.live.daemons import Daemon
from tests.packaging.hosts import Host

pytestmark = pytest.mark.timeout(1200)

REPOSITORY = Path(__file__).resolve().parents[3]
DIST = REPOSITORY / "dist"
SDIST = DIST / f"dsdb-{VERSION}.tar.gz"
PYTHONS = os.environ.get("TEST_PYTHONS", sys.executable).split()
IMPORT_COMPILED_MODULES = "import " + ", ".join(
    ".".join(path.relative_to(REPOSITORY).with_suffix("").parts) for path in REPOSITORY.glob("dsdbd/**/*.pyx")
)
CLIENT_SCRIPT = """
import dsdb, sys
db = dsdb.connect(sys.argv[1], database="d")
db.write([{"value": 20.25}], "m")
for query in db.influxql, db.sql:
    print(query("SELECT value FROM m").rows()[0]["value"])
"""


def shell(directory: Path, script: str) -> str:
    """Run commands that must succeed in a directory, and return their standard output."""
    environ = {key: value for key, value in os.environ.items() if not key.startswith(("PYTHON", "DSDB_", "INFLUX"))}
    done = subprocess.run(["bash", "-ec", script], cwd=directory, env=environ, capture_output=True, text=True)
    assert done.returncode == 0, done.stdout + done.stderr
    return done.stdout


def install(artifact: Path | str, directory: Path, python: str = PYTHONS[0], variables: str = "") -> None:
    """Install a file or URL into a new virtual environment, without constraints, as a user would."""
    shell(directory, f"{python} -m venv .; {variables} bin/pip install --no-compile '{artifact}'")


@contextmanager
def installed_daemon(directory: Path) -> Iterator[Daemon]:
    daemon = Daemon(directory / "node")
    command = [directory / "bin/dsdbd", "-config", daemon.write_config()]
    with daemon.log_path.open("wb") as log:
        daemon.process = subprocess.Popen(command, cwd=directory, env={}, stdout=log, stderr=log)
    try:
        daemon.wait_ready()
        yield daemon
        assert daemon.stop() == 0
    finally:
        daemon.kill()


def check_write_and_queries(run: Callable[[str], str], cli: str) -> None:
    run(f"{cli} -execute 'CREATE DATABASE d'")
    run(f"{cli} -database d -execute 'INSERT m value=20.25'")
    assert "40.5" in run(f"{cli} -database d -execute 'SELECT value * 2 FROM m'")
    assert "60.75" in run(f"{cli} -database d -execute 'sql SELECT value * 3 FROM m'")
    assert "101.25" in run(f"{cli} -database d -promql 'm * 5'")
    script = 'from(bucket: "d") |> range(start: -1h) |> map(fn: (r) => ({r with _value: r._value * 7.0}))'
    assert "141.75" in run(f"{cli} -flux '{script}'")


def check_upload(run: Callable[[str], str], address: str) -> None:
    """The node starts its importer as another process, which must find the installed modules."""
    table = "printf 'time,v\\n2026-01-01,1.5\\n'"
    assert "1 point stored" in run(f"{table} | curl -s '{address}/import?database=d&name=t.csv' --data-binary @-")


def check_installation(directory: Path) -> None:
    shell(directory, f"bin/python -c '{IMPORT_COMPILED_MODULES}'")
    shell(directory, "ls lib/*/site-packages/{dsdbd,dsdb_cli,dsdb_tools}/py.typed")
    with installed_daemon(directory) as daemon:
        check_write_and_queries(partial(shell, directory), f"bin/dsdb -host {daemon.host} -port {daemon.http_port}")
        check_upload(partial(shell, directory), daemon.address)
        assert daemon.get("/").status == 200


def test_checksums_cover_every_file() -> None:
    verified = shell(DIST, "LC_ALL=C sha256sum --check SHA256SUMS").splitlines()
    assert set(verified) == {f"{path.name}: OK" for path in DIST.iterdir() if path.name != "SHA256SUMS"}
    assert len(list(DIST.glob("dsdb-*.whl"))) == len(PYTHONS), "set PYTHONS to the value that `make dist` used"


@pytest.mark.parametrize("python", PYTHONS)
def test_wheel(python: str, tmp_path: Path) -> None:
    minor = int(shell(tmp_path, f"{python} -c 'import sys; print(sys.version_info.minor)'"))
    (wheel,) = DIST.glob(f"dsdb-{VERSION}-cp3{minor}-*-manylinux*.whl")
    install(wheel, tmp_path, python)
    check_installation(tmp_path)


def test_sdist(tmp_path: Path) -> None:
    install(SDIST, tmp_path, variables="DEB_BUILD_OPTIONS=noopt")
    check_installation(tmp_path)


def test_git_url(tmp_path: Path) -> None:
    install(f"git+{REPOSITORY.as_uri()}", tmp_path, variables="DEB_BUILD_OPTIONS=noopt")
    check_installation(tmp_path)


def test_sdist_contains_completions_and_man_pages() -> None:
    with tarfile.open(SDIST) as archive:
        names = {name.removeprefix(f"dsdb-{VERSION}/packaging/") for name in archive.getnames()}
    assert {"completions/dsdb.bash", "completions/_dsdb", "man/dsdb.1", "man/dsdbd.8"} <= names


def test_build_fails_if_required_modules_cannot_be_compiled(tmp_path: Path) -> None:
    with pytest.raises(AssertionError, match=r"error: .*missing-compiler"):
        install(SDIST, tmp_path, variables="REQUIRE_COMPILED_MODULES=1 CC=missing-compiler CXX=missing-compiler")


@pytest.mark.parametrize("suffix", [".tar.gz", "-py3-none-any.whl"])
def test_client(suffix: str, tmp_path: Path) -> None:
    install(DIST / f"dsdb_client-{VERSION}{suffix}", tmp_path)
    shell(tmp_path, "ls lib/*/site-packages/dsdb/py.typed")
    daemon = Daemon(tmp_path / "node", installed=True)
    try:
        daemon.start().query("CREATE DATABASE d")
        assert shell(tmp_path, f"bin/python -c '{CLIENT_SCRIPT}' {daemon.address}").split() == ["20.25"] * 2
        # The client has no PromQL method.
        (series,) = daemon.get("/prometheus/d/api/v1/query", query="m").json["data"]["result"]
        assert series["value"][1] == "20.25"
    finally:
        daemon.kill()


def test_debian_package(host: Host) -> None:
    host.run("dpkg --install dist/dsdb_*.deb; service dsdb start")
    host.run(f"cd /usr/lib/dsdb; /usr/bin/python3 -S -c '{IMPORT_COMPILED_MODULES}'")
    host.wait_for("curl -sf localhost:8088/ready")
    check_write_and_queries(host.run, "dsdb")
    check_upload(host.run, "localhost:8088")
