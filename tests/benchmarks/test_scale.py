"""The scale benchmark: a small run with real daemons, its response checks and its report. No speed is tested."""

from __future__ import annotations

import json
from pathlib import Path

import pytest

from benchmarks.live.client import Response
from benchmarks.scale.__main__ import main
from benchmarks.scale.report import report
from benchmarks.scale.results import Results
from benchmarks.scale.workloads import WORKLOADS
from benchmarks.tsbs.systems import ServerFailed
from tests.benchmarks.programs import run_main


@pytest.mark.slow
def test_a_small_run_reports_every_pass(tmp_path: Path) -> None:
    size = ["--sizes", "2", "--rounds", "1", "--length", "0.2", "--idle-s", "0.6", "--connections", "few"]
    done = run_main(main, "--out", tmp_path, "--workloads", "worker-sql,skew", "--top", "1000", *size)
    assert done.returncode == 0, done.stdout + done.stderr
    samples = json.loads((tmp_path / "scale.json").read_text())["samples"]
    assert samples.keys() == {"requests", "bytecodes", "idle", "cpu_ms", "capacity", "imbalance"}
    assert 0 < samples["requests"]["skew"]["2"][0] < 2
    assert "sql/worker/" in done.stdout
    assert "storage/wal/" in done.stdout
    assert "FailureDetector.run" not in done.stdout


@pytest.mark.slow
def test_a_host_panel_stays_cheap(tmp_path: Path) -> None:
    done = run_main(main, "--out", tmp_path, "--workloads", "host-panel", "--sizes", "1", "--passes", "counts")
    assert done.returncode == 0, done.stdout + done.stderr
    (count,) = json.loads((tmp_path / "scale.json").read_text())["samples"]["bytecodes"]["host-panel"]["1"]
    assert 1_000 < count < 10_000  # On a busy host, the count includes more background work.


@pytest.mark.parametrize(
    ("workload", "status", "document"),
    [
        ("agent-write", 400, {"error": "partial write"}),
        ("host-panel", 200, {"results": [{"error": "timeout"}]}),
        ("host-panel", 200, {"results": [{"series": [{"values": [[0, None]] * 12}]}]}),
        ("host-promql", 200, {"data": {"result": []}}),
        ("host-sql", 200, {"rows": [[1]]}),
    ],
)
def test_an_incomplete_response_fails(workload: str, status: int, document: object) -> None:
    with pytest.raises(ServerFailed, match=workload):
        WORKLOADS[workload].verify(Response(status, json.dumps(document).encode(), is_compressed=False))


def test_targets_compare_the_medians_of_the_measured_sizes() -> None:
    results = Results()
    for size, capacity in ((3, 100), (12, 200), (12, 250), (12, 900)):
        results.add("agent-write, few", size, capacity=capacity)
    last_line = report(results, [3, 12], top=0).strip().splitlines()[-1]
    assert last_line == "| projected capacity, 12 nodes / 3 | agent-write, few | 2.50   | at least 2.6 | MISSED |"
