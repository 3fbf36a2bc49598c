"""The Python client installs standalone and needs only Arrow; with pandas, it reads and writes data frames."""

from __future__ import annotations

import os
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
PANDAS_INDEXES = """
import itertools
numbers = itertools.count()
days = pandas.date_range(noon, periods=3)
frame = pandas.DataFrame({"time": days, "host": list("abc"), "v": [1.5, 2.5, 3.5]})

def stored(data, **options):
    name = f"index{next(numbers)}"
    db.write(data, name, **options)
    return db.influxql(f"SELECT * FROM {name}").pandas().drop(columns="measurement").to_dict("list")

def rejected(data, error_type, text, **options):
    try:
        stored(data, **options)
    except error_type as error:
        assert text in str(error), error
    else:
        raise AssertionError(f"accepted: {data}")

everything = frame.to_dict("list")
for index in [7, 0, 3], [0, 0, 1], list("xyz"), pandas.MultiIndex.from_arrays([[0, 0, 1], list("xyz")]):
    assert stored(frame.set_axis(index)) == everything
for keys in "time", "host", ["host", "time"]:
    assert stored(frame.set_index(keys), tags="host") == everything
assert stored(frame.set_index("time", drop=False)) == everything
rejected(frame.assign(time=noon).set_index(["time", "host"]), ValueError, "pass tags=['host']")
rejected(frame.set_axis(pandas.Index([7, 8, 9], name="v")), ValueError, "both named 'v'")
assert stored(frame.set_index("time").rename_axis("measured")) == everything
assert stored(frame.set_index([pandas.Index([5, 6, 7]), "time"]).rename_axis([None, None])) == everything
assert stored(frame.rename_axis("id"))["id"] == [0, 1, 2]
assert stored(frame.set_index("time")["v"]) == {"time": list(days), "v": [1.5, 2.5, 3.5]}
months = pandas.period_range("2026-01", periods=2, freq="M")
assert [time.month for time in stored(pandas.DataFrame({"v": [1, 2]}, months))["time"]] == [1, 2]

shuffled = frame.drop(columns="time").iloc[[2, 0, 1]]
now = stored(shuffled, tags="host")
assert list(now) == ["time", "host", "v"] and min(now["time"]).year > 2020
rejected(shuffled, ValueError, "have no timestamps")
rejected(shuffled["v"], ValueError, "have no timestamps")
rejected(pandas.Series([1.5]), TypeError, "needs a name")
rejected(shuffled.set_axis(["2026-01-01", "2026-01-02", "2026-01-03"]), ValueError, "to_datetime", tags="host")
rejected(pandas.DataFrame([[1, 2]] * 3, days).stack().rename("v"), ValueError, "overwrite each other")
rejected({"host": ["", None], "v": [1, 2]}, ValueError, "have no timestamps", tags="host")
close = [days[0] + pandas.Timedelta(number) for number in (1, 2)]
assert stored([{"time": time, "v": 1} for time in close])["time"] == close
gap = frame.assign(time=[days[0], pandas.NaT, days[2]])
for data in gap, gap.set_index("time").rename_axis(None), gap.to_dict("records"), gap.to_dict("list"):
    rejected(data, dsdb.WriteError, "has no timestamp")
"""


def test_client_version_matches_daemon() -> None:
    assert dsdb.__version__ == VERSION


@pytest.mark.slow
def test_client_installs_standalone(tmp_path: Path) -> None:
    # Build from a copy, because the build leaves files in the source directory.
    shutil.copytree(REPOSITORY / "client", tmp_path / "client", ignore=shutil.ignore_patterns("__pycache__"))
    installed, plain = tmp_path / "installed", tmp_path / "plain"
    pip = [Path(sys.base_prefix) / "bin" / "python3", "-m", "pip", "install", "--quiet", "--no-compile", "--no-deps"]
    packages = [tmp_path / "client", "pandas", "python-dateutil"]
    # Unlike --no-compile, the variable also applies to the build tools that pip installs.
    environ = os.environ | {"PIP_COMPILE": "false"}
    subprocess.run([*pip, "--target", installed, *packages], env=environ, check=True, capture_output=True, timeout=300)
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
        for script, paths in (PLAIN, [plain]), (PANDAS + PANDAS_INDEXES, [plain, installed]):
            # Run without this environment's site packages.
            command = [sys.executable, "-I", "-S", "-W", "error", "-c", BEGIN + script, node.address, *paths]
            done = subprocess.run(command, capture_output=True, text=True, timeout=60)
            assert done.returncode == 0, done.stderr
