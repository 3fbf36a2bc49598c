"""DSDB for arm64, under qemu-user on an x86-64 host. ``make arm64`` builds the release files and runs this as root."""

from __future__ import annotations

import json
import os
import shutil
import struct
import subprocess
import sys
import tomllib
from contextlib import contextmanager
from functools import partial
from pathlib import Path

import pytest

from tests.containers.image import build
from tests.live.daemons import Daemon
from tests.packaging.manual.artifacts import IMPORT_COMPILED_MODULES, REPOSITORY, check_write_and_queries, shell

pytestmark = pytest.mark.timeout(7200)

ROOT = Path(os.environ.get("ARM64_ROOT", "/var/cache/dsdb-arm64"))
EMULATED = [str(REPOSITORY / "packaging/arm64.sh")]
OLDEST_PROCESSOR = "QEMU_CPU=cortex-a53"
"""The processor of a Raspberry Pi 3, which has only the instructions of ARMv8.0."""
KERNEL_TESTS = (
    "tests/inputs/prometheus/test_compiled.py",
    "tests/model/line_protocol",
    "tests/model/test_compiled_fields.py",
    "tests/model/test_digest.py",
    "tests/model/test_samples.py",
    "tests/promql/histograms/test_kernels.py",
    "tests/promql/test_compiled.py",
    "tests/query/execution/test_compiled_buckets.py",
    "tests/query/functions/test_forecasts.py",
    "tests/query/output/test_compiled_rows.py",
    "tests/storage/blocks/test_row_ranges.py",
    "tests/storage/scan/test_compiled_scan.py",
    "tests/storage/segment/test_numeric_file.py",
)
# Bytes above 127 reveal a dependency on the signedness of char.
LINES = "\n".join(
    f'°C,raum=küche{at % 3} f={at * 0.37 - 9},i={(at - 50) << 56}i,s="€{at}",b={at % 2 == 0} {at * 10**9}'
    for at in range(100)
)
STATEMENTS = (
    'SELECT * FROM "°C" GROUP BY *',
    'SELECT min(i), max(f), last(s) FROM "°C" WHERE raum =~ /ü/ AND time < 100s GROUP BY time(7s), raum',
    'SELECT f::integer, i % 7, f / 3 FROM "°C"',
    "SHOW SERIES",
)


def emulated(script):
    subprocess.run([*EMULATED, "env", OLDEST_PROCESSOR, "bash", "-ec", script], check=True)


@pytest.fixture(scope="module", params=["wheel", "deb", "image"])
def installed(request):
    """The root directory of an installation, and the directory of its programs within that root."""
    if request.param == "image":
        return build(architecture="arm64").root, "/opt/dsdb/bin"
    if request.param == "deb":
        emulated("dpkg --install dist/dsdb_*_arm64.deb || apt-get install --yes --fix-broken")
        return ROOT, "/usr/bin"
    emulated("python3 -m venv --clear --without-pip /opt/wheel")
    emulated("python3 -m pip --python /opt/wheel/bin/python install -qc constraints.txt dist/dsdb-*_aarch64.whl")
    emulated(f"cd /; /opt/wheel/bin/python -c '{IMPORT_COMPILED_MODULES}'")
    return ROOT, "/opt/wheel/bin"


@contextmanager
def on_arm(daemon, installed):
    """Run the arm64 daemon on the files and the ports of ``daemon``."""
    root, programs = installed
    mounts = f"mount -t proc proc {root}/proc; mount --rbind /dev {root}/dev; mount --bind /tmp {root}/tmp"
    program = f"env -i {OLDEST_PROCESSOR} {shutil.which('chroot')} {root} {programs}/dsdbd"
    command = ["unshare", "--mount", "sh", "-ec", f"{mounts}; exec {program} -config {daemon.write_config()}"]
    with daemon.log_path.open("wb") as log:
        daemon.process = subprocess.Popen(command, stdout=log, stderr=log)
    try:
        daemon.wait_ready(300)
        yield daemon
    finally:
        daemon.kill()


def contents(daemon):
    """Return the results of queries in all three languages."""
    sql = daemon.get("/api/v3/query_sql", db="x", q='SELECT * FROM "°C" ORDER BY time', format="json", timeout_s=300)
    promql = daemon.get(
        "/prometheus/x/api/v1/query", query='max_over_time({"°C_f"}[2m]) > 20', time="100", timeout_s=300
    )
    promql = sorted(map(json.dumps, promql.json["data"]["result"]))
    results = [daemon.query(one, db="x", timeout_s=300)["results"][0]["series"] for one in STATEMENTS]
    assert (len(sql.json), len(promql)) == (100, 3)
    return results, sql.json, promql


def test_every_dependency_has_a_wheel(tmp_path):
    needed = tomllib.loads((REPOSITORY / "pyproject.toml").read_text())["project"]["dependencies"]
    needed = [one for one in needed if not one.startswith("pysyncobj")]  # It is pure Python, and has no wheel at all.
    platforms = [f"--platform=manylinux{glibc}_aarch64" for glibc in ("2014", *(f"_2_{n}" for n in range(17, 37)))]
    options = ["--only-binary=:all:", f"--constraint={REPOSITORY}/constraints.txt", f"--dest={tmp_path}", *platforms]
    subprocess.run(["pip3", "--python", sys.executable, "download", "--quiet", *options, *needed], check=True)


def test_the_compiled_kernels_match_their_references():
    emulated(f"make setup; .venv/bin/pytest -q -n 2 --timeout=1800 --hypothesis-profile=quick {' '.join(KERNEL_TESTS)}")


def segment_alignments(library):
    with library.open("rb") as file:
        header = file.read(4096)
    assert header[:4] == b"\x7fELF" and struct.unpack_from("<H", header, 18) == (183,), f"{library} is not for arm64"
    (offset,), (size, count) = struct.unpack_from("<Q", header, 32), struct.unpack_from("<HH", header, 54)
    with library.open("rb") as file:
        table = os.pread(file.fileno(), size * count, offset)
    return [alignment for kind, alignment in struct.iter_unpack("<I44xQ", table) if kind == 1]


def test_every_library_loads_with_16_kib_pages(installed):
    root, programs = installed
    directory = root / "usr/lib/dsdb" if programs == "/usr/bin" else (root / programs[1:]).with_name("lib")
    libraries = [path for path in directory.rglob("*.so*") if ".so" in path.suffixes and not path.is_symlink()]
    assert len(libraries) > 50
    assert [path for path in libraries if min(segment_alignments(path)) < 16384] == []


def test_files_move_between_the_architectures(installed, tmp_path):
    daemon = Daemon(tmp_path / "node")
    try:
        # A clean stop leaves Parquet files, and a kill leaves WAL records.
        for lines, end in zip(
            (LINES.splitlines()[:50], LINES.splitlines()[50:]), (daemon.stop, daemon.kill), strict=True
        ):
            daemon.start().query("CREATE DATABASE x")
            assert daemon.write("\n".join(lines), db="x").status == 204
            expected = contents(daemon) if end == daemon.kill else None
            end()
        with on_arm(daemon, installed):
            assert contents(daemon) == expected
            check_write_and_queries(partial(shell, REPOSITORY), f".venv/bin/dsdb -host {daemon.address}")
            daemon.query("DROP DATABASE x NOW; CREATE DATABASE x")
            assert daemon.write(LINES, db="x").status == 204
        with on_arm(daemon, installed):
            assert contents(daemon) == expected
            assert daemon.stop(120) == 0
        assert contents(daemon.start()) == expected
    finally:
        daemon.kill()
