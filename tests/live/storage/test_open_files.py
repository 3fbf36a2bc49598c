"""DuckDB and Polars read a running daemon's files during writes and compactions, and get the same rows as its API.

The statements come from docs/format/segment.md.
"""

from __future__ import annotations

import threading
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Any

import pytest

from tests.live.daemons import Daemon, wait_until

pytestmark = pytest.mark.slow

START_NS = 1_577_836_800_000_000_000
"""2020-01-01, the start of the range that is fully written before it is read; a second shard starts a week later."""
STEP_NS = 3_600_000_000_000
STEPS = 24 * 10
STOP_NS = START_NS + STEPS * STEP_NS
FIELDS = ("idle", "Idle", "hits", "note", "up")
COLUMNS = ("idle_1", "Idle_2", "hits", "note", "up")


def closed_lines() -> list[list[str]]:
    """Return request bodies that fill the closed range, with missing tags and fields, unordered rows and overwrites.

    One host has points a nanosecond apart, and a field whose key differs from another field's only in case.
    """
    first, second, third = [], [], []
    for step in range(STEPS):
        time_ns = START_NS + step * STEP_NS
        for host in range(4):
            tags = f",host=h{host}" + (",region=eu\\ west" if host % 2 else "")
            first.append(f"cpu{tags} idle={host + step / 7},hits={step * host}i {time_ns}")
            if step % 3 == 0:
                second.append(f'cpu{tags} note="n{step}",up={"true" if step % 2 else "false"} {time_ns}')
            if step % 5 == 0:
                third.append(f"cpu{tags} idle={-step - host} {time_ns}")
        first.append(f"cpu,host=h0 idle=-1,Idle=-2 {time_ns + 1}")
    first.append(f'cpu note="no tags" {START_NS + 5_000}')
    return [first[::-1], second, third]


@pytest.fixture
def daemon(tmp_path: Path) -> Iterator[Daemon]:
    quick = ['cache-snapshot-write-cold-duration = "50ms"', "compact-min-file-count = 3"]
    made = Daemon(tmp_path / "node", settings={"data": quick}).start()
    yield made
    made.kill()


def answer(daemon: Daemon) -> list[tuple]:
    """Return the closed range as the API returns it: sorted rows of host, region, timestamp and fields."""
    statement = f"SELECT {', '.join(FIELDS)}, host, region FROM cpu WHERE time >= {START_NS} AND time < {STOP_NS}"
    rows = daemon.rows(statement, db="d", epoch="ns")
    return sorted(((host or "", region or "", time_ns, *values) for time_ns, *values, host, region in rows), key=repr)


def listed(pattern: str) -> list[Path]:
    return sorted(Path("/").glob(pattern.removeprefix("/")))


def with_duckdb(pattern: str) -> list[tuple]:
    duckdb = pytest.importorskip("duckdb", reason="DuckDB is not installed: pip install duckdb")
    newest = ", ".join(f"arg_max({name}, _version) FILTER ({name} IS NOT NULL) AS {name}" for name in COLUMNS)
    found = duckdb.sql(
        f"SELECT host, region, epoch_ns(time) + coalesce(_ns, 0) AS time_ns, {newest} "
        f"FROM read_parquet('{pattern}', union_by_name = true) "
        f"WHERE epoch_ns(time) >= {START_NS} AND epoch_ns(time) < {STOP_NS} GROUP BY host, region, time_ns"
    ).fetchall()
    return sorted(((host or "", region or "", *rest) for host, region, *rest in found), key=repr)


def with_polars(pattern: str) -> list[tuple]:
    polars = pytest.importorskip("polars", reason="Polars is not installed: pip install polars")

    def scan(path: Path) -> Any:
        file = polars.scan_parquet(path)
        beyond = polars.col("_ns") if "_ns" in file.collect_schema() else 0
        return file.with_columns(polars.col("time").dt.epoch("ns") + beyond)

    files = polars.concat([scan(path) for path in listed(pattern)], how="diagonal_relaxed")
    found = (
        files.with_columns(polars.col("host", "region").cast(str))
        .filter(polars.col("time").is_between(START_NS, STOP_NS, closed="left"))
        .sort("_version")
        .group_by("host", "region", "time")
        .agg(polars.col(*COLUMNS).drop_nulls().last())
        .collect()
        .rows()
    )
    return sorted(((host or "", region or "", *rest) for host, region, *rest in found), key=repr)


def while_listed(read: Callable[[str], list[tuple]], pattern: str) -> list[tuple]:
    """Read the files, retrying if a listed file is removed by compaction before it is opened."""
    for _ in range(20):
        try:
            return read(pattern)
        except Exception as error:
            if "No such file" not in str(error) and "Cannot open file" not in str(error):
                raise
    raise AssertionError("files go faster than they can be read")


@pytest.mark.parametrize("read", [with_duckdb, with_polars])
def test_files_of_running_daemon_match_api_results(
    daemon: Daemon, read: Callable[[str], list[tuple]], tmp_path: Path
) -> None:
    daemon.query("CREATE DATABASE d")
    for lines in closed_lines():
        assert daemon.write("\n".join(lines), db="d").status == 204
    expected = answer(daemon)
    assert len(expected) == STEPS * 5 + 1 and len({row[:3] for row in expected}) == len(expected)
    pattern = f"{daemon.root}/data/d/autogen/*/cpu/*.parquet"
    # The last write of the closed range reaches its file within the flush age.
    wait_until(lambda: listed(pattern) and daemon.metric("dsdb_storage_head_bytes") == 0, "everything is written out")
    assert while_listed(read, pattern) == expected
    ended = threading.Event()
    problems: list[Any] = []

    def write_on() -> None:
        """Write new points after the closed time range, so that segments are added and compacted during reads."""
        step = 0
        while not ended.is_set():
            lines = [f"cpu,host=h{n % 9} idle={step},extra={n}i {STOP_NS + step * 50 + n}" for n in range(50)]
            status = daemon.write("\n".join(lines), db="d").status
            if status != 204:
                problems.append(status)
            step += 1
            ended.wait(0.04)

    writer = threading.Thread(target=write_on)
    writer.start()
    try:
        merges = daemon.metric("dsdb_storage_merges_total")
        reads = 0
        while reads < 5 or daemon.metric("dsdb_storage_merges_total") < merges + 2:
            assert while_listed(read, pattern) == expected
            reads += 1
            assert reads < 500 and not problems
            ended.wait(0.1)
    finally:
        ended.set()
        writer.join()
    assert answer(daemon) == expected
