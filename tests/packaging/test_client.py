"""The Python client installs alone and works with nothing but Arrow; with pandas it takes and gives its frames."""

from __future__ import annotations

import shutil
import subprocess
import sys
import tomllib
from contextlib import closing
from pathlib import Path

import dsdb
import pyarrow
import pytest

from dsdbd.version import VERSION
from tests.live.daemons import Cluster

REPOSITORY = Path(__file__).resolve().parents[2]
LIBRARIES = Path(pyarrow.__file__).parents[1]
BEGIN = """
import datetime, sys
address, *sys.path[:0] = sys.argv[1:]
import dsdb
db = dsdb.connect(address, database="d")
noon = datetime.datetime(2026, 1, 1, 12, tzinfo=datetime.UTC)
"""
PLAIN = """
db.write([{"time": noon, "host": "a", "v": 1.5}, {"time": noon, "host": "b", "v": 2.5}], "m", tags=["host"])
assert [row["v"] for row in db.influxql("SELECT v FROM m").rows()] == [1.5, 2.5]
assert "2 rows" in db.influxql("SELECT v FROM m")._repr_html_()
"""
PANDAS = """
import pandas
frame = db.influxql("SELECT v FROM m GROUP BY host").pandas()
assert frame["time"].tolist() == [pandas.Timestamp(noon)] * 2
db.write(frame.set_index("time")[["host", "v"]], "by_name", tags=["host"])
db.write(pandas.DataFrame({"v": [1.5, None]}, pandas.date_range(noon, periods=2)), "without_name")
assert db.influxql("SELECT time, v FROM by_name").pandas()["v"].tolist() == [1.5, 2.5]
assert db.influxql("SELECT v FROM without_name").pandas()["time"].tolist() == [pandas.Timestamp(noon)]
"""


def test_the_client_has_the_version_of_the_daemon() -> None:
    assert dsdb.__version__ == VERSION


@pytest.mark.slow
def test_the_client_installs_alone(tmp_path: Path) -> None:
    # A copy, because the build leaves files beside the sources.
    shutil.copytree(REPOSITORY / "client", tmp_path / "client", ignore=shutil.ignore_patterns("__pycache__"))
    installed, plain = tmp_path / "installed", tmp_path / "plain"
    pip = [Path(sys.base_prefix) / "bin" / "python3", "-m", "pip", "install", "--quiet", "--no-compile", "--no-deps"]
    packages = [tmp_path / "client", "pandas", "python-dateutil"]
    subprocess.run([*pip, "--target", installed, *packages], check=True, capture_output=True, timeout=300)
    metadata = tomllib.loads((tmp_path / "client" / "pyproject.toml").read_text())
    assert [name.partition(">")[0] for name in metadata["project"]["dependencies"]] == ["pyarrow"]
    assert (installed / "dsdb" / "py.typed").exists()
    plain.mkdir()
    (installed / "dsdb").rename(plain / "dsdb")
    for name in "pyarrow", "pyarrow.libs":
        if (LIBRARIES / name).exists():
            (plain / name).symlink_to(LIBRARIES / name)
    for name in "numpy", "numpy.libs", "six.py", "tzdata":
        (installed / name).symlink_to(LIBRARIES / name)
    with closing(Cluster(tmp_path)) as cluster:
        node = cluster.add().start()
        node.query("CREATE DATABASE d")
        for script, paths in (PLAIN, [plain]), (PANDAS, [plain, installed]):
            # Without the packages of this environment.
            command = [sys.executable, "-I", "-S", "-W", "error", "-c", BEGIN + script, node.address, *paths]
            done = subprocess.run(command, capture_output=True, text=True, timeout=60)
            assert done.returncode == 0, done.stderr
